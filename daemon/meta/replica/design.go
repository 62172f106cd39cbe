package replica

// Design decisions of the replicas that doc.go does not describe.
//
//   - The map records how far each shard was committed: when a host goes down or restarts, when the placement
//     leader stops, and every hour. A replica with a shorter log never leads. Old copies of all replicas are
//     therefore noticed, unless they are newer than that record or the map went back too. The journal shows those.
//   - Peers remember a replica's log position, not a count of its starts, which would miss a copy made within
//     the same run.
//   - A restored replica and one that lags make a majority that looks like any other. So every message carries
//     the sender's mark, and a leader sends entries only to a replica whose mark is in its own log and lineage.
//     Otherwise the shard stops. Only an applied entry reveals another history: the others look like those of a
//     leader that was cut off.
//   - A leader stops keeping its log for the receiver of a snapshot when the log outgrows 1 GiB plus four
//     times the snapshot.
//   - Any host passes a call on to a leader that the caller cannot reach. The caller probes the link in the
//     background, so only the first requests wait.
//   - The applier caches guards and counters, because every transaction of a bucket uses the same ones.
//   - A linearizable read at a follower needs no lease. Among three voters, the follower and the leader are a quorum,
//     so one exchange between them is enough (followerread.go).
//   - A follower read measures its age from before it asks the leader for the commit index. Once that index is
//     applied, its state is no older than the request, on its own clock. A write may start from such
//     a state if that is of its generation, because its conditions are evaluated in the log.
