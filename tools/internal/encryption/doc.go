// Package encryption groups the commands for certificates and encryption keys.
//
//   - certs creates and renews this server's certificates for internal TLS.
//   - keyfile changes this server's keyring file.
//   - rewrap seals all data keys with the current encryption key.
//
// Package placement/pki signs the certificates, and s3gw/keyring defines the keyring.
package encryption
