// Package metadb is how a gateway reads and commits the rows of the metadata shards. It knows shards and
// partitions, but neither buckets nor objects.
//
// A write to a partition passes these steps:
//
//  1. CommitKey puts the partition's guard before the other conditions, so that a partition that has split or
//     moved rejects it. While a split copies the partition, it also appends the write to the redo log.
//  2. Writes that have a SharedCommits are merged into one transaction for each shard.
//  3. Commit gives the transaction a request id, and repeats it under that id until the outcome is known. If
//     that cannot be learnt, the result is an *UnknownError, and the caller must free nothing that the
//     transaction refers to.
//
// Reads are linearizable, unless a bucket allows follower or stale reads and the request has a Session.
//
// How durable a call is, and what fences it, is set by Options. With returns a view that has them. The
// packages above this one have a With too, which hands such a view to everything that they call. Options that
// a caller of package store has put into the context still apply.
package metadb
