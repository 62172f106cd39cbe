package repair

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"ashlar/daemon/internal/memdisks"
	"ashlar/placement/topology"
)

// Piece 5 is on disk 6, and position 0 moves to that disk or to its machine.
func TestAHandedOffPieceIsCopiedWhenAPositionMovesBesideIt(t *testing.T) {
	for name, c := range map[string]struct {
		to      int
		full    []int
		holders []int
	}{
		"to its disk":       {6, []int{0, 5, 7}, []int{6, 8}},
		"to its machine":    {7, []int{0, 5}, []int{6, 8}},
		"no disk has space": {6, []int{0, 5, 7, 8}, []int{6}},
	} {
		playOn(t, name, 9, func(t *testing.T, s *scene) {
			s.cfg.Refers = rows(true, nil)
			s.Store(s.x, 0, 1, 2, 3, 4, 6)
			s.Edit(func(m *topology.Map) {
				for _, n := range c.full {
					m.Disks[n].NearlyFull = true
				}
			})
			s.open()
			miss := s.owned(5)
			miss.HandedOff = miss.HandedOff.With(5, s.Disks[6].ID)
			s.q.Take(miss)
			sleep(time.Minute)
			s.Store(s.x, c.to)
			s.Edit(func(m *topology.Map) {
				m.Groups[0].Disks[0] = topology.DiskNum(c.to)
				m.Hosts[c.to].Kernel, m.Hosts[6].Kernel = "one", "one"
			})
			writes := len(s.Calls(memdisks.Append))
			sleep(time.Hour)
			writes = len(s.Calls(memdisks.Append)) - writes
			if got := s.Holders(s.x.Key(5)); !slices.Equal(got, c.holders) || writes != len(got)-1 {
				t.Fatalf("after %d writes, the piece is on %v", writes, got)
			}
			if got := s.Disks[slices.Max(c.holders)].Record(s.x.Key(5)); !bytes.Equal(got.Data, s.x.Pieces()[5]) || got.Owner != s.x.Owner {
				t.Errorf("the copy has %d bytes of %v, or wrong ones", len(got.Data), got.Owner)
			}
			s.wantSurvives("in the end", len(c.holders))
		})
	}
}

// Pieces 4 and 5 are on disks 6 and 7, and positions 0 and 1 move to those.
func TestTwoUnsuitableHandoffDisksDoNotBlockEachOther(t *testing.T) {
	playOn(t, "ten disks", 10, func(t *testing.T, s *scene) {
		s.cfg.Refers = rows(true, nil)
		s.Store(s.x, 0, 1, 2, 3, 6, 7)
		s.Edit(func(m *topology.Map) {
			for _, n := range []int{0, 1, 4, 5} {
				m.Disks[n].NearlyFull = true
			}
		})
		s.open()
		for _, i := range []int{4, 5} {
			miss := s.owned(i)
			miss.HandedOff = miss.HandedOff.With(4, s.Disks[6].ID).With(5, s.Disks[7].ID)
			s.q.Take(miss)
		}
		sleep(time.Minute)
		s.Store(s.x, 6, 7)
		s.Edit(func(m *topology.Map) { m.Groups[0].Disks[0], m.Groups[0].Disks[1] = 6, 7 })
		writes := len(s.Calls(memdisks.Append))
		sleep(time.Hour)
		writes = len(s.Calls(memdisks.Append)) - writes
		got := slices.Sorted(slices.Values(slices.Concat(s.Holders(s.x.Key(4)), s.Holders(s.x.Key(5)))))
		if !slices.Equal(got, []int{6, 7, 8, 9}) || writes != 2 {
			t.Fatalf("after %d writes, the pieces are on %v", writes, got)
		}
		s.wantSurvives("in the end", 2)
	})
}
