package main

import (
	"io"
	"runtime"
	"testing"
)

func TestHeapFloorOutlivesCollections(t *testing.T) {
	var m runtime.MemStats
	err := withHeapFloor(func() error {
		runtime.GC()
		runtime.ReadMemStats(&m)
		return io.EOF
	})
	if err != io.EOF || m.HeapAlloc < heapFloorBytes {
		t.Errorf("%v, %d bytes are live", err, m.HeapAlloc)
	}
}
