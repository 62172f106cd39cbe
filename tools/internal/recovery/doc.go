// Package recovery brings a cluster's metadata back without a backup: from the journal on the data
// disks, from a surviving replica, or from the cluster map that running hosts have. It implements
// `ashlar recover`. Package daemon/internal/journaling explains the journal and its terms.
//
// The disks may hold the only copy, so every recovery follows three rules:
//
//   - It reads and verifies first, and changes nothing before it has printed its Findings and its plan.
//     Findings.Losses need the operator's consent, which is a flag (Run.consent). What a shard may lack without a
//     sign of damage, such as the last seconds of its journal, is listed but needs none. Losses that are found
//     while the shards are reconciled appear only in the report.
//   - It saves in Run.WorkDir what it is about to replace and still needs, so that an interrupted run
//     can be repeated. That includes the accepted findings, so the last run reports those of all (accepted.go).
//   - It frees no piece, except those of lost content that it replaces. Those without a row are kept until
//     `ashlar gc release`.
//
// Run.Lead is the entire command (lead.go). It names the problems, calls Run.Recover for the metadata, returns
// unreadable objects to kept content (objects.go), and ends with an Outcome and the next step (outcome.go).
//
// Run.Recover chooses the procedure by the state of the placement quorum: an empty quorum means that
// everything is lost, and a formed one that some shards are. A quorum that is still importing rows means that
// the first procedure was interrupted. Only a run with the same WorkDir can continue it.
//
// # Everything is lost (cluster.go)
//
//  1. It checks that no daemon runs. Daemons serve without a quorum, so whatever they acknowledged after
//     the disks were read would be lost.
//  2. It lists the journal's pieces on this server's disks (disks.go), and on those that other servers
//     offer (offer.go, remote.go, discovery.go). It takes the newest cluster map among them.
//  3. It verifies each shard's journal, writes the rows to a file for each shard (shardfiles.go), and
//     tries the keyring on their sealed keys. A wrong keyring thus stops it while nothing has changed.
//  4. After consent, it joins the files and the map into an ordinary backup. So the restore of package
//     daemon/meta/backup does the rest, and a repeated run continues from that file.
//  5. The restore gives the quorum the map, waits for the daemons, and imports the rows.
//
// # Some shards are lost or outdated (shards.go)
//
//  1. It waits for indexes that are being rebuilt, because their part of the journal would count as lost.
//  2. It reads the journal through the daemons (running.go), and asks the hosts how far their replicas
//     are. That includes replicas that were replaced, and those that the map has forgotten (unlisted.go).
//     A piece in a bad block matters only if its stripe needs it (badblocks.go).
//  3. It chooses each shard's source (sources.go). The newest replica is preferred, unless the journal is
//     further or has changes of a later session. A long log proves nothing: a leader that was cut off has
//     entries that were never committed. If the journal has a gap, an old replica fills it in (base.go).
//  4. After consent, it removes two obstacles, and starts again at step 1 after each. A quorum that is
//     older than the map on the disks gets what it lacks, since it may not know all shards and replicas
//     (rollback.go, forgotten.go). A damaged metadata store is set aside (damage.go).
//  5. It recovers the shards in parallel. A surviving replica drops the others from its Raft
//     configuration, and so commits its entire log, whose last entries may have been acknowledged.
//     Otherwise the rows are imported into new replicas, which serve nobody until the last row is there.
//
// The changes after a gap are kept. So are the versions that the gap has made noncurrent (displaced.go), and
// each key's newest version becomes its current one (versionorder.go). If a gap has the copy of a split, the objects
// come from the journal of its source (moved.go). They are saved in WorkDir, and splits wait until they are
// added (repairs.go). The same is done if the lost end of a journal has the copy (arrivals.go), or that of
// the directory has the switch (departures.go). A cluster map from before the first split would skip all this (firstsplit.go).
//
// Both procedures end in report.go. The shards may be complete up to different times, so it makes them
// agree about each bucket, and adds the rows of a second history. That includes the splits that a surviving
// replica lacks (misplaced.go). It then runs a data check, which names the objects that cannot be read.
//
// From before a shard is replaced until the shards agree, the cluster map names the recovery as unfinished
// (unfinished.go). So the status asks for another run if this one fails or is killed, or if a shard that it did
// not recover is unavailable, even after that shard has returned by itself. That run does the remaining steps.
//
// # Two histories (fork.go, savedrows.go, adopt.go)
//
// A shard that has served from restored rows has two histories, and clients were told of writes in both.
// The forgotten one has the writes between the snapshot and its restore, and the shard's own one those
// since. The fork is the last point that they have in common.
//
//  1. The buckets and object versions that only the shard's own history has are saved in WorkDir. Its
//     other changes, such as those of users and policies, cannot be merged, and are listed as losses.
//  2. The cluster map names the recovery (unfinished.go), because WorkDir is about to hold the only copy.
//     The status shows that, and `ashlar gc release` is rejected. A run with another WorkDir lists the saved
//     rows as a loss, and abandons them if the operator consents.
//  3. The shard continues with the forgotten history, from its replica or its journal.
//  4. The saved rows are added by ordinary transactions. Versions keep their ids, so the later write of an
//     object key wins. A version that both have gets the legal hold and the longer retention of either,
//     in compliance mode if either still is. It takes the saved pieces only if its own are freed (freed.go).
//     Of the rows that a split has left in two slots, that of the serving one is added first (slotroles.go).
//  5. The recovery is removed from the cluster map, and only then its id from WorkDir. Otherwise a repeated
//     run would take the entry in the map for that of another recovery.
//
// A repeated run keeps every saved version and lock beside those that it reads, and lists what that may undo.
// It also lists what earlier comparisons have found. A version gets the content that the newest source has.
//
// The roles of the two histories are swapped if the forgotten one has no changes, has lost its checkpoint or is
// newest on a replaced replica, or if row versions cannot tell what has changed: when no replica is left, or an
// import lies in between. The shard then keeps its own history, and gets only the buckets and objects of the
// forgotten one. The deletes and other changes of that one are lost.
//
// # A recovery abandons only what it has seen (horizon.go)
//
// An offline disk or replica may have later changes. So the recovered shard's lineage records the
// furthest point that the recovery saw, and anything beyond it counts as another history, which stops the
// shard when it appears. A surviving replica stores that point before the cluster map changes, so that
// an interruption abandons no more.
//
// # The restore of a backup (revocations.go)
//
// Run.RestoreBackup is `ashlar restore`. Before the restored rows serve, it reads shard 0 and the cluster maps from
// the journal that they replace, and repeats the revocations of access keys and certificates. Before that, it names the
// versions that the restore makes unreadable or hides, and needs consent (effect.go). Without that the journal stays,
// so a recovery returns to the present state.
//
// # Only the quorum is lost (quorum.go)
//
// Run.Quorum gives an empty quorum the newest map of the running daemons, or on request the newest on the disks,
// and leaves the shards as they are. An empty quorum does not reject running hosts for this reason: they may have
// the last copy of the map.
package recovery
