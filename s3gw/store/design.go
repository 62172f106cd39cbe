package store

// Design decisions of the gateway's transactions. Package row describes the rows and their protocols.
//
// # Objects
//
//   - A stripe id is derived: eight bytes of a hash of bucket, key, part and ordinal, whose top bits select the
//     placement group, and eight bytes that identify the upload. Keys cannot share stripes, so CopyObject copies.
//   - No transaction spans two shards, so a bucket's quota is divided into a limit row for each partition. The
//     limits never add up to more than the quota, and the remainder is redistributed when one is reached.
//   - An account's quota is not part of the write's transaction, because its buckets are on many shards. Gateways
//     measure again before they reject a write.
//
// # Splits
//
//   - Both halves are new partitions. That copies twice as much as leaving one in place, but no reader meets a row
//     that is not its own, and a move is the same as a split.
//   - Writers append to a redo log during the copy, because the Raft log would be cut before a long copy ends.
//   - The source is fenced only when all targets have caught up in the same step, which keeps the pause short.
//   - A copy that falls behind delays its writers. Unlike a rate, a delay need not be divided among gateways.
//     Before the fence, writes queue in the gateways, so that the commits of the switch do not wait behind them.
//   - Both halves get the feed under the same numbers, with the other half's changes emptied, so that every cursor
//     stays valid in both.
//   - A bucket begins with four hash shares (one on a single server), so that ascending keys go to four shards.
//     Growth divides only the key ranges, so a page of a listing costs the same in any bucket.
//   - Only empty ranges merge. Two feeds with changes cannot become one in which the cursors of both stay valid,
//     and a merge that adds no rows cannot make a split due.
//
// # Lifecycle
//
//   - An entry of the agenda means "examine", not "delete". An index of due deletions would be wrong after any
//     change of rules or tags, and a nightly scan would read the entire bucket for one object.
//   - An expiration is late by at most the job's interval, a dead worker's lease and the backlog.
//   - Several filter predicates outside And must all match, because that interpretation deletes the least.
//   - A transition to an undefined class is rejected: a rule that does nothing would mislead capacity planning.
//
// # Events and the change feed
//
//   - A full event queue rejects the changes that fill it, and drops no event.
//   - Changes are rows, because the Raft log is truncated within seconds and shared by all buckets.
//   - A snapshot of the feed pins nothing. It scans the live rows and reverts the changes since its position, so
//     it survives an election, and a slow reader retains no old state.
//   - Idle readers share one scan per shard, once a second. A shard with over 1,000 subscriptions polls less often
//     in proportion: with 10,000, an idle reader sees a change after up to ten seconds.
//   - Replicas keep their version ids, which are ordered, so sites converge in any sequence of arrival.
//
// # Writes during a restore
//
// A write confirms its stripes (stripeio) if the gateway has seen a sign of a restore since it began: a host
// has restarted, a host or disk has changed its state, a disk has returned with fewer records, or the watch of the
// map was interrupted. A gateway that could miss those signs also confirms each write that lasts over 5 seconds or
// sees a new epoch. That is one without a current quorum, or without Options.Disturbances. The test precedes each
// attempt to commit, and the acknowledgement. A gateway misses a sign for 5 seconds at most, and an attempt lasts
// 5 seconds at most, so the second data check after a restore sees every row that slipped through.
//
// A fast restore can end within those 5 seconds. So the shard checks too: each commit names the runs of the hosts
// that the gateway knows (wire.Boots). If the shard's leader knows others, the gateway confirms, and commits again.
