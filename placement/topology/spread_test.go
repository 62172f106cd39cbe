package topology

import (
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"ashlar"
)

// Sets overlap where a piece is moving between two failure domains.
func TestToleratedAgreesWithTryingEveryChoice(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 500 {
		sets, left := make([]PieceSet, 1+random.IntN(5)), random.IntN(7)
		for i := range sets {
			sets[i] = PieceSet(random.Uint32() & random.Uint32() & 0xff)
		}
		want := len(sets)
		for choice := range uint(1) << len(sets) {
			var lost PieceSet
			for i, s := range sets {
				if choice&(1<<i) != 0 {
					lost |= s
				}
			}
			if lost.len() > left {
				want = min(want, bits.OnesCount(choice)-1)
			}
		}
		if got := Tolerated(sets, left); got != want {
			t.Fatalf("%08b with %d pieces to lose: %d, want %d", sets, left, got, want)
		}
	}
}

func TestHandoffDisksSuitWhicheverPiecesReturn(t *testing.T) {
	const hosts, disksEach = 5, 4
	m := &Map{}
	for h := range ashlar.HostID(hosts) {
		m.Hosts = append(m.Hosts, Host{ID: h + 1})
		for range disksEach {
			m.Disks = append(m.Disks, Disk{Host: h + 1})
		}
	}
	random, suited := rand.New(rand.NewPCG(1, 0)), 0
	for range 500 {
		code := ashlar.Code{K: uint8(1 + random.IntN(3)), M: uint8(1 + random.IntN(3))}
		order := random.Perm(len(m.Disks))
		var usual, disks []DiskNum
		for i := range code.Pieces() {
			usual, disks = append(usual, DiskNum(order[i])), append(disks, DiskNum(order[i+code.Pieces()*random.IntN(2)]))
		}
		lostHosts := func(on []DiskNum) int {
			sets := make([]PieceSet, hosts)
			for i, n := range on {
				sets[n/disksEach] |= 1 << i
			}
			return Tolerated(sets, int(code.M))
		}
		want := true
		for returned := range 1 << len(disks) {
			on := slices.Clone(disks)
			for i := range on {
				if returned&(1<<i) != 0 {
					on[i] = usual[i]
				}
			}
			want = want && lostHosts(on) >= lostHosts(usual)
		}
		if got := m.SpreadsAsWell(code, disks, usual); got != want {
			t.Fatalf("%v on %v instead of %v: %t", code, disks, usual, got)
		} else if got {
			suited++
		}
	}
	if suited < 50 || suited > 450 {
		t.Errorf("%d of 500 cases suit: too few of one kind", suited)
	}
}
