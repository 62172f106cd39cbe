// Package sitesync keeps a standby cluster equal to a primary one, and changes their roles.
//
// # Safety rules
//
//  1. Roles are enforced where transactions commit. Every write depends on the gate row of its shard
//     (package writegate), so no cache and no request in flight gets past a gate that has closed.
//  2. A write and its entry in the log are one transaction. An entry is removed only after the
//     standby has the subject's state from after that write.
//  3. States are sent, never operations. Sending one again is harmless, and nothing is lost by an outage.
//  4. Only a site that is not older than the other may tell it to remove something. The token decides that.
//  5. A site gives all that only it has to the primary before it follows that.
//  6. A standby delays whatever destroys content, by its own clock. Only its own operator shortens
//     that delay. It never shortens a compliance retention, and keeps the copy of a
//     deleted bucket. A cluster with objects or users of its own becomes a standby only with consent.
//
// # Sending
//
// The log names subjects: rows of identities, records of buckets, and versions. It has three lanes,
// which one gateway of the primary sends side by side, under a lease. For each batch it
//
//	reads the entries, and then the state of their subjects
//	advances the token   a primary that later loses those states is recognized
//	sends the states, and the content that the standby lacks
//	advances the token   a standby that later loses them is recognized
//	removes the entries that have not changed meanwhile
//
// Content travels in the background, while the lane offers further batches (inline.go, stage.go). Its
// entries are pending until it has arrived (lane.go).
//
// Bucket replication notes in a version what it has delivered, and a promoted standby needs those notes.
// The lane of objects sends such a version too, after the log. Its note entry is no part of the log, so
// a merge does not take it for a client's change.
//
// An idle pair reads an empty log, and exchanges only greetings and the time up to which the standby
// is complete. That is the start of the last pass over each lane, or earlier while an entry is pending.
//
// A request whose outcome is unknown might still arrive, behind a newer state. So the sender opens a
// new session first. That rewrites the standby's gates, which then reject the older one.
//
// # The token
//
// Both sites store a token: a number and a random id. The primary makes the next one only after the
// standby has confirmed the last, so it cannot count past the standby alone, and ids never repeat.
// A restore or recovery of the metadata, which the cluster map shows, sets the number to zero. If
// the ids differ, the site with the lower number has gone back in time. A recovery may add
// rows long after that. When it has finished, the sites are compared again; a returning site waits for it.
//
//   - An older standby is rebased: the primary lists both sites, and logs what differs. A new standby
//     is filled that way too. The scan also marks each bucket, so that its writes reach the gates.
//   - An older primary closes its gates. There is no primary then, until an operator promotes a site.
//
// # Terms
//
// Each promotion begins a term. The site that hears of a later term closes its gates at once.
//
//	switch-over  The standby asks the primary to yield. That pauses its gates, sends the rest of its
//	             log, and then ends its term itself, in favour of the standby. If the standby stops
//	             asking before that, the primary opens its gates again.
//	forced       The standby begins a term alone.
//
// Either way, the new primary first settles the deletions that it has delayed, and then opens its gates.
// Those that are not due yet need the operator's consent. Without it the versions stay, as conflicts.
//
// # Returning
//
// A site that learns of a term which it did not hand over is returning. It serves only the root
// key, and offers the primary the subjects of its log. If it is the newer site, or a scan was under
// way, the log may not name all that the primary lacks, so it offers every difference. The primary
// adds and restricts, but removes no data (sitestore.Mirror.Merge, directory.Mirror.Merge):
//
//   - Its own log cannot be sent meanwhile, so it names what the primary has changed since they agreed.
//   - Tombstones keep it from taking back a version that it has deleted. They last for an hour beyond
//     the horizon, up to which it has heard of every write. Older entries of an older site are skipped.
//   - What cannot be in force at the same time becomes a conflict.
//   - Where both may have changed who has access, only what both allow stays in force.
//
// The returning site keeps its log until all is merged, and starts again after any error, or if the
// primary has gone back in time meanwhile. Then it is rebased.
//
// # Files
//
//	state.go    the state row, and the gates that follow it    send.go     the lanes
//	control.go  the job: contact, terms and tokens             compare.go  scans
//	receive.go  the other site's requests                      merge.go    returning
//	peer.go     their format and transport                     tidy.go     due deletions, old rows
//	admin.go    add, promote, remove, status                   conflicts.go, narrow.go
//	watch.go    what every gateway knows of its role           health.go   a standby that cannot read
//	stage.go    content, through package transfer              backlog.go, abandoned.go
//	verify.go   verify and repair                              delayed.go  deletions at a promotion
//	join.go     becoming a standby                             roots.go    replaced root keys
//	ready.go    whether a promotion would work                 condition.go
//	protection.go  the delay, and a full standby               deletions.go  listing and applying them
//	overwrites.go  overwritten versions                        configured.go  revoked keys of gateway.toml
//	exposure.go    what defeats the delay                      leave.go  the backlog of a primary that leaves
package sitesync
