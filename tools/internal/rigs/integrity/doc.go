// Package integrity tests that a cluster knows the state of its data.
//
// The tests damage, remove and plant pieces, and compare the health status, the
// repair report, the scrub and the garbage collection with what is on the disks.
// The flags -verdict.* turn TestVerdictIsTrue into a long campaign.
package integrity
