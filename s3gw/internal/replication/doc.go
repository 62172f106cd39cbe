// Package replication groups the internal parts of bucket replication.
//
//   - replicastore has the transactions that record a delivery, or store a replicated or imported version.
//   - transfer sends content and compares listings, also for a standby site.
//
// Package s3gw/replication has the rules, and s3gw/replication/replicator sends the versions.
package replication
