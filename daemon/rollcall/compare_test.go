package rollcall

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/placement/topology"
	"ashlar/segment"
)

func TestAHostComparesOnlyTheStripesForWhichItIsResponsible(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.Edit(func(m *topology.Map) {
			m.Groups[1].Disks, m.Groups[2].Disks = []topology.DiskNum{1, 0, 2}, []topology.DiskNum{4, 1, 0}
			m.Disks[4].State = topology.DiskFailed
		})
		first := s.store(0, 1, time.Hour, 0, 1)
		s.store(0, 2, time.Hour, -1, 0)   // displaced
		s.store(0, 3, DefaultSettle-1, 0) // in flight
		settled := s.store(0, 4, DefaultSettle, 0, 1, 2)
		s.store(1, 1, time.Hour, 1, 0) // disk 1 is responsible
		second := s.store(1, 2, time.Hour, -1, 0, 2)
		s.store(2, 1, time.Hour, 4, 1, 0)                                                         // disk 1 again, behind one that is offline
		s.Disks[0].Put(segment.Record{Key: segment.Key{Piece: 2}, Code: ashlar.Code{K: 1, M: 1}}) // no piece of its code
		var ours []ashlar.StripeID
		s.r.cfg.Ours = func(_ context.Context, all []Held) {
			for _, h := range all {
				ours = append(ours, h.Stripe)
			}
		}
		s.r.compareAll(t.Context())
		if want := []ashlar.StripeID{first.ID, settled.ID, second.ID}; !slices.Equal(ours, want) {
			t.Errorf("responsible for %v, want %v", ours, want)
		}
		s.want("afterwards", [3]byte{0, 1, 2}, [3]byte{1, 2, 0})
		// Two queries for each of its three stripes, one for each of the two others, and two confirmations.
		if got, want := s.r.Stats(), (Stats{Asked: 10, Missing: 2, LastFull: time.Now()}); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	})
}

// Hosts that start together are silent or offline for a moment. Two of them must not both count an orphan.
func TestAStripeIsOursOnlyIfNoEarlierPositionCanHaveItsPiece(t *testing.T) {
	states := []string{"has", "lacks", "silent", "failed", "down", "replaced", "lost"}
	for local := range 3 {
		for _, state1 := range states {
			for _, state2 := range states {
				play(t, fmt.Sprint(local, ",", state1, ",", state2), func(t *testing.T, s *scene) {
					checkClaim(t, s, local, map[topology.DiskNum]string{1: state1, 2: state2})
				})
			}
		}
	}
}

// checkClaim compares one stripe that has the local disk at a position, and disks 1 and 2 in some states.
func checkClaim(t *testing.T, s *scene, local int, states map[topology.DiskNum]string) {
	group := slices.Insert([]topology.DiskNum{1, 2}, local, 0)
	holders, silent, want := []int{-1, -1, -1}, map[ashlar.DiskID]bool{}, 1
	s.Edit(func(m *topology.Map) {
		m.Groups[0].Disks = group
		for i, disk := range group {
			if states[disk] != "lacks" {
				holders[i] = int(disk)
			}
			switch d, h := &m.Disks[disk], m.Host(m.Disks[disk].Host); states[disk] {
			case "failed":
				d.State = topology.DiskFailed
			case "down":
				h.State = topology.HostDown
			case "replaced":
				d.State, d.Host = topology.DiskOut, 0
			case "lost":
				h.State, h.Lost = topology.HostOut, true
			}
			silent[m.Disks[disk].ID] = states[disk] == "silent"
			if i < local && slices.Contains([]string{"has", "silent", "failed", "down"}, states[disk]) {
				want = 0
			}
		}
	})
	s.store(0, 1, time.Hour, holders...)
	s.Intercept(func(_ context.Context, call memdisks.Call) error {
		if silent[s.Disks[call.Disk].ID] {
			return memdisks.ErrInjected
		}
		return nil
	})
	claimed := 0
	s.r.cfg.Ours = func(_ context.Context, all []Held) { claimed += len(all) }
	s.r.compareAll(t.Context())
	if claimed != want {
		t.Errorf("the stripe is claimed %d times, want %d", claimed, want)
	}
}

func TestAPieceThatArrivesBetweenTheTwoQueriesIsNotReported(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		x := s.store(0, 1, time.Hour, 0)
		time.AfterFunc(confirmAfter-1, func() { s.Store(x, -1, 1) })
		s.compareAll()
		s.want("afterwards", [3]byte{0, 1, 2})
	})
}

func TestAPieceIsReportedAlsoIfItsRecordCannotBeRead(t *testing.T) {
	for takes, silent := range map[time.Duration]bool{0: false, callMax / 2: false, callMax/2 + 1: true} {
		play(t, takes.String(), func(t *testing.T, s *scene) {
			x := s.store(0, 1, time.Hour, 0, 1)
			s.store(0, 2, time.Hour, 0, 1)
			s.Intercept(func(_ context.Context, call memdisks.Call) error {
				if call.Op != memdisks.Describe {
					return nil
				}
				time.Sleep(takes)
				return memdisks.ErrInjected
			})
			c := s.compareAll()
			if len(s.reported) != 2 || !s.reported[0].Written.Equal(x.Written) || c.silent[s.Disks[0].ID] != silent {
				t.Errorf("reported %+v; silent disks: %v", s.reported, c.silent)
			}
			if n := len(s.Calls(memdisks.Describe)); (n == 1) != (takes > describeFor) {
				t.Errorf("%d records were asked for", n)
			}
		})
	}
}

func TestADiskOfAHostThatHasFailedMeanwhileCountsAsSilent(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.store(0, 1, time.Hour, 0, 1)
		time.AfterFunc(time.Second, func() { s.Edit(func(m *topology.Map) { m.Hosts[2].State = topology.HostDown }) })
		if c := s.compareAll(); !c.silent[s.Disks[2].ID] || len(c.silent) != 1 {
			t.Errorf("silent disks: %v", c.silent)
		}
		s.want("afterwards")
	})
}

func TestACheckAfterAnEventCoversItsDisksSinceShortlyBefore(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.store(0, 1, time.Hour+lookBack+1, 0)
		s.store(0, 2, time.Hour+lookBack, 0)
		checks := map[ashlar.DiskID]pending{s.Disks[2].ID: {From: time.Now().Add(-time.Hour)}}
		s.r.newComparison(scope{m: s.Map(), settled: time.Now(), disks: checks}).compareIndexes(t.Context(), time.Time{}, func(int) {})
		s.want("afterwards", [3]byte{0, 2, 2})
	})
}
