// Package recovery tests how a cluster recovers from a permanent loss.
//
// Some tests destroy disks, indexes and metadata replicas, or restore all metadata from a backup.
// Others destroy state directories and follow docs/tasks/recovery.md with the real binary. All then check
// that every acknowledged object is intact.
//
// With -moves.loops, the tests that rebuild data run on loop devices. -recover.load lengthens the
// load before a loss, and -recover.objects measures time and memory.
package recovery
