// Package counterparts tests single sign-on and the key server against real programs.
//
// A cluster of processes, with internal TLS and a keyring, meets Chromium behind a TLS proxy, the
// OpenID Connect provider oidc-provider, OpenLDAP's slapd, minio-go and Vault. All listen on
// loopback.
//
// TestOpenLDAP and TestSamba take their settings from the manual. Samba runs as a domain controller.
//
// The tests need the build tag "counterparts", and chromium, npm, slapd, samba and vault in PATH.
package counterparts
