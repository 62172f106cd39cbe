package repair

import (
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/placement/topology"
)

func TestTakeSaysWhetherAPieceIsQueued(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.SetState(topology.DiskFailed, 0, 1, 2, 3, 4, 5)
		s.open()
		take := func(when string, i int, want bool) {
			t.Helper()
			if s.q.Take(s.missed(i)) != want {
				t.Errorf("%s: piece %d is queued: %t", when, i, !want)
			}
		}
		take("new", 5, true)
		take("again", 5, true)
		take("beyond the code", 6, false)
		take("beyond any code", ashlar.PiecesMax, false)
		s.q.mu.Lock()
		s.q.mu.pieces = QueueMax - 1
		s.q.mu.Unlock()
		take("the last that fits", 4, true)
		take("full", 3, false)
		take("full, but known", 5, true)
		s.want("full", Stats{Queued: QueueMax, Dropped: 1})
		s.close()
		take("closed", 2, false)
		s.open()
		s.want("after a restart", Stats{Queued: 2})
	})
}

func TestAFinishedPieceIsNotQueuedAfterARestart(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.Store(s.x, 0, 1, 2, 3, 4)
		s.try(5)
		s.open()
		s.want("after a restart", Stats{})
	})
}

func TestDamagedRowsAreDroppedAndTheOthersKept(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.SetState(topology.DiskFailed, 0, 1, 2, 3, 4, 5)
		s.try(5)
		for n, damage := range []func(row, value []byte) ([]byte, []byte){
			func(row, value []byte) ([]byte, []byte) { return row[:16], value },
			func(row, value []byte) ([]byte, []byte) { return row, value[:valueBytes-1] },
			func(row, value []byte) ([]byte, []byte) { value[0] = 2; return row, value },
			func(row, value []byte) ([]byte, []byte) { value[1] = 0; return row, value },
			func(row, value []byte) ([]byte, []byte) { value[2] = ashlar.PiecesMax - 3; return row, value },
			func(row, value []byte) ([]byte, []byte) { row[16] = 6; return row, value },
		} {
			miss := s.missed(1)
			miss.Stripe[1] = byte(n + 1)
			row, value := damage(encode(miss))
			if err := s.q.db.Set(slices.Clone(row), value, pebble.NoSync); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 {
			s.open()
			s.want("after a restart", Stats{Queued: 1})
			if s.logged("damaged and dropped") != 6 {
				t.Errorf("%d rows were dropped, want 6, each once", s.logged("damaged and dropped"))
			}
		}
	})
}

func TestAQueueThatCannotBeReadIsReset(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.SetState(topology.DiskFailed, 5)
		s.try(5)
		s.close()
		names, err := s.cfg.FS.List(s.cfg.Dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names { // each file is overwritten
			f, err := s.cfg.FS.Create(s.cfg.FS.PathJoin(s.cfg.Dir, name), vfs.WriteCategoryUnspecified)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.Write([]byte("no file of a queue")); err != nil || f.Close() != nil {
				t.Fatal(err)
			}
		}
		stuck := s.cfg
		stuck.FS = errorfs.Wrap(s.cfg.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpRemoveAll {
				return errorfs.ErrInjected
			}
			return nil
		}))
		if _, err := Open(stuck); !errors.Is(err, errorfs.ErrInjected) {
			t.Errorf("if the directory cannot be removed: %v", err)
		}
		opened := 0
		s.cfg.Pebble = func(*pebble.Options) { opened++ }
		s.try(5)
		s.want("after the reset", Stats{Queued: 1})
		if opened != 2 {
			t.Errorf("the store was opened %d times with the options", opened)
		}
	})
}

func TestTheOwnerOfAReportOutlastsARestart(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.SetState(topology.DiskFailed, 5)
		s.open()
		s.q.Add(s.owned(5))
		s.open()
		if owner, _ := s.q.queuedOwner(s.x.ID); owner != s.x.Owner {
			t.Errorf("owner %+v", owner)
		}
	})
}

func TestHealthAndPositionsFollowEachQueuedPiece(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.Store(s.x, 0, 1, 2, 3)
		s.FailAll(memdisks.Append, 5)
		s.open()
		want := func(when string, survives int, waits bool) {
			t.Helper()
			if got := s.q.Stats().Survives; got.Disks != survives || s.q.Waits(0, 4) != waits {
				t.Errorf("%s: survives %+v; position 4 waits: %t", when, got, s.q.Waits(0, 4))
			}
		}
		s.q.Add(s.missed(5))
		want("with one piece", 1, false)
		s.q.Add(s.missed(4))
		want("with two", 0, true)
		sleep(gapMin)
		want("after the repair of one", 1, false)
	})
}
