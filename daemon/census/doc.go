// Package census is the data check: it compares the stripes that the metadata refers to with the pieces
// that the disks hold, and counts how many of its pieces each stripe has.
//
// The check starts from the rows, because disks cannot report a stripe with no piece left. It reads only rows and
// the disks' indexes; finding corrupted bytes is the job of package scrub. It is the only periodic walk over all
// pieces, so it also feeds repair, the orphan search and the mover. While it is overdue, package rollcall compares
// all pieces. That needs no metadata, but cannot find a stripe with no piece left.
//
// The host that leads shard 0 runs a check once in a Period, and whenever the placement leader asks for one
// (report.go). `ashlar repair report --now` starts one too. The host that runs a check is its coordinator.
//
// # The steps of a check
//
// Rows are ordered by object key, and indexes by stripe id. Looking up every stripe would be too slow, so
// the check is a sort and a merge, shared among the hosts:
//
//  1. Sort (sort.go). The coordinator lists the bucket partitions of each shard (partitions.go). The shards are
//     divided among the hosts. Each host reads the rows of its shards and sorts their stripe ids, in temporary
//     files if necessary. It reads the trash last, because references only move towards it.
//  2. Divide (ranges.go). The coordinator cuts the stripe ids into ranges, and gives each host a few at a
//     time. An id begins with its placement group, so few disks have much of one range.
//  3. Merge (share.go, page.go, merge.go). A host reads its range from all sorted lists and from the
//     disks' indexes, page by page, and joins them by stripe. A piece counts wherever it is. Pieces on
//     failed disks that still serve reads count only as far as the stripe needs them to be readable.
//  4. Look again. Pieces move and objects are deleted during a check, so a stripe that lacks something is
//     examined again a moment later. Pieces of one that is younger than Config.Settle may still be in flight.
//  5. Act on the differences. Only these cost a lookup; see the table below.
//  6. Conclude (check.go, result.go). The coordinator adds up the ranges, and stores the result in shard 0.
//     The leader of that shard reports it in its heartbeats. The placement leader needs it to end a rebuild,
//     to call a disk safe to pull, and to retire a former erasure code.
//
// The differences are:
//
//	a row, too few pieces   the row is read again; if it still refers to the stripe, its object is
//	                        named as unreadable
//	a row, missing pieces   they are queued for repair, and a position that is being filled and lacks
//	                        one is not confirmed
//	pieces, no row          the orphan search decides; they may be left from a delete or an upload
//	kept, missing pieces    garbage that may be the last copy of an unreadable version is queued for repair
//
// A position in a placement group is being filled after it was assigned to another disk. A check confirms it
// if the fill began before the check, all rows were compared, and no stripe of a version or part lacks its piece.
//
// Stripes without a row go to the orphan search only if the range has the rows of all shards. After a restore
// or a recovery they are only counted, because they are kept until `ashlar gc release`.
//
// # Failures
//
// In a large cluster some host is always restarting, so a failure repeats only what it has touched:
//
//   - A range that has missed a host is compared again (ranges.go).
//   - A sorted list that is lost is sorted again (sources.go). Every range needs every list, and a sort can
//     outlast the time between two restarts. So after the first loss, each list gets a standby copy.
//   - The coordinator of an automatic check stores which ranges are done, and the next leader of shard 0
//     continues there (position.go). The result has the time and the epoch of its oldest part. An operator's
//     check stores no position, so that all of it is newer than the command.
//
// A check is incomplete if it could not read all rows, did not hear from an online host, or found more missing
// pieces than the repair queues hold. It proves nothing by what it did not find, so it clears no earlier finding.
// If it has read all rows, it still confirms the positions at which it saw every piece. If a host was silent, it
// adds no unreadable objects to the health status either: that host may have the pieces. Checks can also overlap:
// one does not clear what a later one has found, or what another reported while it ran (result.go).
//
// Without Config.Rows, stripes are counted from the disks alone (cluster.go). The leader of shard 0 also
// keeps a record of how long repairs took, for the estimate of durability (repairs.go).
package census
