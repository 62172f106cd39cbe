package manybuckets

import (
	"flag"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"testing"

	"ashlar"
)

var buckets = flag.Int("buckets", 8000, "the larger number of buckets, a multiple of 1,000; the smaller is a hundredth, and at least 1,000")

// Most is the larger number of buckets.
func Most() int { return *buckets }

// peak is the largest live heap that was seen.
type peak struct {
	every int // rows are read between two samples

	mu      sync.Mutex
	running bool
	rows    int
	bytes   int64
}

// liveHeap returns what a collection has marked. HeapAlloc would add what the task allocates during the sweep.
func liveHeap() int64 {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	runtime.GC()
	metrics.Read(live)
	return int64(live[0].Value.Uint64())
}

// Advance notes that the task has read some rows, and samples the heap if that is due. Other readers wait meanwhile.
func (r *Rows) Advance(rows int) {
	p := r.peak
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rows += rows
	if !p.running || p.rows < p.every {
		return
	}
	p.rows = 0
	// The task's other goroutines run until their next read, and a collection marks all that is allocated
	// during it. So a new peak needs a second collection, which does not count that garbage.
	if liveHeap() > p.bytes {
		p.bytes = max(p.bytes, liveHeap())
	}
}

// measure returns by how much a task makes the live heap grow at most.
func (r *Rows) measure(task func()) int64 {
	runtime.GC() // a second collection empties the pools
	p, before := r.peak, liveHeap()
	p.mu.Lock()
	p.running = true
	p.mu.Unlock()
	task()
	r.Advance(p.every)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running = false
	return p.bytes - before
}

// Compare runs a task with few and with many buckets, and fails if its peak memory grows more than twofold.
// Limited is the stated limit of the buffers that only many buckets fill. No other test may run meanwhile.
func Compare(t *testing.T, limited int64, prepare func(*testing.T, *Rows) (task func())) {
	const unit = Shards * Stripes
	if *buckets%unit != 0 || *buckets <= unit {
		t.Fatalf("-buckets must be a multiple of %d, and larger", unit)
	}
	// With more processors the task goes on during a sample, and its garbage counts as live.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // the heap is small, and each sample collects it
	sizes, peaks := [2]int{max(*buckets/100/unit*unit, unit), *buckets}, [2]int64{}
	for i, size := range sizes {
		rows := newRows(t, size)
		peaks[i] = rows.measure(prepare(t, rows))
		t.Logf("%d buckets: a peak of %s", size, ashlar.FormatSize(peaks[i]))
	}
	if peaks[1] > 2*peaks[0]+limited {
		t.Errorf("the peak grows more than twofold, and by more than the %s of limited buffers", ashlar.FormatSize(limited))
	}
}
