// Package alerter turns the health status into messages, and delivers them by mail and webhook.
//
// Every placement member runs an Alerter. It needs no daemon, no gateway and no quorum.
//
// # Who sends
//
// In each round, the members exchange their ledgers, which say what each destination has been told. They keep
// the one with the most messages. Then one member evaluates the status: the leader or, if no leader responds,
// the first by name. It shares the ledger again after a delivery. So a message is repeated only if its sender
// stops between the two, or if the destination's response is lost. Each side of a partition has a sender.
//
// # What is sent
//
// A problem is a health code that needs an operator. The codes that one cause passes through share a key, such
// as DISK_FAILED and DISK_REPLACE of a disk, and have ranks. A message is due when the rank of a key has
// exceeded the reported one for its delay, when a reported key has been absent for a while, and a day after
// the last message. It lists all problems, so those that begin together share one. Nothing is queued: a
// destination that was unreachable gets the difference between what it was told and the present.
//
// Delays count the time that a sender has observed, so neither a shutdown nor a clock that is set ends them.
// A problem does not count as absent while the service that would report it is offline.
// The delay of what follows from an offline host, such as AT_RISK, begins only when that of the host has ended.
//
// # What is stored
//
// The quorum has the policy: settings and mutes, as JSON. Each member keeps a copy in alerts.json, for the times
// when its engine cannot start, and the ledger in alerts-sent.json. Fields are only ever added.
// All three are sealed: see sealer.go.
package alerter
