package main

import (
	"runtime"

	"ashlar"
)

// heapFloorBytes is how much garbage a service may make between two collections at least.
// Bodies lie outside Go's heap, which can be so small that the collector would run
// many times a second. A higher GOGC would also multiply a heap that has grown large.
const heapFloorBytes = 32 * ashlar.MiB

// withHeapFloor runs a service with memory beside it that counts as live. Nobody touches it.
func withHeapFloor(run func() error) error {
	floor := make([]byte, heapFloorBytes)
	defer runtime.KeepAlive(floor)
	return run()
}
