package main

import (
	"bytes"
	"io"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"ashlar"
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

func TestHeapFloorIsNotResident(t *testing.T) {
	if os.Getpagesize() > 8<<10 {
		t.Skip("the heap is not aligned to pages of this size")
	}
	runtime.KeepAlive(bytes.Repeat([]byte{1}, heapFloorBytes))
	runtime.GC() // the floor gets those pages
	floor, pages := newHeapFloor(), make([]byte, heapFloorBytes/os.Getpagesize())
	if _, _, errno := syscall.Syscall(syscall.SYS_MINCORE, uintptr(unsafe.Pointer(&floor[0])), heapFloorBytes, uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		t.Fatal(errno)
	}
	if resident := bytes.Count(pages, []byte{1}); resident > len(pages)/4 { // a huge page may cover each end
		t.Errorf("%d of %d pages are resident", resident, len(pages))
	}
}

func TestHeapFloorRisesWithPointers(t *testing.T) {
	const size, bytesMax = 128 * ashlar.MiB, 128 * ashlar.MiB
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	live := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	live() // pools take two collections
	before := live()
	raiseHeapFloor(t.Context(), bytesMax, nil)
	await := func(heap any, want int64) {
		t.Helper()
		defer runtime.KeepAlive(heap)
		var added int64
		for range 200 {
			if added = live() - before - size; max(added-want, want-added) < heapFloorBytes {
				return
			}
			time.Sleep(10 * time.Millisecond)
		}
		t.Errorf("with %T, the floor has risen by %d bytes, want %d", heap, added, want)
	}
	await(make([]*byte, size/8), bytesMax)
	await(make([]byte, size), 0)
}
