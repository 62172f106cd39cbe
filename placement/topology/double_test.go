package topology

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"ashlar"
)

// TestDoubleMovesNothing: every piece stays on its disk, also for a reader with the previous map.
func TestDoubleMovesNothing(t *testing.T) {
	const seed = 3
	r := rand.New(rand.NewPCG(seed, 0))
	m := &Map{Epoch: 9, Hosts: []Host{{ID: 1}, {ID: 2}}}
	for i := range 12 {
		m.Disks = append(m.Disks, Disk{ID: ashlar.DiskID{byte(i)}, Host: ashlar.HostID(1 + i%2)})
	}
	m.Groups = []Group{{Disks: []DiskNum{3, 4, 5}, Moved: 2}}
	for range 5 {
		before := m.Clone()
		m.Double(m.Epoch + 1)
		m.Epoch++
		if len(m.Groups) != 2*len(before.Groups) {
			t.Fatalf("%d groups of %d", len(m.Groups), len(before.Groups))
		}
		for range 200 {
			var id ashlar.StripeID
			for i := range id {
				id[i] = byte(r.Uint32())
			}
			_, was := before.Group(id)
			_, is := m.Group(id)
			if !reflect.DeepEqual(was.Disks, is.Disks) || was.Moved != is.Moved || len(was.Fills) != len(is.Fills) {
				t.Fatalf("seed %d: stripe %v was in %+v and is in %+v", seed, id, was, is)
			}
			for i, f := range is.Fills {
				if f.From != was.Fills[i].From || f.Position != was.Fills[i].Position || f.Since != m.Epoch {
					t.Errorf("seed %d: %+v became %+v in epoch %d", seed, was.Fills[i], f, m.Epoch)
				}
			}
		}
		// The halves drift apart.
		for range 3 {
			g := &m.Groups[r.IntN(len(m.Groups))]
			p := r.IntN(3)
			g.Fills = append(g.Fills[:0:0], Fill{Position: uint8(p), From: g.Disks[p], Since: m.Epoch})
			g.Disks[p], g.Moved = DiskNum(r.IntN(12)), m.Epoch
		}
	}
}
