package mover

import (
	"context"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/stripe"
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
