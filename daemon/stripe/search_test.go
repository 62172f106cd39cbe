package stripe

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/placement/topology"
)

// carry moves all pieces of one disk to another, of which the map knows nothing.
func (k *cluster) carry(from, to int) {
	a, b := k.disks[from], k.disks[to]
	a.mu.Lock()
	defer a.mu.Unlock()
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, data := range a.pieces {
		b.pieces[id] = data
	}
	clear(a.pieces)
}

// TestPiecesAreFoundOnAnyDisk reads with a map that is older than the moves of half of
// the pieces.
func TestPiecesAreFoundOnAnyDisk(t *testing.T) {
	k := newCluster(t, 20)
	data, small := randomBytes(9_000_000, 1), randomBytes(1000, 2)
	ext, extSmall := k.write(t, "k", data), k.write(t, "small", small)
	k.settled(t, 3*12+3)
	for i := range 6 {
		k.carry(i, 12+i)
	}
	k.edit(func(m *topology.Map) { m.Disks[18].State = topology.DiskFailed })
	k.disks[19].set(fault{dead: true})
	k.mustRead(t, "k", data, 0, len(data), ext)
	k.mustRead(t, "small", small, 0, len(small), extSmall)
	if len(k.missed) != 0 {
		t.Errorf("%d pieces are reported that were found", len(k.missed))
	}
	if n := k.disks[18].looks.Load(); n != 0 {
		t.Error("a disk that is not up was asked")
	}
	before := k.disks[15].looks.Load()
	k.mustRead(t, "k", data, 0, len(data), ext)
	if n := k.disks[15].looks.Load(); n != before {
		t.Error("what was found was searched for again")
	}
}

// TestBrokenObjectIsSearchedForOnce however often and by how many it is read.
func TestBrokenObjectIsSearchedForOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t, 14)
		ext := k.write(t, "k", randomBytes(1_000_000, 1))
		k.settled(t, 12)
		for _, d := range k.disks[:5] {
			d.mu.Lock()
			clear(d.pieces)
			d.mu.Unlock()
		}
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				for range 10 {
					if _, err := k.read("k", 0, 1_000_000, ext); !ashlar.Is(err, ashlar.Unavailable) {
						t.Errorf("got %v", err)
					}
				}
			})
		}
		all.Wait()
		if n := k.disks[13].looks.Load(); n > 2 { // two if it took longer than a result stands
			t.Errorf("80 reads asked %d times", n)
		}
	})
}

// TestSearchEndsWithItsCaller: disks that hang hold nobody up for long.
func TestSearchEndsWithItsCaller(t *testing.T) {
	k := newCluster(t, 14)
	k.disks[13].set(fault{hang: true})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if k.c.find.Search(ctx, ashlar.StripeID{1}, 12) {
		t.Error("found a stripe that was never written")
	}
	k.close()
	if k.c.find.Search(t.Context(), ashlar.StripeID{2}, 12) {
		t.Error("a closed finder finds")
	}
}
