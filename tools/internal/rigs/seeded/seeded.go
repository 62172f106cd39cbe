// Package seeded makes a test in virtual time repeat exactly.
//
// The Go runtime decides at random between ready cases of a select, between timers that expire
// together, and where the iteration of a map begins. It also preempts goroutines by the real
// clock. None of this has a setting, so Relink links the test again with an edited copy of the
// runtime (edits.go). The Go installation and all other binaries stay as they are.
//
// A map with more than eight pointers as keys still has the order of their addresses.
package seeded

import (
	"runtime"
	"runtime/debug"
	_ "unsafe" // for go:linkname
)

// shared is the variable that edits.go adds to the runtime. Without the edits nothing reads it.
//
//go:linkname shared runtime.seeded
var shared struct {
	linked, on bool
	mutexes    bool
	state      uint64
}

// Linked reports whether this binary has the edited runtime.
func Linked() bool { return shared.linked }

// SleepWithMutexes lets virtual time pass while goroutines wait for a mutex, until undo is called. Code
// needs that if it holds one during slow I/O. Both calls must come while no bubble exists.
func SleepWithMutexes() (undo func()) {
	shared.mutexes = true
	return func() { shared.mutexes = false }
}

// Run calls f on one processor, and takes the random choices of its synctest bubble from the
// seed. A collection would reorder the goroutines, so there is none unless f asks for it.
// The collector stays off afterwards: the next run frees the garbage. Runs must not overlap.
func Run(seed uint64, f func()) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	debug.SetGCPercent(-1)
	// Libraries keep channels in pools, and a channel belongs to the bubble that made it. Two
	// collections empty all pools.
	runtime.GC()
	runtime.GC()
	shared.on, shared.state = true, seed
	defer func() { shared.on = false }()
	f()
}
