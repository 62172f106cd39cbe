package repair

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"ashlar"
	"ashlar/placement/topology"
)

// openIdle opens a queue that repairs nothing, because it has no map.
func (s *scene) openIdle(files vfs.FS) {
	s.cfg.FS, s.cfg.Maps = files, func() *topology.Map { return nil }
	s.open()
}

// beforeFlushes returns a file system that calls do before each flush of the store's log.
func beforeFlushes(do func() error) vfs.FS {
	return errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && strings.HasSuffix(op.Path, ".log") {
			return do()
		}
		return nil
	}))
}

func TestAFlushedPieceSurvivesAPowerCut(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		files := vfs.NewCrashableMem()
		s.openIdle(files)
		s.q.Add(s.owned(5))
		if err := s.q.Flush(t.Context()); err != nil {
			t.Error(err)
		}
		s.openIdle(files.CrashClone(vfs.CrashCloneCfg{}))
		if queued := s.q.Stats().Queued; queued != 1 {
			t.Errorf("%d pieces are queued", queued)
		}
	})
}

func TestCallersShareAFlushThatBeginsAfterTheirCalls(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		var flushes atomic.Int64
		s.openIdle(beforeFlushes(func() error {
			time.Sleep(10 * time.Millisecond)
			flushes.Add(1)
			return nil
		}))
		flushes.Store(0)
		var wg sync.WaitGroup
		for i := range 6 {
			wg.Go(func() {
				s.q.Add(s.owned(i))
				if err := s.q.Flush(t.Context()); err != nil || i > 0 && flushes.Load() != 2 {
					t.Errorf("call %d returns after %d flushes: %v", i, flushes.Load(), err)
				}
			})
			sleep(time.Millisecond)
		}
		wg.Wait()
	})
}

func TestFlushFailsUnlessTheQueueIsDurable(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		var broken atomic.Bool
		s.openIdle(beforeFlushes(func() error {
			if !broken.Load() {
				return nil
			}
			time.Sleep(time.Minute)
			return errorfs.ErrInjected
		}))
		wantFailure := func(ctx context.Context, when string) {
			s.q.Add(s.owned(5))
			if err := s.q.Flush(ctx); !ashlar.Is(err, ashlar.Unavailable) {
				t.Errorf("%s: %v", when, err)
			}
		}
		s.close()
		wantFailure(t.Context(), "after Close")
		s.open()
		broken.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantFailure(ctx, "while the disk hangs")
		wantFailure(t.Context(), "after the disk has failed")
		_ = s.q.Close() // it fails too
	})
}
