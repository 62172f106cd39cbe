package main

import (
	"context"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"syscall"
	"time"

	"ashlar"
	"ashlar/daemon"
)

// heapFloorBytes is how much garbage a service may make between two collections at least.
// Bodies lie outside Go's heap, which can be so small that the collector would run
// many times a second. A higher GOGC would also multiply a heap that has grown large.
const heapFloorBytes = 32 * ashlar.MiB

// limitHeap makes the collector work harder before the process reaches its control group's memory limit,
// at which the kernel would kill it. The floors count, but take no memory. An operator's GOMEMLIMIT takes
// precedence, and so does an earlier call.
func limitHeap(buffers, floors int64) {
	if bytes, limited := daemon.HeapBytes(buffers); limited && os.Getenv("GOMEMLIMIT") == "" && debug.SetMemoryLimit(-1) == math.MaxInt64 {
		debug.SetMemoryLimit(bytes + floors*heapFloorBytes)
	}
}

// withHeapFloor runs a service with memory beside it that counts as live. Nobody touches it.
func withHeapFloor(run func() error) error {
	floor := newHeapFloor()
	defer runtime.KeepAlive(floor)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go trimIdleHeap(ctx)
	return run()
}

// newHeapFloor takes no memory, although the runtime clears all of it if one page was used before.
func newHeapFloor() []byte {
	floor := make([]byte, heapFloorBytes)
	_ = syscall.Madvise(floor, syscall.MADV_DONTNEED) // with pages over 8 KiB it may be unaligned, and stays
	return floor
}

// trimIdleHeap returns garbage to the system while little is allocated, because the floor would
// let it pile up for minutes. Collecting a large heap is not worth that. It ends with ctx.
func trimIdleHeap(ctx context.Context) {
	const every, little, liveMax = 5 * time.Second, 6 * ashlar.MiB, 256 * ashlar.MiB
	m := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}}
	for before := uint64(0); ashlar.Sleep(ctx, every) == nil; {
		metrics.Read(m)
		allocated, live, objects := m[0].Value.Uint64(), m[1].Value.Uint64(), m[2].Value.Uint64()
		if allocated-before < little && live < liveMax && objects > live+little {
			debug.FreeOSMemory()
		}
		before = allocated
	}
}

// raiseHeapFloor adds up to bytesMax to the floor while the caches of buckets and users are large: each
// collection follows all their pointers. It runs again after each collection, with what it has added,
// until ctx ends. An operator's own settings turn it off.
func raiseHeapFloor(ctx context.Context, bytesMax int64, added [][]byte) {
	if ctx.Err() != nil || os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	const usualBytes, factor = 64 * ashlar.MiB, 6
	m := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}}
	metrics.Read(m)
	live := int64(m[0].Value.Uint64()) - int64(len(added))*heapFloorBytes
	withPointers := min(int64(m[1].Value.Uint64()), live) // the metric includes new garbage
	floors := make([][]byte, min(factor*max(withPointers-usualBytes, 0), bytesMax)/heapFloorBytes)
	for i := copy(floors, added); i < len(floors); i++ {
		floors[i] = newHeapFloor()
	}
	runtime.AddCleanup(new(*byte), func(floors [][]byte) { raiseHeapFloor(ctx, bytesMax, floors) }, floors)
}
