package rollcall

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// run starts the check, and waits until that of its start is complete.
func (s *scene) run() {
	go s.r.Run(s.t.Context())
	sleep(time.Minute + pollEvery)
	if s.r.Checked() != s.Map().Epoch {
		s.t.Fatalf("checked up to epoch %d: %+v", s.r.Checked(), s.r.Stats())
	}
}

func TestRunWaitsForAMapAndThenForItsCalls(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		var m atomic.Pointer[topology.Map]
		var ended atomic.Bool
		resume := make(chan struct{})
		s.r.cfg.Maps, s.r.cfg.LastDataCheck = m.Load, func(context.Context) time.Time { <-resume; return time.Now() }
		ctx, stop := context.WithCancel(t.Context())
		go func() { s.r.Run(ctx); ended.Store(true) }()
		sleep(2 * time.Minute)
		if len(s.Calls()) > 0 || s.r.Stats() != (Stats{}) {
			t.Errorf("without a map: %v, %+v", s.Calls(), s.r.Stats())
		}
		s.store(0, 1, 0, 0, 1, -1) // the check has to wait for its last piece
		m.Store(s.Map())
		sleep(pollEvery)
		if s.r.Stats().Owed != len(s.Disks) {
			t.Errorf("with the first map: %+v", s.r.Stats())
		}
		sleep(time.Minute)
		stop()
		synctest.Wait()
		if ended.Load() {
			t.Error("Run has returned during a call")
		}
		close(resume)
	})
}

func TestRunRebuildsAPositionAsRepairWork(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.store(0, 1, time.Hour, 0, 1, 2)
		s.run()
		s.Intercept(func(ctx context.Context, call memdisks.Call) error {
			if call.Op != memdisks.Dial && ashlar.IOClassOf(ctx) != ashlar.IORepair {
				t.Errorf("%v competes with clients", call)
			}
			return nil
		})
		s.Move(0, 2, 3)
		s.SetState(topology.DiskOut, 2)
		sleep(pollEvery)
		s.want("at the next look", [3]byte{0, 1, 2})
		s.wantCompared("at the next look", 1)
	})
}

func TestRunStoresItsStateAfterEventsAndNowAndThen(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		stored := func() state { return New(s.r.cfg).mu.state }
		ctx, stop := context.WithCancel(t.Context())
		s.store(0, 1, 0, 0, 1, -1) // the check has to wait for its last piece
		go s.r.Run(ctx)
		sleep(pollEvery)
		if len(stored().pending) != len(s.Disks) {
			t.Errorf("after the start: %+v", stored())
		}
		s.store(0, 1, 0, -1, -1, 2)
		sleep(retryPause + pollEvery)
		saved := time.Now()
		if len(stored().pending) != 0 {
			t.Errorf("after its check: %+v", stored())
		}
		for _, step := range []struct{ pause, ahead time.Duration }{{saveEvery - pollEvery, 0}, {pollEvery, saveEvery}, {pollEvery, saveEvery}} {
			sleep(step.pause)
			if stored().WatchedUntil.Sub(saved) != step.ahead {
				t.Errorf("after %v the file has advanced by %v", time.Since(saved), stored().WatchedUntil.Sub(saved))
			}
		}
		stop()
		synctest.Wait()
		if !stored().WatchedUntil.Equal(time.Now()) {
			t.Errorf("after the end the file is of %v", stored().WatchedUntil)
		}
	})
}

func TestRunPausesBeforeItAsksASilentDiskAgain(t *testing.T) {
	for name, cause := range map[string]func(*scene, memdisks.Stripe){
		"an event": func(s *scene, _ memdisks.Stripe) { s.Edit(func(m *topology.Map) { m.Disks[2].Doubt = m.Epoch }) },
		"a late piece": func(s *scene, x memdisks.Stripe) {
			s.r.Stored(&wire.Piece{PieceID: wire.PieceID{Stripe: x.ID}, Disk: s.Disks[0].ID, Code: x.Code, Written: x.Written})
		},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.run()
			s.FailAll(memdisks.Has, 2)
			cause(s, s.store(0, 1, time.Hour, 0, 1))
			sleep(5 * retryPause)
			tries := 0
			for _, call := range s.Calls(memdisks.Has) {
				if call.Disk == 2 {
					tries++
				}
			}
			if tries < 4 || tries > 5 {
				t.Errorf("%d tries within five pauses", tries)
			}
			s.Intercept(nil)
			sleep(time.Minute)
			s.want("after it has responded", [3]byte{0, 1, 2})
		})
	}
}
