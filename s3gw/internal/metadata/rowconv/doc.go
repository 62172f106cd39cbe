// Package rowconv reads and builds the fields of object, part and bucket rows: versions, tags, locks, dates,
// lifecycle rules and notifications. It does no I/O.
//
// Package row defines the stored messages. This package has the rules for interpreting them that requests
// and background jobs must agree on, such as which counters a version adds to, and how a date is kept that
// older releases cannot hold.
package rowconv
