package repair

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"ashlar/placement/topology"
)

// Tests of a queue whose own store fails.

func TestAQueueIsResetWithoutALogOrAFileSystemInItsConfig(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "repair")
	if err := os.WriteFile(dir, []byte("no directory"), 0o600); err != nil {
		t.Fatal(err)
	}
	q, err := Open(Config{Dir: dir, Maps: func() *topology.Map { return nil }})
	if err == nil {
		err = q.Close()
	}
	if err != nil {
		t.Error(err)
	}
}

func TestAQueueThatIsInUseIsNotReset(t *testing.T) {
	cfg := Config{Dir: t.TempDir(), Maps: func() *topology.Map { return nil }}
	q, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer q.Close()
	if _, err := Open(cfg); err == nil {
		t.Error("it is opened twice")
	}
	if store, err := pebble.Peek(cfg.Dir, q.cfg.FS); err != nil || !store.Exists {
		t.Errorf("its files are gone: %v", err)
	}
}

func TestRepairsContinueIfTheQueueCannotBeWritten(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.open()
		s.cfg.Pebble = func(o *pebble.Options) { o.ReadOnly = true }
		s.Store(s.x, 0, 1, 2, 3, 4)
		s.try(5)
		s.want("afterwards", repaired)
		if s.logged("in memory only") != 1 || s.logged("stays on disk") != 1 {
			t.Error("the failed writes are not logged once each")
		}
	})
}

func TestAQueueThatCannotDropADamagedRowIsReset(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.open()
		if err := s.q.db.Set([]byte("damaged"), nil, pebble.Sync); err != nil {
			t.Fatal(err)
		}
		opened := 0
		s.cfg.Pebble = func(o *pebble.Options) { opened++; o.ReadOnly = opened == 1 }
		s.open()
		if s.logged("is reset") != 1 {
			t.Errorf("the store was opened %d times", opened)
		}
	})
}

func TestCloseReportsAQueueThatIsNotDurable(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		var broken atomic.Bool
		s.cfg.FS = errorfs.Wrap(s.cfg.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if broken.Load() && strings.HasSuffix(op.Path, ".log") {
				return errorfs.ErrInjected
			}
			return nil
		}))
		s.open()
		broken.Store(true)
		if s.q.Close() == nil {
			t.Error("Close has succeeded")
		}
	})
}
