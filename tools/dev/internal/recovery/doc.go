// Package recovery tests how a cluster recovers from a permanent loss.
//
// The tests destroy disks, indexes and metadata replicas, or restore all metadata
// from a backup, and then check that every object is intact. With -moves.loops,
// the tests that rebuild data run on loop devices.
package recovery
