// Package gateway groups the commands that send requests to a gateway and print its responses.
//
//   - accounts manages accounts and rate limits, and reports the accounts' usage.
//   - auditing prints and verifies the audit log.
//   - replicationstatus prints the status and the verification of bucket replication.
//   - sites manages a standby site.
//
// The packages identity, feed, find, tracing and undelete are of the same kind. They are directly below
// tools, because their paths are released.
package gateway
