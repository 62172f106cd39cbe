package mover

import (
	"context"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// countedLog counts the records that are listed.
type countedLog struct {
	Log
	listed int
}

func (l *countedLog) EachFrom(ctx context.Context, from ashlar.StripeID, fn func(segment.Info) bool) error {
	return l.Log.EachFrom(ctx, from, func(i segment.Info) bool { l.listed++; return fn(i) })
}

func TestAListingEndsWithItsGroupOrItsContext(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		log, disk := &countedLog{Log: s.Disks[0]}, s.Disks[0].ID
		for n := range byte(10) {
			s.Store(stripeOf(0, n), 0)
			s.Store(stripeOf(1, n), 0)
		}
		first := &visit{mover: s.v, m: s.Map(), at: localGroup{disk, 0}, log: log}
		if _, err := first.list(t.Context()); err != nil || log.listed != 11 {
			t.Errorf("%d records are listed for a group of 10: %v", log.listed, err)
		}
		stopped, stop := context.WithCancel(t.Context())
		stop()
		log.listed = 0
		s.v.scan(stopped, s.Map(), disk, log)
		if log.listed > 1 {
			t.Errorf("%d records are listed after the end", log.listed)
		}
	})
}

func TestAVisitThatAPauseInterruptsIsContinued(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		last := stripeOf(1, 2)
		s.Store(stripeOf(1, 1), 0)
		s.Store(last, 0)
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Delete {
				s.Edit(func(m *topology.Map) { m.Settings.MovesPaused = true })
			}
			return nil
		})
		s.step()
		s.wantStalled(last, "paused")
		s.Intercept(nil)
		s.Edit(func(m *topology.Map) { m.Settings.MovesPaused = false })
		time.Sleep(backoff.Min)
		s.step()
		s.want("after the pause", last, 3)
	})
}
