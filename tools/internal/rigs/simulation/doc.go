// Package simulation runs a cluster in one process and in virtual time, subjects it to
// overlapping failures and commands, and checks what it stores and what it reports.
//
// The hosts (daemon.Start), the placement leader (placement.LeadAlone) and the gateway's store
// are the real ones. Disks, the network, etcd and the file system are in memory.
//
//	seed ──► Scenario ──► Run ──► Result ──► Shrink, if it failed
//	                       │
//	     events.go ──► cluster ◄── workload.go
//	                       │            │ what was acknowledged
//	                     disks ──► truth.go ──► check.go ◄── status
//
// The checker knows the pieces from the disks, and the versions from the responses that clients
// got. A section below says where it relies on the product. docs/internals/simulation.md says how to run it.
//
// # What a seed chooses
//
//   - Cluster: 1 to 12 hosts in one to three zones, erasure codes from 2+1 to 8+4, 2 to 16 placement groups, 1
//     to 4 metadata shards, disks 2 to 80 % full, latencies, slow or paused moves; in over a third of the
//     seeds, the real segment log.
//   - Limits: pages of 1 to 5 rows for scans, and of 2 to 20 for backups; caches of buckets and identities
//     that hold one or two, or keep them as long as a busy gateway does; leases of 2 or 3 seconds; in half of the
//     seeds, a placement leader that searches for other disks for one group at each tick.
//   - Clients: one to three gateways; PUT, GET, DELETE, copies, conditional writes, tags, locks, listings,
//     multipart uploads, bulk loads, and the writes, replacements, removals and undos of imports from two
//     sources, also several for one key at once; with or without versioning and encryption, with each ack
//     option; objects of up to three stripes of 8 KiB.
//   - Administrators, in an eighth of the seeds: create, suspend and delete accounts, also while they create a
//     bucket; change their buckets and groups; remove a bucket and an access key that another gateway uses;
//     verify the audit log. The audit job and the index builds run on each gateway.
//   - Gateways: write most large objects directly; die during a PUT, or after it with pieces unsent. Each
//     has a zone, and reads rows from the follower there if the leader is in another one.
//   - Readers: of the change feed, of events, and from followers with a session token.
//   - Disks: die, go offline, hang, fill up, lose capacity to other programs and regain it, drop copies that
//     they acknowledge, fail the journal's writes for longer than trash-grace, flip a bit before a compaction,
//     have unreadable blocks when their host restarts (only seeds above 100). With -aged they also turn
//     read-only, and more than m pieces of a stripe are damaged in different cells.
//   - Hosts: die, lose power, hang, restart, lose their state directory; a zone goes offline.
//   - State directories: fill up, rot.
//   - Snapshots: in two fifths of the seeds; see Snapshots below.
//   - Network: partitions, one-way cuts, a gateway cut from one host, no placement leader, lost responses.
//   - Commands: add a host or disk, plan and apply, drain and pull, drain all disks onto new ones, cancel,
//     pause, replace, remove, double the groups, change an erasure code, add a storage class, rewrite stored
//     versions, set lifecycle transitions, add or move a shard, split up to three bucket partitions at once by
//     hash or by range, move them, maintenance, declare lost, set lifecycle expiry, set the quotas of the
//     bucket and its owner, rotate keys as in docs/tasks/keys.md, back up, restore, recover shards.
//   - Compression: in a third of the seeds above 100, it is switched on and off, and plans convert the versions.
//   - Full classes: in a fifth of the seeds above 100, some or all disks of a placement group are full.
//   - Hidden names: a third of the seeds above 100 have them from the start, and a third from an event on.
//   - A dead target: in some seeds above 100, the receiver of events is down for a while, and its queue fills.
//
// Most schedules have four to thirteen events, and a few have 30 or more. Nothing keeps them within the tolerance.
//
// A fault at a random time rarely falls between two steps of a commit, so some are aimed. A call is held when
// a piece is stored or copied, before or after a commit, at the switch of a rewrite, at a step of a split or
// during a snapshot. The event happens, and the call then continues or loses its response. Requests are aimed
// too: between a rewrite's copy and its switch, at the rows that a split has just read, while it slows its
// writers, just before its fence, and at an old leader after a write to the new one.
//
// # Hard paths
//
// In a fifth of the seeds above 100, the bucket begins with empty ranges (merges.go). A merge then begins just before
// many events, which are often aimed at one of its steps. Clients write to the range during the merge, or after it.
//
// Every tenth seed above 100 has real logs on hard disks, and begins with a rebuild (batches.go). Between the write
// of a batch and its flush, the power is cut, a second disk fails, or both.
//
// In three quarters of the seeds, jobs have rivals (rivals.go). A split, a quota measurement, the audit job,
// the lifecycle job or a rewrite stalls just before a commit, and its lease runs out. Another process does that
// step or the entire job, clients change the step's keys, and the late commit is then sent. If the rival has not
// done the step within 10 seconds, as under a longer lease, it is only delayed.
//
// In a sixth of the seeds, hosts share machines or disks share drives (hardware.go). What the status says that the
// cluster survives must then hold for whole machines and drives.
//
// Some events exist only to reach a rare path (paths.go): the gateways split partitions of a few rows by
// themselves, a backup is killed and continued, the coordinator of a data check restarts while stripes are
// unreadable, and clients change the retention of a version again and again.
//
// A campaign prints how many seeds reached each hard path. The sample without -seeds fails if none reached one. To
// add a path, count it where its effect shows, and name the event that leads to it in coverage.go.
// Count a new excuse too. Add its seed to laterSeeds in package campaign if that needs it in any order of the
// goroutines, as a binary from "go test -c" shows. Otherwise write a test that sets up the situation.
//
// # What is checked
//
// The checker records the pieces that each device has acknowledged, and keeps a model of the responses that
// clients got.
//
//   - (a) A PUT is acknowledged only with enough pieces. A GET returns the right bytes, and succeeds if k
//     pieces and a majority of the metadata replicas respond.
//   - (b) No piece of a live version is deleted unless another disk has the same bytes. A copy that the
//     simulation took away within the last minute counts. No row, acknowledged or not, refers to deleted
//     pieces. No version or delete marker expires early, or while it is locked. While the status names a
//     version that a restore of devices has taken, the pieces that it replaced stay.
//   - (c) "ashlar status" promises no more than the disks and replicas can survive. HEALTHY means that every
//     piece exists. "host ok-to-stop" is right. So are the figures of each class, of writes and of plans (survival.go).
//     Every figure of free space is within 15 % of the model's range, also during a move (freespace.go).
//   - (d) A disk that is called safe to pull has no only copy. For a failed disk: none that an unreadable
//     stripe needs. One that hangs has failed.
//   - (e) Beyond the tolerance the status is UNAVAILABLE, lost objects are named, and requests get 503,
//     never 404. Nothing is freed in the days after a shard is lost. A data check that was interrupted counts
//     every unreadable stripe.
//   - (f) After the last fault, and the remedies that the manual gives, the cluster is HEALTHY within an hour
//     and has no warning. Within five days the disks hold nothing but one copy of each live piece, and the
//     journal.
//   - (g) Every fourth seed then loses all state directories and the placement quorum, five seconds after its
//     last request. After a recovery from the journal on all disks but m, every GET is right. Restores and
//     recoveries succeed.
//   - (h) Requests for one key are linearizable; unknown outcomes stay open, and rejections have no effect.
//     Listings have each version once. A feed reader skips no change and ends equal to the bucket. Each object
//     has an event, and sequencers grow.
//   - (i) No log line or error contains "invariant violated". Hard code states its invariants at its types,
//     and a check method tests them before the step that changes data. A stored journal head that violates one
//     is replaced, and "ashlar recover" counts a violation as a loss that needs consent.
//   - (j) The audit log verifies, and has each acknowledged change once until its record may expire.
//     A deleted account has no bucket, and acknowledged buckets and objects stay. ListBuckets and a
//     group's members are exact. No gateway serves a bucket or an access key 2 seconds after its removal.
//   - (k) A real log opens, and then lists exactly the pieces that its device holds. Only a write that a crash
//     interrupted may have either outcome. It returns the bytes that were written, or calls a damaged piece
//     corrupt, also after a compaction.
//   - (n) A backup that was killed and continued has exactly the rows that the hosts have pinned.
//   - (o) No write exceeds a bucket's quota, and no quota rejects a DELETE. In the end the counters of the bucket
//     and of its owner equal a listing, and a quota accepts exactly the writes that fit.
//   - (p) A retention in either mode and a legal hold reject what S3 rejects, and nothing else: deleting,
//     shortening, removing and changing the mode, each with and without the bypass.
//   - (q) No piece has the names key, or an encrypted owner that is not its stripe's. If names are hidden from the
//     start, no record shows an object key, and no changes or checkpoint the name of the bucket.
//   - (r) Ten seconds after a PUT to a full class, each piece that a full disk has rejected is on another disk. The
//     stripe survives as many disks, hosts and zones as at its positions. That is not checked while the network is
//     cut or something hangs, because a writer does not wait for a disk that may only be slow.
//
// Two flags add a property each. Without them, a seed has neither its clients nor its checks.
//
//   - (l) With -undelete, the bucket has versioning, and "ashlar undelete --to" runs and is killed during each
//     event. In the end it returns each key to its content at that time, or names the key if that version is
//     gone. A second restore undoes it. A result that the command calls unproven is accepted for a key whose
//     version is gone, or that an import wrote.
//   - (m) With -sites, the cluster is paired with a site in memory; see A pair of sites below. A standby has
//     every version, marker, tag and setting from before the time that it calls complete, and (a) to (e) hold
//     for their pieces. What it has dropped does not return. Within 5 minutes of HEALTHY both sites equal the
//     model, also after a switch-over. They still do when the garbage is collected, and no piece is left over.
//
// A separate gateway does rewrites, transitions and expiry, and may crash in the middle. It may switch a
// version only to a copy with all pieces (b). At the end, each version must have its class and that class's
// erasure code, and be compressed as the bucket's setting says (f).
//
// The expected results do not come from the code under test. Expiry (expiry.go) and locks (locks.go) follow
// the Amazon S3 User Guide, and quotas (quotas.go) the manual. A day of a lifecycle rule has 20 seconds, and is
// not rounded to midnight. Each commit of the lifecycle job is compared with a listing of its key's versions,
// and in the end nothing may be left that the rule applies to.
//
// The pieces that a PUT needs follow docs/reference/objects.md, and the journal's lag of 5 seconds
// docs/reference/recovery-limits.md.
//
// A recovery must not report more loss than occurred (g). The checker follows the headers of the journal's
// stripes on the disks that respond (proof.go). A plan must call a shard complete at least as far as a checkpoint
// and its changes can be read, and must not call a whole journal damaged. It must not call a disk missing that
// responds, nor name any loss if all hosts, disks and journals are there. The report must not call an object
// unreadable that has k pieces.
//
// After a recovery from a damaged journal, or one that gives no time, each key may be in any state that it has
// had since that time, but in no other. The gateways are cut off during it. The operator creates the bucket again
// if it is gone, the model adopts each object that can be read, and all properties hold from there (afresh.go).
//
// Every exception to these properties is listed in the sections on excuses.
//
// # Where the checker relies on the product
//
// A defect in one of these can hide a violation:
//
//   - Decoders: those for rows, extents, trash entries and the keys of journal stripes.
//   - Reads: listings, counters and audit records come through the gateway's store, and the audit log's own
//     code verifies its chain.
//   - The cluster map: it says which hosts have a shard's replicas (truth.go).
//   - The status: some of its codes excuse a failing GET; see Excuses for requests.
//   - The report of "ashlar recover": the model forgets what it names (reported.go). proof.go limits that.
//   - The recovery's reader, recovery.Examine: at the restore of a snapshot that puts a shard at risk, it says
//     how far the journal reaches (excuses.go). That decides which changes the model forgets, whether the feed,
//     events, sessions, audit log and sites are still checked, and which objects must return with offline disks.
//     proof.go does not limit this. If the reader fails or understates the journal, the model may forget all
//     changes from 5 seconds before the snapshot on.
//
// # Snapshots
//
// One event copies any subset of these parts, of one, two or all hosts. The hosts run, are paused, or are
// stopped for it. A later event puts the copies back.
//
// These are the parts, each with its effect after the restore:
//
//   - Index: The disks open with their old indexes.
//   - Metadata store: The rest of the state directory is old.
//   - Placement directory: The quorum has its old cluster map. Hosts and gateways restart, or keep running
//     with the newer map.
//   - Configuration: The host does not open the disks that were added since.
//   - Keyring: All gateways have the old file.
//   - One device, or all: It has its old content. The host restarts, or the disk is offline for seconds.
//
// In between come writes and other events, often added disks and hosts, drains, new shards with moved
// partitions, and key rotations. In a third of the restores, another host or some disks are offline and return
// later.
//
// The operator looks at the status after seconds or after days, and does what it asks for: add the missing
// disks to the configuration, restore the keyring, or run "ashlar recover". All properties above hold
// meanwhile. So no GET returns an older state or a false 404, no piece of an acknowledged version is freed,
// and once the status is HEALTHY, every object must be readable. A disk that was offline until then may stop
// an older shard when it returns. The model forgets what a recovery's report names, and some losses that
// nobody names.
//
// # A pair of sites
//
// Both sites run the real service of s3gw/internal/standby/sitesync, for 20 seconds after each event. The cluster begins
// as the standby in two thirds of the seeds. Clients write to mirrored buckets at the primary, and create and
// delete one. Their partitions split, responses between the sites are lost, some content is staged, and the
// operator switches over and runs "ashlar site verify --repair". That must bring back every lost version that the
// other site has. If a primary has gone back in time, the operator promotes the other site. The other clients'
// bucket is not mirrored, and there are no administrators. At times the site in memory cannot read its log in one
// of its two shards, which is a hard path of these seeds (sitelog.go).
//
// The checker accepts each of these, in the case that follows it:
//
//   - A deleted version at the standby: until it was seen without it, and again after its recovery.
//   - Either outcome of a change that the cluster had not sent: after its recovery. A new version must
//     survive, unless the recovery's report allows its loss.
//   - Sites that differ: after a snapshot of one of several shards, if the journal may lack its last changes too.
//     Every version must still be readable, and no piece may be left over.
//
// # Excuses for requests
//
// The checker accepts each of these, in the case that follows it:
//
//   - An error that becomes a 503, a timeout, a conflict, or full disks: during any request. A write may then
//     have either outcome. Only the checker's own reads must succeed, within 2 minutes.
//   - A write that a quota rejects: at any time before the final check, in a seed that sets quotas. It may then
//     have either outcome too.
//   - A write beyond a quota: beyond an account's, before the final check. Beyond the bucket's, by parts, delete
//     markers and versions that were not acknowledged, or if a recovery has run since it was set. The final check
//     ends if a write fails for another reason.
//   - Either response to a change of a retention, or to a DELETE: if the last change of that retention has an
//     unknown outcome, or if it ends during the request.
//   - A write that fails for an unknown encryption key: after a rotation has begun.
//   - An unknown upload: after a request that may have ended it, or a recovery that may have undone it.
//   - Either outcome of an acknowledged write, and a race that is not linearizable: if the request overlaps a
//     recovery or a restore.
//   - Fewer pieces than ack demands: for a completed upload, a copy onto itself, or a PUT that was held back,
//     because their pieces were stored earlier.
//   - A GET that keeps failing: while the network is cut, a host or disk hangs, responses are lost, or there
//     is no placement leader; while a shard lacks a majority of replicas that are neither damaged nor
//     restored. Restored ones count once the status is HEALTHY.
//   - The same, under JOURNAL_BEHIND: after a split has begun; or with fewer than three replicas, in a run
//     with encryption, rewrites or lifecycle rules.
//   - The same, under SHARDS_UNAVAILABLE: if enough disks are silent to hold all copies of a journal stripe;
//     if only silent disks have pieces of a checkpoint's stripe, and the status says that a shard waits for disks;
//     or if the status names a missing checkpoint whose disks have all died or gone back. In the last case the
//     operator runs "ashlar shard accept-rollback" after the last fault, and the model forgets nothing.
//   - The same, under SHARDS_ROLLED_BACK: if a disk that was silent during the last recovery has returned, or
//     if only offline disks had the newer journal at a restore, and no recovery has followed. The operator runs
//     "ashlar recover" after the last fault.
//   - The same, while the status is not HEALTHY: if the gateways have the keyring of a snapshot.
//   - A missing event: for an object that is older than six days.
//   - Sequencers of a key in either order: if the events are at most 20 seconds apart. After a recovery, also
//     if both announce the deletion of the same version.
//   - Any error: for a command, a request of an administrator, a change of a mirrored bucket, and a read of
//     the feed or at a standby. Only the final checks must succeed.
//   - A listing that has or lacks a version: if a request for it overlaps the listing or has an unknown outcome.
//   - A lost tag or lock: after a request that may have replaced or deleted the version.
//   - A rejected condition: if the key's content was in doubt before the race, and the race has not written the
//     expected one. An import's write that is rejected: if the key has other versions. Its removal that is
//     rejected as that of a client's version: always.
//   - A feed that makes its reader take a new snapshot: always. From the first recovery or restore on, the reader
//     waits for the end of the run.
//
// # Excuses for status and deletion
//
// The checker accepts each of these, in the case that follows it:
//
//   - A status that promises too much, counted from the last event: for 10 seconds if all pieces of a stripe
//     exist, and 2 minutes if one is missing or a replica is lost. These times hold for small clusters; in a
//     large one, a search takes longer.
//   - A wrong "safe to pull": for the 2 seconds in which no heartbeat can have reported that another copy is
//     gone, or that a failed disk is back.
//   - A wrong "host ok-to-stop": while the status lags, or for a stripe that is at most 10 seconds old.
//   - Notes and BACKUP_OLD in the final status: always.
//   - The deletion of a last copy: if the simulation took another copy away within the last minute. Also if
//     the model has forgotten its version, and a disk that a restored configuration lacks has another.
//   - The deletion of a replaced part of an open upload: also if a restore has taken the part that replaced
//     it.
//   - A row that refers to deleted pieces: if it came back with a recovery after the journal had met a full
//     disk, with one that reports damage or gives no time, or with a restore that the cluster cannot notice.
//   - A real log that differs from its device: for a write that a crash interrupted, and for a piece that the
//     log has reported as lost. After blocks were unreadable, also if the quorum can see that it was set back.
//   - A transition at any time: always, since only the final class is checked.
//   - An expiry at any time: if its own outcome is unknown, or it overlaps a recovery.
//   - The expiry of a locked version: if the last request for that lock has an unknown outcome.
//   - A version that never expires: if it may still have a lock, and is noncurrent. With -sites also a current one,
//     because the bucket then counts as that of an audit log.
//   - A damaged piece that is not rebuilt within 4 seconds: always. The simulation then writes it again.
//   - A data check that does not end within 50 seconds of its start: always. Its result is then not examined.
//   - A backup that fails, or starts over: always.
//   - A status that promises too little, names readable objects, or cannot be had: until the faults have ended.
//   - A status that does not name an unreadable object: if it names another, or while a GET may keep failing
//     because of the network or a shard.
//   - The deletion of the last copy of a piece of the journal: always. Only a recovery shows that it was needed.
//   - The deletion of pieces that a lost version has replaced: until the status has named that version for 2
//     minutes without a recovery.
//   - Pieces that are left over: on a disk that does not serve, and for five more days after the removal of a
//     dead host.
//
// # Excuses for recoveries
//
// The checker accepts each of these, in the case that follows it:
//
//   - The loss of changes: after "ashlar recover", those after the time that its report gives. After the
//     restore of a backup, those that followed it.
//   - The loss of any change, and of the bucket: if the report gives no time for a shard. Also if it calls a
//     shard damaged and a partition has split or moved since its time, because that copies older rows.
//   - A report that says that changes after the end of the journal may be missing: always, since nothing shows
//     that there were none.
//   - A whole journal that is called damaged: if a placement group may lack more disks than the weakest erasure
//     code allows. Also if a partition has moved, and a journal that would show that is not whole: that of
//     shard 0, or for shard 0 any other. Also, like any other loss in a plan, if bad blocks hide a stripe of the journal.
//   - Any time in a report, or none, and any damage: if no checkpoint of the shard's newest history can be
//     read, or that history ended before the restore of a backup. Also if the shard may have two histories: it
//     has written its journal since a snapshot of metadata or the quorum was restored, or since a recovery that
//     lacked a host or disk; or its replicas from before a recovery that was not exact have been restored, or
//     replicas from after the end of an exact journal, which may have changes that were never acknowledged.
//   - Other losses in a plan: if a host or disk is silent, a journal is not whole, or after such a snapshot or
//     recovery.
//   - A report that overstates in any way: if disks come or go while it is made, or the network has a fault.
//     One that calls objects unreadable: if it says that a host did not respond.
//   - A recovery that fails: if the cluster is HEALTHY after at most three more, once the faults have ended.
//     If it finds no newer map for an outdated quorum, and a stripe of the journal is destroyed, the operator
//     runs "ashlar shard accept-rollback 0", as it says.
//   - An audit log that differs from its anchors, or lacks records of commands: after a recovery or restore
//     that may have lost changes.
//   - Pieces that are never freed: those of a bucket whose record a recovery has lost, if there are other shards.
//     Also the unused parts of an upload that one history has completed, and that is aborted in the other.
//   - No restore of a backup, and no loss of all metadata: if the cluster has fewer hosts or disks than at first.
//
// A recovery from a journal with a gap, or without its checkpoint, keeps later changes without earlier ones.
// So may any from a damaged journal of a shard with two histories. From then on the checker also accepts these:
//
//   - Counters of the bucket that differ from its listing, and writes beyond its quota.
//   - An audit log that does not verify, or has an earlier change twice. Later changes must be in it once.
//   - A missing event for an earlier object.
//   - Parts that are never freed, of an upload whose beginning may be lost.
//
// # Excuses for losses that nobody names
//
// The restore of a snapshot may cause them in three cases. Each needs a metadata shard without a reachable
// majority of current replicas, or an older placement quorum.
//
//   - The journal lags behind a shard with three replicas, by seconds or while it cannot be written, or it is
//     damaged. The model forgets the changes since the snapshot that the journal lacks.
//   - A journal stripe from after the snapshot is destroyed, because too many devices died or went back too.
//     The model forgets all changes since the snapshot.
//   - The quorum and the metadata go back. The disks that are online, on the hosts that the old map names,
//     have no piece of a shard's newer journal. They, or disks that went back and return later, have its old
//     checkpoint. The model forgets all changes since the snapshot. The pieces of those that reached the
//     journal must stay. When the disks return, these objects must come back, or the status or the recovery
//     must name the loss. That holds also if a recovery ran before they returned.
//
// In the last two cases the cluster cannot know that it has gone back, and repeats positions and sequencers.
// So it does in the first, if the quorum and all replicas go back and the journal has no change since the
// snapshot. The run continues without its feed reader, events and sessions. It ends if it has an audit log.
//
// # Runs that end early
//
// The checker stops when its model no longer knows what the cluster should have. The seed then passes, unless
// an invariant (i) is violated. A campaign prints the share of such seeds, and some of them for each reason.
// It fails if that is over 2 %. Fewer than 200 seeds, such as the fixed ones, cannot measure that share; they fail
// if more than four stop.
//
//   - "a recovery has lost the pair of sites": With -sites, it has lost the bucket or the settings of the pair,
//     which the operator cannot add again.
//   - "the bucket's settings may be lost": A restore that the cluster cannot notice reaches back to the creation
//     of the bucket, or the operator cannot create it again within 2 minutes of a recovery.
//   - "the cluster repeats the numbers of audit records": It cannot know that it has gone back, and the run
//     has administrators.
//   - "a standby has lost versions that the primary lacks": It was the primary and had not sent them, or a
//     snapshot has brought them back. Nobody can delete them there.
//   - "clients have seen two histories": The disks with a newer journal have returned, and the checker has
//     tested what became of their objects. Any loss that the recovery names excuses those that are missing.
//
// # What is real
//
// Each host is daemon.Start with its metadata replicas on Pebble, stripe coordinator, mover, repair queue,
// consistency check, data check, trash, orphan search and journal. The placement leader is the real scheduler
// and service. The gateway is s3gw/store with its clients. All deadlines and grace periods have their
// production values.
//
// These parts are replaced, each by what follows it:
//
//   - Segment log: in some seeds nothing: it runs with its index and compaction on segment/simdev, with
//     segments of 64 KiB. Every start calls segment.Open, and a power cut tears the writes that were not
//     flushed. In the other seeds, a map of pieces.
//   - Disk manager: rules for when a disk hangs or is full. The journal takes space, and has a small reserve.
//     There is no scrub: the simulation itself reports a piece that it has damaged.
//   - etcd and the other placement members: one leader on a store in memory that loses nothing.
//   - The audit bucket; the quorum's audit records: lists in memory that lose responses.
//   - HTTP, gRPC and TLS: direct calls without encoding.
//   - The state directory: a file system in memory that loses unsynced writes in a power cut. It fills only up
//     to its reserve.
//   - The quota of the bucket's owner: a variable. The meter that enforces it is real.
//   - The S3 protocol, signatures, the CLI, the read cache: nothing.
//
// A directory differs from a device in three ways. Its changing capacity is an event. Several that fail
// together, and one that is set back, are the same events as for devices. Its file, reserve and growth are
// tested on real file systems by tools/faultdisk. "ashlar provision" only sends S3 and IAM requests; its own
// tests repeat, overlap and interrupt it against a gateway.
//
// All hosts have the same clock and the same release. A host that hangs is cut from the network and its disks,
// but its timers run. A gateway that runs rewrites, events or the audit job does not restart after a snapshot,
// unless the rewrites stall in the end because it has a map that all servers have forgotten.
//
// A split copies seven rows in a step, so that a few writes make it slow the clients. The gateways' split jobs and
// meters run for 12 seconds after their event. "-run AutomaticSplits -split-seeds 100" in campaign plays the first seeds
// with the split jobs running throughout. Pages are tiny only for rows of which there can be any number, and
// only where they cross the network.
//
// The clients do not use objects of several parts (an upload is completed with one), SSE-C, a default retention,
// suspended versioning, lifecycle aborts, dates or filters other than a prefix, feed trimming, replication,
// sign-on or the recording of object requests. There are no quotas with -undelete or -sites.
//
// # How days pass
//
// Polling would take nearly all the CPU time, so the simulation has three paces (ashlar.Pacer). Work that a
// message triggers is the same at each.
//
//   - Full, for 4 seconds after an event and 1 second after a change of the map. Polls: as in production.
//   - Slowed, otherwise. Polls: heartbeats every 2.5 seconds; raft ticks and other polls every 10 to 60
//     seconds.
//   - Suspended, in long waits, for up to 13 hours at a time. Polls: none, as if all machines slept; each runs
//     once at the end.
//
// A false status or a failing read counts only after it has lasted for its lag at full pace. A new polling
// loop must use ashlar.PollTicker or ashlar.PollPause, or campaigns become slow. No mutex may be held during a
// call to a disk or another host: virtual time stands still while a goroutine waits for one.
package simulation
