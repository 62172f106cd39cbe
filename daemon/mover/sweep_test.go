package mover

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/placement/topology"
)

func TestASilentDestinationDoesNotHoldUpASweep(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		for n := range byte(100) {
			s.Store(stripeOf(0, n), 0)
			s.Store(stripeOf(1, n), 0)
		}
		s.Move(0, 0, 4)
		s.Intercept(func(ctx context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Append && call.Disk == 4 {
				return ashlar.Sleep(ctx, time.Hour)
			}
			return nil
		})
		s.v.follow(t.Context(), s.Map())
		began := time.Now()
		s.v.visit(t.Context(), s.v.due(began)...)
		if took := time.Since(began); took > timeoutsMax*callMax {
			t.Errorf("the sweep took %v", took)
		}
		s.want("beside a silent disk", stripeOf(1, 99), 3)
		s.wantFilled("while the disk is silent", 0)
		s.Intercept(nil)
		sleep(time.Hour)
		s.step()
		s.wantFilled("once it responds", 1)
	})
}

func TestFewPiecesOfAHostWaitForTheBudget(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		var calls atomic.Int32
		s.v.cfg.Spend = func(ctx context.Context, _ int) error {
			calls.Add(1)
			return ashlar.Sleep(ctx, time.Minute)
		}
		for n, d := range s.Disks {
			s.Store(stripeOf(byte(1-n/3), byte(n)), n)
			s.v.Add(d.ID, d)
		}
		s.run()
		s.Edit(func(m *topology.Map) { m.Settings.MovesPaused = true })
		sleep(3 * time.Minute)
		if calls.Load() != topology.MoveWorkers {
			t.Errorf("%d pieces have used the budget", calls.Load())
		}
	})
}

func TestVerifyingUsesTheBudgetAndIsProgressOnce(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		var spent atomic.Int64
		s.v.cfg.Spend = func(_ context.Context, bytes int) error {
			if bytes == pieceBytes {
				return context.DeadlineExceeded // every copy fails
			}
			spent.Add(int64(bytes))
			return nil
		}
		s.Store(stripeOf(0, 1), 0)
		s.Store(stripeOf(0, 1), 3)
		s.Store(stripeOf(0, 2), 0)
		s.Move(0, 0, 3)
		for visits := int64(1); visits <= 3; visits++ {
			s.step()
			if got := s.v.Moves(); got.Done != pieceBytes || got.Left != pieceBytes || spent.Load() != visits*pieceBytes/2 {
				t.Errorf("after %d visits: %+v, and %d bytes were spent", visits, got, spent.Load())
			}
			sleep(time.Hour)
		}
		s.Store(stripeOf(0, 1), 4)
		s.Edit(func(m *topology.Map) { m.Groups[0].Disks[0], m.Groups[0].Moved = 4, m.Epoch })
		s.step()
		if got := s.v.Moves(); got.Done != 2*pieceBytes {
			t.Errorf("with another destination: %+v", got)
		}
	})
}

func TestOnlyTheDisksOfAChangeAreVisited(t *testing.T) {
	for position, want := range []int{1, 0} {
		play(t, "", func(t *testing.T, s *scene) {
			s.Store(stripeOf(0, 1), 0)
			s.step()
			s.Move(0, uint8(position), 3)
			s.v.follow(t.Context(), s.Map())
			if got := s.v.due(time.Now()); len(got) != want {
				t.Errorf("after a move of position %d, disk 0 has the visits %v", position, got)
			}
		})
	}
}
