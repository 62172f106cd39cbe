package repair

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/bits"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
)

// storeShort stores an old, referenced stripe of some bytes.
func (s *scene) storeShort(stripeBytes uint32) {
	s.cfg.Refers = rows(true, nil)
	s.cfg.Owner = func(ashlar.StripeID) (ashlar.Owner, bool, bool) { return s.x.Owner, true, true }
	s.x.Bytes = stripeBytes
	s.age(uploadMax)
	s.Store(s.x, 0, 1, 2, 3, 4, 5)
}

func TestAShortStripeIsRepairedIfItsPaddingMakesKPieces(t *testing.T) {
	faults := map[string]func(s *scene, i int){
		"lost":    func(s *scene, i int) { s.Disks[i].Lose(s.x.Key(i)) },
		"damaged": func(s *scene, i int) { s.Disks[i].DamageCell(s.x.Key(i), 0) },
	}
	step := racetest.Scaled(integrationtest.Scaled[uint](t, 1, 3), 7)
	for stripeBytes, padding := range map[uint32]uint{1: 0b1110, 65: 0b1100, 561: 0b1000, 577: 0} {
		for name, fault := range faults {
			for affected := uint(1); affected < 1<<6; affected += step {
				play(t, fmt.Sprintf("%d bytes, %06b %s", stripeBytes, affected, name), func(t *testing.T, s *scene) {
					s.storeShort(stripeBytes)
					for i := range 6 {
						if affected>>i&1 == 1 {
							fault(s, i)
						}
					}
					s.try(bits.Len(cmp.Or(affected&padding, affected)) - 1) // repair has to find the others
					for range 60 {
						if got := s.q.Stats(); len(s.Readable(s.x, 0)) < 4 && got.Unreadable == 0 && len(s.Calls(memdisks.Append)) > 0 {
							t.Fatalf("only the pieces %v are readable, but the queue has %+v", s.Readable(s.x, 0), got)
						}
						sleep(time.Second)
					}
					lost, got := bits.OnesCount(affected&^padding) > 2, s.q.Stats()
					if lost != (got.Unreadable == 1) || lost != (got.Queued > 0) || len(s.Calls(memdisks.Delete)) > 0 {
						t.Fatalf("lost is %t, but the queue has %+v after the deletes %v", lost, got, s.Calls(memdisks.Delete))
					}
					if !lost && len(s.Readable(s.x, 0)) < 4 {
						t.Errorf("only the pieces %v are readable", s.Readable(s.x, 0))
					}
					for _, i := range s.Readable(s.x, 0) {
						if !bytes.Equal(s.Disks[i].Record(s.x.Key(i)).Data, s.x.Pieces()[i]) {
							t.Errorf("piece %d is wrong", i)
						}
					}
				})
			}
		}
	}
}

// loseAllButTheContent leaves the only piece of a stripe that has more than padding.
func (s *scene) loseAllButTheContent() {
	s.storeShort(1)
	for i := 1; i < 6; i++ {
		s.Disks[i].Lose(s.x.Key(i))
	}
}

func (s *scene) failReads(disks ...int) {
	s.Intercept(func(_ context.Context, call memdisks.Call) error {
		if call.Op == memdisks.Read && slices.Contains(disks, call.Disk) {
			return memdisks.ErrInjected
		}
		return nil
	})
}

func TestPaddingAsASource(t *testing.T) {
	play(t, "restores the whole stripe", func(t *testing.T, s *scene) {
		s.loseAllButTheContent()
		s.try(1, 2, 3, 4, 5)
		for i := range 6 {
			s.wantPiece(i)
		}
	})
	play(t, "does not bring back a deleted stripe", func(t *testing.T, s *scene) {
		s.loseAllButTheContent()
		s.cfg.Refers = rows(false, nil)
		s.try(1)
		s.want("after the attempt", dropped)
		if puts := s.Calls(memdisks.Append); len(puts) > 0 {
			t.Errorf("pieces were written: %v", puts)
		}
	})
	play(t, "leaves the stripe unreadable until a piece is stored", func(t *testing.T, s *scene) {
		s.loseAllButTheContent()
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Append {
				return memdisks.ErrInjected
			}
			return nil
		})
		s.try(1, 2, 3, 4, 5)
		if got := s.q.Stats(); got.Unreadable != 1 || len(s.Calls(memdisks.Append)) == 0 {
			t.Errorf("the queue has %+v after the writes %v", got, s.Calls(memdisks.Append))
		}
	})
	for stripeBytes, failing := range map[uint32][]int{561: {0, 4, 5}, 65: {1, 2, 5}} {
		play(t, fmt.Sprint("does not hide the failures of ", failing), func(t *testing.T, s *scene) {
			s.storeShort(stripeBytes)
			s.Disks[3].Lose(s.x.Key(3))
			s.failReads(failing...)
			s.try(3)
			s.want("after the attempt", unreadable)
		})
	}
	play(t, "restores the parity while the padding is offline", func(t *testing.T, s *scene) {
		s.loseAllButTheContent()
		s.SetState(topology.DiskFailed, 1, 2, 3)
		s.try(4, 5)
		s.wantPiece(4)
		s.wantPiece(5)
	})
	play(t, "suffices if all content is readable", func(t *testing.T, s *scene) {
		s.storeShort(65)
		s.Disks[3].Lose(s.x.Key(3))
		s.failReads(2, 4, 5)
		s.try(3)
		s.want("after the attempt", Stats{Repaired: 1, Bytes: 64})
	})
	play(t, "does not rely on an earlier lookup", func(t *testing.T, s *scene) {
		s.loseAllButTheContent()
		var failing atomic.Bool
		s.cfg.Refers = func(context.Context, ashlar.StripeID, ashlar.Owner) (string, bool, error) {
			if failing.Swap(true) {
				return "", false, memdisks.ErrInjected
			}
			return "b/k", true, nil
		}
		s.try(1)
		sleep(time.Minute)
		if got := s.q.Stats(); got.Unreadable != 1 || len(s.Calls(memdisks.Append)) > 0 {
			t.Errorf("the queue has %+v after the writes %v", got, s.Calls(memdisks.Append))
		}
	})
	play(t, "does not rely on a reported length", func(t *testing.T, s *scene) {
		s.storeShort(256)
		for i := 1; i < 6; i++ {
			s.Disks[i].Lose(s.x.Key(i))
		}
		s.Disks[0].Damage(s.x.Key(0), memdisks.Describe)
		s.x.Bytes = 1
		s.try(1, 2, 3, 4, 5)
		if got := s.q.Stats(); got.Unreadable != 1 || len(s.Calls(memdisks.Append)) > 0 {
			t.Errorf("the queue has %+v after the writes %v", got, s.Calls(memdisks.Append))
		}
	})
}
