// Package auth groups the packages for signing in, secrets and access checks.
//
//   - signon signs users in through OpenID Connect or LDAP.
//   - signonindex finds those of its users that are due for a check.
//   - accesscheck defines the console's question whether a request would be allowed.
//   - rootsecret reloads the root secret, and reports digests of the gateway's secrets.
//   - kdf derives keys from secrets.
//
// Signatures are in s3gw/sigv4, users and access keys in s3gw/iam, and the evaluation of policies in
// s3gw/policy.
package auth
