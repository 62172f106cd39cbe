// Package growth tests that no choice of the first day is final.
//
// One server with four loop devices grows to six in three zones, by the commands of the manual,
// while a client without retries reads and writes. The cluster gets five placement members, SSDs,
// another erasure code, more metadata shards and a split bucket, and then loses a zone.
//
// That is the form of -growth.full; without it the cluster ends with three servers and one member.
// With -growth.from, an older release forms the cluster and stores the first objects.
package growth
