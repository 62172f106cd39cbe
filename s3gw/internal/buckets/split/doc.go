// Package split divides a bucket partition in two, or moves it to another metadata shard, while clients
// read and write it. A move is a split with one target, so "split" means both here. Stored rows and
// released names call it a relocation, and the job that plans it has the lease "spread". It also merges
// an empty partition into another.
//
// # What it builds on
//
// A partition has a guard, which is a row on its shard. Every read and transaction of the partition requires the
// guard that the caller's copy of the bucket's record names. To fence is to drop a guard: whoever still names it is
// rejected, reads the record again and retries. A dropped guard never holds again. A bucket's first partitions
// begin with guard 0, which is inverted: it holds while its row is absent, and writing that drops it. A target
// drops it in its first step, and so serves nothing until it gets its own guard. Marks are the rows in which a
// partition keeps its bucket's versioning, object lock and lifecycle state.
//
// A slot is the prefix of a partition's rows on its shard, and can be used again. The directory is shard 0, which has
// the buckets' records. A stray is a slot with objects that neither a record nor a split names.
//
// No transaction spans two shards. So a split is a row beside the bucket's record (Operation), whose phase
// changes by compare-and-set. If a phase changes the record, it does so in that same transaction. The work
// within a phase can be repeated, and is conditional on a row of the shard that it writes. So any gateway
// can continue a split, two can work on it at once, and a late step of a slow one changes nothing.
//
// # The phases
//
// Beginning (begin.go) chooses the targets and all guards, and writes the row. Nothing serves differently yet.
//
//  1. PREPARING gives the source a second guard, under which each transaction also appends to a redo log.
//     Then the record names that guard. Both guards hold, so no request waits. After a crash, adding the
//     guard is repeated.
//  2. COPYING drops the first guard. From here no write escapes the log. Only then does each target note the
//     length of the log, copy the rows, and replay the log from that length (copy.go, follow.go). A row may
//     change while it is copied, because the replay has the last word. The target then counts its rows
//     (count.go), and follows the log and the change feed. A step is one transaction of a target. It stores the
//     progress with the rows, so after a crash the copy continues there. The source serves throughout. The phase
//     ends when all targets catch up in the same step (fill.go). Writers that are too fast are delayed (pace.go).
//  3. SWITCHING drops the second guard. Now nothing serves the keys, requests wait, and the log cannot grow.
//     Each target replays the rest, takes the source's marks, subscriptions and share of the quota, and gets
//     its guard in that last step. Then the record names the targets. The pause is short, because they lack
//     only the writes of one step. It cannot be taken back, as a target may be open. After a crash, a request
//     that has waited half a second completes the switch itself (HelpSwitch).
//  4. CLEANING checks that each target is complete, deletes the rows of the source (purge.go), and then the
//     split's own row. The stripes stay: the copied rows refer to them. After a crash, the deletion is repeated.
//
// An operator can cancel a split before SWITCHING. CANCELLING gives the source a third guard, without a log,
// and the record names it. DISCARDING drops the second guard, and deletes the log and the targets.
// If the bucket is deleted, the split removes its source and its targets, whatever its phase.
//
// # Why nothing is lost
//
// A write that was acknowledged held a guard of the source when it committed. If that was the first guard,
// it preceded the copy, and is in the rows. If it was the second, it is in the rows or in the log, which is
// read to its end after the fence. No target serves before that fence, and the source never serves after
// it. Before each phase and each step, the invariants at Operation and copier are checked.
//
// A recovery can bring each shard back as of another moment. So the calls of a split wait for the journal on the
// data disks, which orders them across shards: a recovery then finds a state that a crash could have left too. If a
// target has lost rows nevertheless, RestoreGuard marks it, and the split stays in CLEANING permanently and keeps
// the source. A damaged journal can leave any mixture of steps (damage.go, strays.go), so splits wait until that
// recovery ends, except a switch that has fenced its source.
//
// # Merges
//
// A bucket whose keys ascend and expire leaves empty ranges behind. Such a partition merges into the one next to it,
// its successor, which stays in its slot and only gets a wider range. So no object is copied, and two feeds need not become
// one: a source must have no objects, uploads, kept changes or rows of feed readers. A merge is a split without
// targets, and has the same phases (merge.go):
//
//  1. PREPARING is that of a split.
//  2. COPYING drops the first guard, and gives the successor the source's tombstones and memories of uploads.
//  3. SWITCHING reads that the source is empty, and fences it on the condition that it has no redo log. So a write that
//     has arrived since the first guard was dropped cancels the merge, and none can follow. Then the successor's guard is
//     replaced, so that the guards of a key still only grow, and its events stay in order. Last, the record gives the
//     successor the range and drops the source. Requests to both wait meanwhile, and complete the switch after a crash.
//  4. CLEANING deletes the source's counters and marks. Its share of a quota is distributed again when it is needed.
//
// The partitions behind the source get lower numbers, and its slot is free again. So a merge runs alone in its bucket,
// and the record remembers recent merges for positions in the feed (row.Lineage). The successor gets the row of a closed
// copy: if the directory forgets the merge, a recovery takes the successor for a stray, and adds its objects where the
// record has their keys. If a gap has that row too, new objects outside its range show the merge (strays.go).
// Partition 0 never merges, nor do the halves of a split by hash (mergeplan.go).
//
// # Who begins a split
//
// Operators do (commands.go), and a job does by size and load (measure.go, plan.go, load.go). It also begins merges.
// A second job completes whatever has begun (jobs.go). Package row has the formats, and design.go of package store
// the alternatives.
package split
