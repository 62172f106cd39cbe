package stripe

import (
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// move gives a position to another disk, which has nothing yet.
func (k *cluster) move(position int, to topology.DiskNum) {
	k.edit(func(m *topology.Map) {
		g := &m.Groups[0]
		g.Fills = append(g.Fills, topology.Fill{Position: uint8(position), From: g.Disks[position], Since: m.Epoch})
		g.Disks[position], g.Moved = to, m.Epoch
	})
}

// holds counts the pieces on one disk.
func (k *cluster) holds(disk int) int {
	d := k.disks[disk]
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.pieces)
}

// TestReadsWhilePositionsMove gives five of twelve positions to empty disks, more than the code
// could lose, and one of the new disks and one of the others fails besides.
func TestReadsWhilePositionsMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // in real time, a hedge can overtake the disk that lacks the piece
		k := newCluster(t, 17)
		data, small := randomBytes(9_000_000, 1), randomBytes(1000, 2)
		ext, extSmall := k.write(t, "k", data), k.write(t, "small", small)
		k.settled(t, 3*12+3)
		for i := range 5 {
			k.move(i, topology.DiskNum(12+i))
		}
		k.mustRead(t, "k", data, 0, len(data), ext)
		k.mustRead(t, "small", small, 0, len(small), extSmall)
		k.edit(func(m *topology.Map) { m.Disks[13].State = topology.DiskFailed })
		k.disks[14].set(fault{dead: true})
		k.disks[8].set(fault{dead: true})
		k.mustRead(t, "k", data, 0, len(data), ext)
		k.mustRead(t, "small", small, 0, len(small), extSmall)
		k.edit(func(m *topology.Map) { m.Disks[0].State = topology.DiskFailed }) // has what disk 12 lacks
		k.mustRead(t, "k", data, 0, len(data), ext)
		k.close()
		if len(k.missed) != 0 {
			t.Errorf("%d pieces are reported that only have to be brought", len(k.missed))
		}

		k.edit(func(m *topology.Map) { m.Disks[0].State = topology.DiskUp })
		k.disks[0].mu.Lock()
		clear(k.disks[0].pieces)
		k.disks[0].mu.Unlock()
		k.mustRead(t, "k", data, 0, len(data), ext)
		if len(k.missed) != 3 {
			t.Errorf("%d of 3 pieces are reported that neither disk has", len(k.missed))
		}
	})
}

// TestSlowDiskBeforeIsReadAround: what the new disk lacks is on one that is late.
func TestSlowDiskBeforeIsReadAround(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t, 13)
		data := randomBytes(4_000_000, 1)
		ext := k.write(t, "k", data)
		k.settled(t, 12)
		k.move(3, 12)
		k.disks[3].set(fault{delay: 20 * time.Second})
		begin := time.Now()
		for range 6 {
			k.mustRead(t, "k", data, 0, len(data), ext)
		}
		if took := time.Since(begin); took > 10*time.Second { // half of one delay
			t.Fatalf("six reads took %v", took)
		}
		if !k.c.slow.avoid(ashlar.DiskID{4}) || k.c.slow.avoid(ashlar.DiskID{13}) {
			t.Error("the new disk was taken for the slow one")
		}
	})
}
