// Package journaling keeps a copy of each metadata shard on the data disks, so that a cluster can be
// recovered from those disks alone, and can notice that its metadata has gone back in time.
//
// Package daemon/meta/journal defines the format. Package tools/internal/recovery/journalread reads it.
//
// # Terms
//
//	changes     a record with the rows that were written between two indexes of the shard's Raft log
//	checkpoint  a record with all rows of the shard; it replaces the changes before it
//	session     one leader's run of writes, under a number that is higher than any before it
//	head        a row in the shard that lists the stripes of which its journal consists
//	history     a chain of sessions, each of which names the one that it continues
//	lineage     a row with the last 256 changes of session, and the log entry at which each took place
//	mark        how far a copy of the shard is: its newest session and a committed log entry
//
// The journal is the newest checkpoint and the changes after it. Both are ordinary stripes with a reserved owner,
// so they are repaired and moved like objects. Once all their pieces are stored, they survive as many lost disks as
// the better of the cluster's two erasure codes: changes are m+1 copies, and checkpoints use the large code. A
// write waits only for a quorum if a disk is slow, so the newest changes can have fewer copies. Only a shard's
// leader writes. The leader of shard 0 also writes the cluster map.
//
// # The steps of a session
//
// Writer.Lead is called when a replica becomes the leader. Its session (session.go) then does this:
//
//  1. It compares the rows with the journal on the disks; see below. Until then the shard does not
//     serve, because it would acknowledge writes on top of outdated rows.
//  2. It claims its number in a row, together with the lineage. Every commit of the head depends on
//     that row, so a deposed leader can no longer change the head. Its stripes do no harm, because a
//     reader follows the links back from the newest session.
//     It writes no stripe before the claim: after a crash, that would look like a newer journal.
//  3. It writes the changes, once a second or as soon as a response waits for them. The Raft log tells which rows
//     have changed, and a snapshot of the store what they are. So followers do nothing, an idle shard writes
//     nothing, and a new leader needs no checkpoint if its log reaches back to the head. Before its first record,
//     it writes the stripes by which restored rows notice this session (see the comparison).
//  4. It commits the head every few seconds. That bounds what the next leader has to write again.
//  5. It writes a checkpoint in the background (tasks.go) when the changes have grown to the size of the
//     last one and to 1 MiB, and at least weekly. A shard therefore occupies at most two checkpoints and
//     m+1 copies of as many changes: with 8+4, about eight times the size of its rows.
//  6. It deletes what the checkpoint has replaced, but only after a committed head has listed that as
//     old. Otherwise the next leader could continue a journal whose beginning is gone. The orphan
//     search frees what a crash leaves behind.
//
// The journal can always be written again from the shard, so a lost stripe is no lost data. A session
// looks for its stripes when disks change, when a host starts, and every six hours (verify.go). It
// queues missing pieces for repair, and writes a checkpoint if a stripe is lost. Repair asks for one
// if a stripe is damaged beyond repair (damaged.go).
//
// # Encryption
//
// While the cluster map hides names, each record is encrypted with its names key (names.go). When that begins, or
// the key has changed, a session writes a checkpoint and a map at once, so that the earlier ones are deleted. It
// reads only headers, so nothing in this package needs the key of a stripe that is on the disks.
//
// # Who waits for the journal
//
// With three replicas, Raft protects a write, and the journal follows within seconds. Only calls that ask for it,
// such as the steps of a split, wait for the journal. With fewer replicas, the loss of one system disk could lose a
// write, so responses wait for the journal and share its writes. Reads wait too if they would show something that
// it lacks, except at a follower without a leader. Changes alone recover nothing, so responses also wait for a
// journal's first checkpoint, but for at most two seconds.
//
// The same holds for a shard with two replicas on one machine. It keeps no witness, because any heartbeat can end
// that condition, before the witness is deleted. So a recovery cannot prove that it lacks nothing.
//
// In all cases the trash is freed only when the journal has the deletion (trash.go). Otherwise a
// recovery would bring back an object whose pieces are gone.
//
// # Full disks
//
// A full disk keeps half a segment per writer for changes. If that is used up on all disks, a shard
// with fewer than three replicas rejects writes. It accepts deletes and the cancelling of a split without the
// journal, because nothing else would make space. So it does with any other transaction that has
// meta.Options.Removal, such as one that revokes access. The leader first deletes a
// witness stripe (witness.go) and writes a bypass marker (bypass.go). Each tells a recovery that acknowledged
// changes may be missing. The deletion alone would not do, because an offline disk keeps its copy of the
// witness. The marker goes to whichever disks are online, as changes do, and uses the space of tombstones.
// So do the changed rows that decide access, and the revoked certificates (revocations.go), which a recovery applies.
// With any number of replicas, a change of such a row waits for that record. If the record cannot be written or
// omits the row, the change stays in effect, and returns meta.Unsaved. Only additions are rejected for lack of space.
//
// The trash then frees the deletions that the journal has. If that makes no space within two minutes,
// it frees the others too. A recovery would list those objects again, as unreadable.
//
// # Read-only disks
//
// If no disk accepts writes but some serve reads, a shard with fewer than three replicas rejects all writes.
// Reads do not wait for the journal then, so they can show a write that was never acknowledged.
//
// # The comparison at a start
//
// All replicas can be restored from snapshots together, and then only the data disks show it. So a new leader looks
// for a journal that is newer than its rows (compare.go). It skips that if it has followed a serving leader within
// the last ten seconds, so that a failover needs no disk. It also skips it after an operator's override, and
// after the restore of a backup unless a marker shows that the shard has served since.
//
//  1. It asks every disk for the stripes whose names it can derive: the next changes of its last
//     session, the stripe that each successor leaves, and its own checkpoint. It asks every disk
//     because the cluster map may have gone back too.
//  2. A history that a restore or a recovery has begun has no such name, but leaves a marker
//     (restores.go). One that was written after the rows counts as a newer journal. The leader also lists
//     the disks (survey.go), but only for seconds, because a large cluster cannot be listed at each start.
//     It lists them to the end if its checkpoint is gone, or if it finds an earlier marker that it does
//     not know. The earlier metadata can serve for a while if no copy of the marker is in reach, or if
//     version 4, which writes none, made the restore.
//  3. If the journal is newer, the shard stops with SHARDS_ROLLED_BACK until `ashlar recover` runs.
//  4. If the checkpoint is on no disk, or has left most of its disks, the journal may have been drained
//     to disks that an old configuration does not name (drained.go). The shard waits until such a disk
//     appears, or for the operator.
//
// A new shard is compared too, because a quorum that went back in time reuses the numbers of forgotten shards.
//
// Changes that the journal never had cannot be noticed.
//
// # Two histories
//
// If all disks and replicas with newer changes are offline, the comparison passes, and the shard serves from
// restored rows. It then has two histories: the forgotten one, and its own. They share no stripe, because session
// numbers follow the clock and have a random part. The lineage tells them apart: a session between two
// of its entries, or a log entry after the point at which a session was left, is of another history.
// So is a session before the shard's first one (origin).
//
//  1. Each host lists a disk of its own whenever that comes into service, and compares the journal on
//     it with the lineages (inspect.go). So the cost does not grow with the cluster. No piece of the
//     journal leaves a disk before that, since the disk that it would move to is not listed again.
//     Until the comparison, the host's heartbeat keeps the status from being plain HEALTHY.
//     A failed disk counts too, while it serves reads. One that cannot be listed is reported, and stops no shard.
//  2. It compares a replica that was replaced in the same way, before it erases that. One from before
//     the first session cannot be compared. It is erased only if its own log shows that others took over.
//  3. If it finds another history, it commits a row that stops the shard. Package
//     tools/internal/recovery then joins the two.
//  4. It records in shard 0 what it has compared (compared.go). The orphan search waits for all online
//     hosts, because a stripe without a row may be an object of the forgotten history.
package journaling
