package pebblecompact

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

type quiet struct{ pebble.Logger }

func (quiet) Infof(string, ...any)  {}
func (quiet) Errorf(string, ...any) {}

// store counts its compactions.
type store struct {
	*pebble.DB
	fs       vfs.FS
	attempts atomic.Int64
}

func open(t *testing.T) *store {
	s := &store{fs: vfs.NewMem()}
	opts := &pebble.Options{FS: s.fs, L0CompactionThreshold: 4, Logger: quiet{pebble.DefaultLogger}}
	opts.EventListener = &pebble.EventListener{
		DataCorruption: func(pebble.DataCorruptionInfo) {},
		CompactionBegin: func(pebble.CompactionInfo) {
			if s.attempts.Add(1) > 1000 {
				panic("the compaction is repeated without a pause")
			}
		},
	}
	Schedule(opts)
	var err error
	if s.DB, err = pebble.Open("", opts); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func (s *store) flush(t *testing.T) {
	if err := errors.Join(s.Set([]byte("key"), []byte("value"), nil), s.Flush()); err != nil {
		t.Fatal(err)
	}
}

// openDamaged returns a store whose first level needs a compaction, which fails.
func openDamaged(t *testing.T) *store {
	s := open(t)
	s.flush(t)
	tables, _ := s.SSTables()
	f, err := s.fs.OpenReadWrite(tables[0][0].FileNum.String()+".sst", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("rot"), 2); errors.Join(err, f.Close()) != nil {
		t.Fatal("the table cannot be changed")
	}
	for range 3 {
		s.flush(t)
	}
	synctest.Wait()
	s.attempts.Store(0)
	return s
}

func TestCompactionsKeepUpWithFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t)
		for range 100 { // more than Pebble lets wait before it stops writes
			s.flush(t)
		}
		synctest.Wait()
		if files := s.Metrics().Levels[0].TablesCount; files >= 4 {
			t.Errorf("%d files wait for a compaction", files)
		}
	})
}

func TestCompactionOfADamagedTablePauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openDamaged(t)
		time.Sleep(time.Minute)
		if n := s.attempts.Swap(0); n < 2 || n > 7 {
			t.Errorf("%d attempts in a minute, want one after each doubled pause", n)
		}
		time.Sleep(time.Hour)
		if n := s.attempts.Load(); n < 119 || n > 241 {
			t.Errorf("%d attempts in an hour, want pauses of 15 to 30 seconds", n)
		}
	})
}

func TestFlushEndsThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openDamaged(t)
		s.flush(t)
		synctest.Wait()
		if n := s.attempts.Load(); n != 1 {
			t.Errorf("%d attempts after a flush, want 1", n)
		}
	})
}

// lateStore declines the first offer, and asks for the grant before that is released.
type lateStore struct {
	pebble.DBForCompaction
	scheduler *scheduler
	offers    int
}

func (s *lateStore) Schedule(pebble.CompactionGrantHandle) bool {
	s.offers++
	if s.offers > 1 {
		return true
	}
	s.scheduler.TrySchedule()
	return false
}

func TestRequestDuringAnOfferIsNotLost(t *testing.T) {
	db := &lateStore{scheduler: &scheduler{}}
	db.scheduler.Register(1, db)
	_, first := db.scheduler.TrySchedule()
	first.Done()
	if db.offers != 2 {
		t.Errorf("%d offers, want 2", db.offers)
	}
	if granted, _ := db.scheduler.TrySchedule(); granted {
		t.Error("two compactions run at once")
	}
}
