package main

import (
	"bytes"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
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

func TestCollectorIsPacedByPointers(t *testing.T) {
	const size, extraMax = 128 * ashlar.MiB, 64 * ashlar.MiB
	t.Setenv("GOGC", "")
	before := debug.SetGCPercent(100)
	t.Cleanup(func() { debug.SetGCPercent(before) })
	paceCollector(t.Context(), extraMax)
	await := func(heap any, least, most uint64) {
		t.Helper()
		defer runtime.KeepAlive(heap)
		m := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		for range 200 {
			runtime.GC()
			time.Sleep(10 * time.Millisecond)
			if metrics.Read(m); m[0].Value.Uint64() >= least && m[0].Value.Uint64() <= most {
				return
			}
		}
		t.Errorf("with %T, GOGC is %d, want %d to %d", heap, m[0].Value.Uint64(), least, most)
	}
	await(make([]*byte, size/8), 101, 100+100*extraMax/size)
	await(make([]byte, size), 100, 100)
}
