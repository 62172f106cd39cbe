package rollcall

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// fillRig has one placement group on disks 0, 1 and 2, whose stripes are three copies.
type fillRig struct {
	*rig
	t   *testing.T
	now time.Time
}

func newFillRig(t *testing.T) *fillRig {
	r := &fillRig{rig: newRig(t), t: t, now: time.Now()}
	r.edit(func(m *topology.Map) { m.Groups[0].Disks = m.Groups[0].Disks[:3] })
	return r
}

// store puts piece i of stripe n on disks[i], or nowhere for -1.
func (r *fillRig) store(n uint64, age time.Duration, disks ...int) ashlar.StripeID {
	id := ashlar.NewStripeID(ashlar.BucketID{1}, fmt.Sprint(n), 0, 0, ashlar.WriteID(n))
	for i, disk := range disks {
		if disk < 0 {
			continue
		}
		if err := r.stores[disk].PutPiece(r.t.Context(), &wire.Piece{
			PieceID: wire.PieceID{Stripe: id, Index: uint8(i)}, Disk: ashlar.DiskID{byte(disk + 1)}, Epoch: r.m.Load().Epoch,
			Code: ashlar.Code{K: 1, M: 2}, StripeBytes: 10, Written: r.now.Add(-age), Data: make([]byte, 10),
		}); err != nil {
			r.t.Fatal(err)
		}
	}
	return id
}

func (r *fillRig) move(position uint8, to topology.DiskNum) {
	r.edit(func(m *topology.Map) {
		g := &m.Groups[0]
		g.Fills = append(g.Fills, topology.Fill{Position: position, From: g.Disks[position], Since: m.Epoch})
		g.Disks[position], g.Moved = to, m.Epoch
	})
}

// compare lets hosts compare, and expects them to find these pieces missing.
func (r *fillRig) compare(hosts []int, missing ...wire.PieceID) {
	r.t.Helper()
	for _, i := range hosts {
		r.rolls[i].compareFills(r.t.Context(), r.m.Load(), r.now)
		r.drain(i)
	}
	want := map[wire.PieceID]int{}
	for _, id := range missing {
		want[id]++
	}
	if got := r.take(); !maps.Equal(got, want) {
		r.t.Fatalf("found missing %v, want %v", got, want)
	}
}

// drain lets a host queue its backlog.
func (r *fillRig) drain(host int) {
	for fed := true; fed; {
		fed, _ = r.rolls[host].feed(r.t.Context())
	}
}

func (r *fillRig) compared(host int) int {
	all, _ := r.rolls[host].Compared(func(ashlar.GroupID, int) bool { return false })
	return len(all)
}

var everyHost = []int{0, 1, 2, 3, 4, 5}

func TestPiecesOfADeadTargetAreFound(t *testing.T) {
	r := newFillRig(t)
	r.store(1, time.Hour, 0, 1, 2)
	r.store(2, time.Second, 0, 1, 2)
	lost := r.store(3, time.Hour, 0, 1, -1)
	r.move(2, 3)
	r.compare(everyHost, wire.PieceID{Stripe: lost, Index: 2})
	for host := range 4 {
		if r.compared(host) != 1 {
			t.Errorf("host %d does not report the comparison", host)
		}
	}
	if got, _ := r.rolls[0].Compared(func(ashlar.GroupID, int) bool { return true }); len(got) != 0 {
		t.Errorf("reported while repair has pieces to make: %v", got)
	}
}

func TestComparisonWaitsForPiecesInFlight(t *testing.T) {
	r := newFillRig(t)
	id := r.store(1, time.Second, 0, 1, -1)
	r.move(2, 3)
	r.compare(everyHost)
	if r.compared(0) != 0 {
		t.Error("reported although a piece is nowhere")
	}
	r.now = r.now.Add(time.Hour)
	r.compare(everyHost, wire.PieceID{Stripe: id, Index: 2})
}

func TestComparisonIsRepeatedWhenADiskFails(t *testing.T) {
	r := newFillRig(t)
	id := r.store(1, time.Hour, 0, 1, -1)
	r.move(2, 3)
	r.compare([]int{1}) // leaves the stripe to host 0
	r.edit(func(m *topology.Map) { m.Disks[0].State = topology.DiskFailed })
	if r.compared(1) != 0 {
		t.Error("a comparison that relied on a failed disk is still reported")
	}
	r.compare([]int{1}, wire.PieceID{Stripe: id, Index: 2})
}

func TestStripesOnPreviousDisksAreCompared(t *testing.T) {
	r := newFillRig(t)
	id := r.store(1, time.Hour, 0, -1, -1)
	r.move(0, 4)
	r.move(2, 3)
	r.compare(everyHost, wire.PieceID{Stripe: id, Index: 2})
}
