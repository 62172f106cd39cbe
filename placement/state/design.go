package state

// Design decisions about a quorum that has gone back in time, and about changes of the layout.
//
// # An outdated quorum
//
//   - One change by an older quorum would hide what it lacks. So it rejects plans, new shards, changes of classes
//     and the cancelling of a drain, and `ashlar recover` undoes its changes of settings.
//   - A new leader moves no data until shard 0 has compared the quorum's map with that in the journal, or for one
//     minute if the shard does not respond. The map keeps its earlier counters until it is found current, so that
//     what the leader changes meanwhile does not count in the comparison.
//   - A host is known by its name. An older quorum may give the hosts that it has forgotten other ids. They keep
//     their metadata stores, and `ashlar recover` translates the ids in the map from the disks. A daemon whose id
//     has gone to another host ends, and gets a new one at its next start.
//   - The quorum and the map on the disks can both lack a shard, or the move of a replica. A host keeps such a
//     replica while its shard does not serve, and the quorum creates no replica meanwhile, because it would give
//     out that id again. If all shards serve without the replica, the quorum skips its id.
//   - Whether partitions have moved is taken from shard 0's report at once, because the newer map may be lost.
//   - A leader that starts together with a host has not heard how far that host's disks were. A missing witness
//     proves nothing, so it asks for the two data checks of a restore.
//   - A restore skips numbers: epochs, host ids and replica ids continue far beyond those of the backup, so that
//     no earlier service appears newer. The cluster counts as unformed until the last row is restored.
//
// # The layout
//
//   - "Survives now" is the minimum over all erasure codes, placement groups and shards.
//   - The map lists a class's former erasure codes, and each data check corrects that list in both directions.
//   - A rebuild that does not fit into its zone goes to another one, or waits with GROUPS_NO_DISK.
//   - At most eight changes of metadata replicas run at once.
