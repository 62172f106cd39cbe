package repair

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/locate"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// fill makes some disks reject pieces.
func (s *scene) fill(disks ...int) {
	s.Intercept(func(_ context.Context, call memdisks.Call) error {
		if call.Op == memdisks.Append && slices.Contains(disks, call.Disk) {
			return ashlar.E("test", "", ashlar.Full, nil)
		}
		return nil
	})
}

func TestAPieceForAFullDiskGoesToAHandoffDiskOnce(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.cfg.Refers = rows(true, nil)
		s.Store(s.x, 0, 1, 2, 3, 4)
		s.fill(5)
		s.try(5)
		if got := s.Disks[6].Record(s.x.Key(5)); !bytes.Equal(got.Data, s.x.Pieces()[5]) || got.Owner != s.x.Owner {
			t.Fatalf("the handoff disk has %d bytes of %v, or wrong ones", len(got.Data), got.Owner)
		}
		sleep(10 * time.Minute)
		if got := s.q.Stats(); got.Queued != 1 || got.Failed != 0 || got.Repaired != 0 || got.Bytes > 3*pieceBytes {
			t.Errorf("while the disk is full: %+v", got)
		}
		s.fill()
		s.Store(s.x, -1, -1, -1, -1, -1, 5)
		sleep(pauseMax * 2)
		if got := s.q.Stats(); got.Queued != 0 {
			t.Errorf("after the move: %+v", got)
		}
	})
}

func TestAPieceUsesTheReserveOfItsDiskOnlyWithoutAHandoffDisk(t *testing.T) {
	for name, c := range map[string]struct {
		full           []int
		holder, queued int
	}{
		"no disk has space": {[]int{5, 6}, 5, 0},
		"a spare has space": {[]int{5}, 6, 1},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.cfg.Refers, s.x.Written = rows(true, nil), time.Now()
			s.Store(s.x, 0, 1, 2, 3, 4)
			s.Intercept(func(ctx context.Context, call memdisks.Call) error {
				if call.Op == memdisks.Append && slices.Contains(c.full, call.Disk) && ashlar.IOClassOf(ctx) != ashlar.IOUrgentRepair {
					return ashlar.E("test", "", ashlar.Full, nil)
				}
				return nil
			})
			s.try(5)
			if got := s.Holders(s.x.Key(5)); !slices.Equal(got, []int{c.holder}) || int(s.q.Stats().Queued) != c.queued {
				t.Errorf("the piece is on %v: %+v", got, s.q.Stats())
			}
		})
	}
}

func TestAHandoffDiskGetsOnlyOnePieceOfAStripe(t *testing.T) {
	for name, stored := range map[string][]int{"in one attempt": {0, 1, 2, 3}, "after a write": {0, 1, 2, 3, -1, 6}} {
		play(t, name, func(t *testing.T, s *scene) {
			s.cfg.Refers = rows(true, nil)
			s.Store(s.x, stored...)
			s.fill(4, 5)
			s.try(4, 5)
			sleep(10 * time.Minute)
			if got := slices.Concat(s.Holders(s.x.Key(4)), s.Holders(s.x.Key(5))); !slices.Equal(got, []int{6}) || s.q.Stats().Queued != 2 {
				t.Errorf("the two pieces are on %v: %+v", got, s.q.Stats())
			}
		})
	}
}

func TestAHandedOffPieceDoesNotOutliveItsStripe(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.Store(s.x, 0, 1, 2, 3, 4)
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Append && call.Disk == 5 {
				for n := range 5 {
					s.Disks[n].Lose(s.x.Key(n))
				}
				return ashlar.E("test", "", ashlar.Full, nil)
			}
			return nil
		})
		s.try(5)
		if got := s.Holders(s.x.Key(5)); len(got) > 0 || len(s.Calls(memdisks.Append)) != 2 {
			t.Errorf("it is on %v after %v", got, s.Calls(memdisks.Append))
		}
	})
}

func TestAPieceWithoutSpaceDoesNotHoldUpTheOthers(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.cfg.Refers = rows(true, nil)
		s.Store(s.x, 0, 1, 2, 3)
		s.fill(4, 6)
		s.try(4, 5)
		s.wantPiece(5)
		s.want("after one attempt", Stats{Queued: 1, Failed: 1, Repaired: 1, Bytes: pieceBytes})
	})
}

func TestAHandedOffPieceRestsUntilSomethingChanges(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*scene)
		within time.Duration
		piece  int
	}{
		"another piece is missing": {func(s *scene) {
			s.Disks[0].Lose(s.x.Key(0))
			s.q.Add(s.missed(0))
		}, 2 * pauseMax, 0},
		"its handoff disk fails": {func(s *scene) { s.SetState(topology.DiskFailed, 6) }, 2 * pauseMax, 5},
		"it is lost unnoticed":   {func(s *scene) { s.Disks[6].Lose(s.x.Key(5)) }, parkingBackoff.Max + pauseMax, 5},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.cfg.Refers = rows(true, nil)
			s.Store(s.x, 0, 1, 2, 3, 4)
			s.Edit(func(m *topology.Map) { m.Disks[5].NearlyFull = true })
			s.fill(5)
			s.try(5)
			sleep(10 * time.Second) // until then, the search from before the handoff is reused
			writes := len(s.Calls(memdisks.Append))
			sleep(time.Hour)
			reads := len(s.Calls(memdisks.Read))
			sleep(time.Hour)
			writes, reads = len(s.Calls(memdisks.Append))-writes, len(s.Calls(memdisks.Read))-reads
			if writes > 0 || reads > 15 {
				t.Errorf("%d further writes, and %d reads in the second hour", writes, reads)
			}
			s.fill()
			c.change(s)
			sleep(c.within)
			s.wantPiece(c.piece)
		})
	}
}

func TestAnAcknowledgedPieceGoesToAnUnsuitableDiskRatherThanNowhere(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.cfg.Refers = rows(true, nil)
		s.Edit(func(m *topology.Map) {
			for i, zone := range "aabbcca" {
				m.Hosts[i].Zone = string(zone)
			}
		})
		s.Store(s.x, 0, 1, 2, 3, 4)
		s.fill(5)
		s.try(5)
		if got := s.q.Stats().Survives; !slices.Equal(s.Holders(s.x.Key(5)), []int{6}) || got.Disks != 2 || got.Zones != 0 {
			t.Errorf("the piece is on %v, and the stripe survives %+v", s.Holders(s.x.Key(5)), got)
		}
	})
}

// withHandedOffStripe runs a test on a stripe whose pieces 3 to 5 are on disks 6 to 8. Report is that of its writer.
func withHandedOffStripe(t *testing.T, name string, test func(t *testing.T, s *scene, report func(ashlar.StripeID))) {
	playOn(t, name, 10, func(t *testing.T, s *scene) {
		s.cfg.Refers = rows(true, nil)
		s.Store(s.x, 0, 1, 2, 6, 7, 8)
		s.fill(3, 4, 5)
		var handedOff locate.HandedOff
		for _, i := range []int{4, 5, 3} {
			s.Edit(func(m *topology.Map) { m.Disks[i].NearlyFull = true })
			handedOff = handedOff.With(i, s.Disks[i+3].ID)
		}
		s.open()
		test(t, s, func(id ashlar.StripeID) {
			for i := 3; i < 6; i++ {
				miss := s.owned(i)
				miss.Stripe, miss.HandedOff = id, handedOff
				if !s.q.Take(miss) {
					t.Fatalf("the queue is full: %+v", s.q.Stats())
				}
			}
		})
	})
}

func (s *scene) wantSurvives(when string, disks int) {
	s.t.Helper()
	if got := s.q.Stats().Survives; got == nil || got.Disks != disks {
		s.t.Errorf("%s: it survives %+v, want %d disks", when, got, disks)
	}
}

func TestAPieceOnAHandoffDiskCountsWhileItIsThere(t *testing.T) {
	withHandedOffStripe(t, "reported by the writer", func(t *testing.T, s *scene, report func(ashlar.StripeID)) {
		report(s.x.ID)
		s.wantSurvives("at once", 2)
		sleep(time.Hour)
		s.wantSurvives("after an hour", 2)
		s.fill(3, 4, 5, 6, 7, 8, 9)
		s.SetState(topology.DiskFailed, 6)
		s.wantSurvives("without a handoff disk", 1)
		s.Disks[7].Damage(s.x.Key(4), memdisks.Read)
		s.q.Add(s.missed(4))
		sleep(2 * pauseMax)
		s.q.Stats()
		sleep(lookupMax)
		s.wantSurvives("with damage on another", 0)
	})
	withHandedOffStripe(t, "reported as missing", func(t *testing.T, s *scene, _ func(ashlar.StripeID)) {
		s.Intercept(func(ctx context.Context, call memdisks.Call) error { // no attempt gets far
			if call.Op == memdisks.Read {
				return ashlar.Sleep(ctx, time.Hour)
			}
			return nil
		})
		for _, miss := range []stripe.Missed{s.owned(3), s.owned(4), s.owned(5)} {
			s.q.Add(miss)
		}
		s.wantSurvives("before the search", 1)
		sleep(time.Second)
		s.wantSurvives("after the search", 2)
	})
}

func TestRepairDoesNotWaitForAPieceThatTheMoverSkips(t *testing.T) {
	for name, c := range map[string]struct {
		skips   bool
		mayFree func(context.Context, ashlar.BucketID, string) error
		queued  bool
	}{
		"orphan":      {skips: true},
		"in use":      {queued: true},
		"kept orphan": {skips: true, mayFree: keepAll, queued: true},
	} {
		playOn(t, name, 10, func(t *testing.T, s *scene) {
			s.cfg.Refers, s.cfg.MayFree = rows(!c.skips, nil), c.mayFree
			s.cfg.MoverSkips = func(_ context.Context, id ashlar.StripeID, owner ashlar.Owner, written time.Time) bool {
				return c.skips && id == s.x.ID && owner == s.x.Owner && written.Equal(s.x.Written)
			}
			s.Store(s.x, 0, 1, 2, 3, 4, 6)
			s.open()
			miss := s.missed(5)
			miss.HandedOff = miss.HandedOff.With(5, s.Disks[6].ID)
			s.q.Take(miss)
			sleep(time.Hour)
			if got := s.q.Stats(); (got.Queued > 0) != c.queued || s.q.Waits(0, 5) != c.queued {
				t.Errorf("queued should be %t: %+v", c.queued, got)
			}
			if got := s.Holders(s.x.Key(5)); !slices.Equal(got, []int{6}) {
				t.Errorf("the piece is on %v", got)
			}
		})
	}
}

func TestHandedOffPiecesDoNotFillTheQueue(t *testing.T) {
	withHandedOffStripe(t, "", func(t *testing.T, s *scene, report func(ashlar.StripeID)) {
		ids := make([]ashlar.StripeID, handedOffMax)
		for n := range ids {
			binary.BigEndian.PutUint32(ids[n][4:], uint32(n))
			report(ids[n])
		}
		if got := s.q.Stats(); got.Queued > handedOffMax || got.Dropped > 0 {
			t.Errorf("%d pieces are queued, and %d dropped", got.Queued, got.Dropped)
		}
		for _, id := range ids {
			for i := range uint8(6) {
				s.q.forget(wire.PieceID{Stripe: id, Index: i})
			}
		}
		s.wantSurvives("without a sample", 2)
		if got := s.q.Stats(); got.Queued > 0 || got.CheckEpoch != 0 {
			t.Errorf("while nothing has changed: %+v", got)
		}
		s.SetState(topology.DiskFailed, 6)
		s.wantSurvives("without a handoff disk", 1)
		if got := s.q.Stats().CheckEpoch; got != s.Map().Epoch+1 {
			t.Errorf("the data check is to begin with epoch %d", got)
		}
		sleep(2 * sampleKept)
		if got := s.q.Stats().Survives; got != nil {
			t.Errorf("the set still counts: %+v", got)
		}
	})
}
