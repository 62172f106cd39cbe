package stripe

import (
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

// TestDeleteReachesTheDiskBeforeFirst: and the position only if that worked.
func TestDeleteReachesTheDiskBeforeFirst(t *testing.T) {
	k := newCluster(t, 14)
	data := randomBytes(3_000_000, 1)
	ext := k.write(t, "k", data)
	k.settled(t, 12)
	k.move(2, 12)
	k.move(7, 13)
	k.disks[12].mu.Lock()
	for id, b := range k.disks[2].pieces { // one was brought
		k.disks[12].pieces[id] = b
	}
	k.disks[12].mu.Unlock()

	k.disks[2].set(fault{dead: true})
	drop := func() error {
		return k.c.DeleteStripes(t.Context(), ashlar.BucketID{}, "k", []ashlar.Extent{ext})
	}
	if err := drop(); !ashlar.Is(err, ashlar.Unavailable) {
		t.Fatalf("with a dead disk before: %v", err)
	}
	if k.holds(12) != 1 {
		t.Error("the position was reached although the previous disk failed")
	}
	k.edit(func(m *topology.Map) { m.Disks[2].State = topology.DiskFailed })
	if err := drop(); err != nil {
		t.Errorf("with a previous disk that is offline: %v", err)
	}
	if n := k.stored(); n != 1 || k.holds(2) != 1 {
		t.Errorf("%d pieces are left, %d on the disk that is offline", n, k.holds(2))
	}
}
