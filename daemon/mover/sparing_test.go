package mover

import (
	"context"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// sparedLog serves only reads with full effort, and counts them.
type sparedLog struct {
	Log
	err   error
	reads *int
}

func (l sparedLog) ReadAt(ctx context.Context, key segment.Key, dst []byte, off int64) error {
	if diskstate.EffortOf(ctx) != diskstate.FullEffort {
		return l.err
	}
	*l.reads++
	return l.Log.ReadAt(ctx, key, dst, off)
}

func TestASparedPieceIsReadOnlyIfRepairLeavesIt(t *testing.T) {
	for name, c := range map[string]struct {
		err     error
		rebuilt bool
	}{
		"declined and rebuilt": {ashlar.E("", "", ashlar.Busy, diskstate.ErrDeclined), true},
		"declined and left":    {ashlar.E("", "", ashlar.Busy, diskstate.ErrDeclined), false},
		"skipped and rebuilt":  {ashlar.E("", "", ashlar.Corrupt, diskstate.ErrBadBlock), true},
		"skipped and left":     {ashlar.E("", "", ashlar.Corrupt, diskstate.ErrBadBlock), false},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			x, reads, queued := stripeOf(0, 1), 0, 0
			s.Map().Level = topology.Level7
			s.v.Add(s.Disks[0].ID, sparedLog{s.Disks[0], c.err, &reads})
			s.v.cfg.Missing = func(stripe.Missed) bool { queued++; return true }
			s.v.cfg.Waits = func(ashlar.GroupID, int) bool { return false } // repair ends before the mover asks
			s.Store(x, 0, 1, 2)
			s.Move(0, 0, 3)
			s.step()
			s.wantFilled("after the first visit", 0)
			wantReads := 1
			if c.rebuilt {
				s.Store(x, 3)
				wantReads = 0
			}
			sleep(time.Hour)
			s.step()
			s.wantFilled("after the second visit", 1)
			s.want("after the second visit", x, 0, 3)
			if reads != wantReads || queued != 1 {
				t.Errorf("the piece was read %d times, and queued %d times", reads, queued)
			}
		})
	}
}

// spare makes disk 0 decline the reads of a move. Repair keeps each piece pending until the test deletes it.
func (s *scene) spare() (pending map[wire.PieceID]bool, reads *int) {
	pending, reads = map[wire.PieceID]bool{}, new(int)
	var mu sync.Mutex
	s.Map().Level = topology.Level7
	s.v.Add(s.Disks[0].ID, sparedLog{s.Disks[0], ashlar.E("", "", ashlar.Busy, diskstate.ErrDeclined), reads})
	s.v.cfg.Waits = func(ashlar.GroupID, int) bool { return true }
	s.v.cfg.Missing = func(m stripe.Missed) bool {
		mu.Lock()
		defer mu.Unlock()
		pending[m.PieceID] = true
		return true
	}
	s.v.cfg.Pending = func(id wire.PieceID) bool {
		mu.Lock()
		defer mu.Unlock()
		return pending[id]
	}
	return pending, reads
}

func TestASparedPieceIsCopiedOnceRepairHasFailed(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		pending, _ := s.spare()
		x := stripeOf(0, 1)
		s.Store(x, 0)
		s.Move(0, 0, 3)
		for range 2 {
			s.step()
			sleep(time.Hour)
		}
		s.want("before repair has tried", x, 0)
		clear(pending)
		s.step()
		s.want("after repair has failed", x, 0, 3)
	})
}

func TestASparedDiskIsRebuiltInBatchesAndVerifiedOnce(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		const batch, batches = 3, 4
		pending, reads := s.spare()
		s.v.sparedMax = batch
		stripes := map[ashlar.StripeID]memdisks.Stripe{}
		for n := range byte(batch * batches) {
			x := stripeOf(0, n+1)
			stripes[x.ID] = x
			s.Store(x, 0, 1, 2)
		}
		s.Move(0, 0, 3)
		for range batches {
			for range 2 {
				s.step()
				sleep(time.Hour)
			}
			if kept := s.v.mu.todo[localGroup{s.Disks[0].ID, 0}].repairing; len(pending) != batch || len(kept) != batch {
				t.Fatalf("repair has %d pieces, and the mover remembers %d", len(pending), len(kept))
			}
			s.wantFilled("during the rebuild", 0)
			for id := range pending {
				x := stripes[id.Stripe]
				s.Store(x, 3)
			}
			clear(pending)
		}
		s.step()
		s.wantFilled("after the rebuild", 1)
		if verified := len(s.Calls(memdisks.Read)); verified != len(stripes) || *reads != 0 {
			t.Errorf("%d pieces were verified, and %d read from the old disk", verified, *reads)
		}
	})
}
