// Package storetest is the fixture with which a mechanism of the store is tested in its own folder. It runs a
// whole store.Store on the metadata and stripes in memory that package faketest provides.
//
//   - A [Rig] is one store with the bucket "b" of the account "me". A [ClassRig] adds storage classes and keys.
//   - A [Scene] is prepared with steps, and forked for each way to disturb an operation.
//   - A [Rivalry] lets another gateway act before each call of an operation in turn.
//
// The store imports its mechanisms, so only external test packages can import this one. They do that with a dot,
// which keeps lists of steps readable. Tests inside package store have a small rig of their own on the same fakes.
package storetest

import (
	"flag"
	"runtime/debug"
	"testing"

	"ashlar/internal/race/racetest"
	"ashlar/internal/seedtest"
)

// Main is the TestMain of a package that uses the fixture. It fixes the seed of property-based tests.
func Main(m *testing.M) {
	seedtest.FixRapid()
	racetest.ScaleRapid()
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(racetest.Scaled(400, 100)) // less CPU time
	}
	m.Run()
}
