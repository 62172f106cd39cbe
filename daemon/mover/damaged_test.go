package mover

import (
	"context"
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/stripe"
	"ashlar/segment"
)

// damagedLog cannot read the data of one stripe, and perhaps not its header.
type damagedLog struct {
	Log
	stripe ashlar.StripeID
	header bool
}

var errDamaged = ashlar.E("segment: read", "", ashlar.Corrupt, nil)

func (l damagedLog) Describe(ctx context.Context, key segment.Key) (segment.Record, error) {
	if l.header && key.Stripe == l.stripe {
		return segment.Record{}, errDamaged
	}
	return l.Log.Describe(ctx, key)
}

func (l damagedLog) ReadAt(ctx context.Context, key segment.Key, dst []byte, off int64) error {
	if key.Stripe == l.stripe {
		return errDamaged
	}
	return l.Log.ReadAt(ctx, key, dst, off)
}

// Repair drops the piece of a deleted stripe without rebuilding it. The move waits for that, and no longer.
func TestMoveEndsWhenRepairDropsADamagedPiece(t *testing.T) {
	for n := range 4 {
		header, retargeted := n&1 != 0, n&2 != 0
		t.Run(fmt.Sprintf("header=%t,retargeted=%t", header, retargeted), func(t *testing.T) {
			r := newRig(t)
			v, id := r.movers[0], r.stripes(time.Now())
			v.Add(r.m.Disks[0].ID, damagedLog{r.logs[0], id, header})
			accepts, queued := false, false
			v.cfg.Missing = func(stripe.Missed) bool { queued = accepts; return accepts }
			v.cfg.Waits = func(ashlar.GroupID, int) bool { return queued }
			requireFills := func(when string, want int) {
				t.Helper()
				r.work()
				r.work()
				if got := len(r.m.Groups[0].Fills); got != want {
					t.Fatalf("%s: %d positions are being filled; the mover says %+v", when, got, v.Moves())
				}
			}
			r.move(0, 0, 4)
			requireFills("the queue is full", 1)
			accepts = true
			requireFills("the piece is queued", 1)
			queued = false
			if retargeted {
				r.move(0, 0, 5)
				requireFills("repair has finished for another disk", 1)
				queued = false
			}
			requireFills("repair has dropped the piece", 0)
			queued = false // the end of the move has queued it once more
			r.work()
			if v.Moves().Stalled != "" || queued {
				t.Errorf("queued: %t; the mover says %+v", queued, v.Moves())
			}
		})
	}
}

func TestADamagedPieceIsReadOnceAndKeptUntilItIsRebuilt(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		x, queued := stripeOf(0, 1), false
		s.v.cfg.Missing = func(stripe.Missed) bool { queued = true; return true }
		s.v.cfg.Waits = func(ashlar.GroupID, int) bool { return queued }
		s.Store(x, 0, 1, 2)
		s.Disks[0].DamageCell(x.Key(0), 0)
		s.Move(0, 0, 3)
		for range 5 {
			s.step()
			sleep(time.Hour)
		}
		s.wantFilled("while repair has it", 0)
		s.want("while repair has it", x, 0)
		if reads := s.Calls(memdisks.Read); len(reads) != 1 {
			t.Errorf("reads: %v", reads)
		}
		s.Store(x, 3)
		queued = false
		s.step()
		s.wantFilled("after the repair", 1)
	})
}

func TestAPieceWithoutAnOwnerIsMoved(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.v.cfg.Refers = func(context.Context, ashlar.StripeID, ashlar.Owner) (bool, error) { return false, nil }
		x := stripeOf(1, 1)
		x.Owner, x.Written = ashlar.Owner{}, time.Now().AddDate(-1, 0, 0)
		s.Store(x, 0)
		s.step()
		s.want("afterwards", x, 3)
	})
}
