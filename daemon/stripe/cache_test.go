package stripe

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// cached is a cluster with a cache whose time the test moves.
type cached struct {
	*cluster
	t      *testing.T
	passed atomic.Int64
}

type object struct {
	ext  ashlar.Extent
	data []byte
}

func newCached(t *testing.T, cacheBytes int64) *cached {
	k, pool := &cached{cluster: newCluster(t, 12), t: t}, buffer.NewPool()
	share := pool.Share(cacheBytes)
	k.c.cache = newCache(share, func() time.Time { return time.Unix(0, k.passed.Load()) })
	t.Cleanup(func() {
		k.close()
		if share.Used() != 0 {
			t.Errorf("the cache leaked %d bytes", share.Used())
		}
		pool.Close()
	})
	return k
}

// put stores another version of one key.
func (k *cached) put(n int) object {
	data := randomBytes(n, uint64(k.expected))
	ext := k.write(k.t, "key", data)
	for s := range ext.Stripes(ashlar.BucketID{}, "key", 0, ext.Bytes) {
		k.expected += s.Code.Pieces()
	}
	k.settled(k.t, k.expected)
	return object{ext, data}
}

// hits reads a range so many times and returns how often the cache served it.
func (k *cached) hits(o object, off, n, times int) int {
	before := k.c.ServedFromCache()
	for range times {
		k.mustRead(k.t, "key", o.data, off, n, o.ext)
	}
	return int(k.c.ServedFromCache()-before) / n
}

func TestCacheServesWhatIsReadOften(t *testing.T) {
	k := newCached(t, 32*ashlar.MiB)
	for _, size := range []int{100, 100, 100_000, 1_000_001} {
		o := k.put(size)
		for _, r := range [][2]int{{0, size}, {0, size / 2}, {size / 3, size / 2}, {size - 1, 1}} {
			if n := k.hits(o, r[0], r[1], cacheAfter+2); n != 2 {
				t.Errorf("%v of %d: %d hits", r, size, n)
			}
		}
	}
}

func TestCacheTakesNothingRareOrLarge(t *testing.T) {
	k := newCached(t, ashlar.MiB)
	const large = ashlar.MiB/cacheUnitsMin + 1
	if n := k.hits(k.put(large), 0, large, 2*cacheAfter); n != 0 {
		t.Errorf("large: %d hits", n)
	}
	rare := k.put(100)
	for range 2 * cacheAfter {
		if k.hits(rare, 0, 100, 1) != 0 {
			t.Error("rare: a hit")
		}
		k.passed.Add(int64(cacheLife / 2))
	}
}

func TestScanDoesNotFlushTheCache(t *testing.T) {
	const step = 64 * ashlar.KiB
	k := newCached(t, ashlar.MiB)
	hot, long := k.put(step), k.put(4*ashlar.MiB)
	k.hits(hot, 0, step, cacheAfter)
	for _, c := range []struct{ times, used int }{{1, step}, {cacheAfter, ashlar.MiB}} {
		for off := 0; off < len(long.data); off += step {
			k.hits(long, off, step, c.times)
		}
		if n, used := k.hits(hot, 0, step, 1), k.c.cache.share.Used(); n != 1 || used != int64(c.used) {
			t.Errorf("%+v: %d hits, %d bytes in use", c, n, used)
		}
	}
}

func TestCacheHidesDamageOnlyUntil(t *testing.T) {
	for name, event := range map[string]func(*cached){
		"its time is over": func(k *cached) { k.passed.Add(1) },
		"the map changes":  func(k *cached) { k.edit(func(*topology.Map) {}) },
	} {
		t.Run(name, func(t *testing.T) {
			k := newCached(t, ashlar.MiB)
			o := k.put(100)
			k.hits(o, 0, 100, cacheAfter)
			for _, d := range k.disks {
				d.set(fault{corrupt: true})
			}
			k.passed.Add(int64(cacheLife - 1))
			k.hits(o, 0, 100, 1)
			event(k)
			for range cacheAfter + 1 { // what failed is not kept
				if _, err := k.read("key", 0, 100, o.ext); !ashlar.Is(err, ashlar.Unavailable) {
					t.Fatalf("got %v", err)
				}
			}
			k.mu.Lock()
			defer k.mu.Unlock()
			if len(k.missed) == 0 {
				t.Error("repair was not told")
			}
		})
	}
}

func TestReaderKeepsACopyThatLeftTheCache(t *testing.T) {
	const n = 200_000
	k := newCached(t, 4*ashlar.MiB)
	o := k.put(n)
	k.hits(o, 0, n, cacheAfter)
	r, err := k.c.ReadStripes(t.Context(), wire.ReadRequest{Key: "key", Extents: []ashlar.Extent{o.ext}, Length: n})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	k.passed.Add(int64(cacheLife))
	k.hits(k.put(n), 0, n, cacheAfter) // would get the same buffer
	var got bytes.Buffer
	if _, err := io.Copy(&got, r); err != nil || !bytes.Equal(got.Bytes(), o.data) || k.c.ServedFromCache() != n {
		t.Fatalf("wrong bytes, not from the cache, or %v", err)
	}
}

func TestCacheUnderManyReaders(t *testing.T) {
	k := newCached(t, 8*ashlar.MiB)
	objects := []object{k.put(4112), k.put(4112), k.put(300_000), k.put(300_000), k.put(4*ashlar.MiB + 70_000)}
	var wg sync.WaitGroup
	for reader := range 4 {
		wg.Go(func() {
			for i := range 40 {
				o := objects[(reader+i)%len(objects)]
				if err := k.compare("key", o.data, 0, len(o.data), o.ext); err != nil {
					t.Errorf("%d bytes: %v", len(o.data), err)
				}
				k.passed.Add(int64(cacheLife / 40))
			}
		})
	}
	wg.Wait()
	if k.c.ServedFromCache() == 0 {
		t.Error("no hits")
	}
}
