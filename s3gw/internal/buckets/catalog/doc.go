// Package catalog keeps the records of buckets, and the marks that they put into their partitions.
//
// A record is one row on shard 0. Gateways cache it, so a write may act on an outdated one. That is safe
// because whatever a write must obey is also stored in its partition, and is a condition of its transaction:
//
//   - the open marker says that the bucket exists (delete.go),
//   - the versioning marks say whether a write replaces or covers a version (versioning.go),
//   - the rules hold the lifecycle, the readers of the feed and whether the cluster is paired (rules.go).
//
// So a change of a bucket marks every partition first, and writes the record last (change.go). One that stops
// half-way was not acknowledged, and the next completes it.
//
// A deletion sets the record to DELETING, and closes each partition if that is empty. If all were, it drops
// their rows and the record. Otherwise it reopens them. Whoever meets a deletion continues it (Settle).
//
// A partition that has split or moved rejects calls. Located then waits for the new record, and retries.
package catalog
