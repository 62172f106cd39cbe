package statedir

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/memorytest"
	"ashlar/internal/pebblecompact"
)

const fullFor = 2 * time.Minute

// fillingFS is full for a while, from one of its writes on. A write that fails stores a part.
type fillingFS struct {
	vfs.FS
	writesLeft atomic.Int64
	fullUntil  atomic.Int64
}

func (f *fillingFS) full() bool {
	if f.writesLeft.Add(-1) == 0 {
		f.fullUntil.Store(time.Now().Add(fullFor).Unix())
	}
	return time.Now().Unix() < f.fullUntil.Load()
}

func (f *fillingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if f.full() {
		return nil, syscall.EDQUOT
	}
	file, err := f.FS.Create(name, category)
	return fillingFile{file, f}, err
}

type fillingFile struct {
	vfs.File
	fs *fillingFS
}

func (f fillingFile) Write(p []byte) (int, error) {
	if !f.fs.full() {
		return f.File.Write(p)
	}
	n, _ := f.File.Write(p[:len(p)/2])
	return n, syscall.ENOSPC
}

type errorCounter struct {
	pebble.Logger
	errors atomic.Int64
}

func (*errorCounter) Infof(string, ...any)    {}
func (c *errorCounter) Errorf(string, ...any) { c.errors.Add(1) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The volume fills at each write in turn of a store that is created, written, compacted and reopened.
func TestAStoreOutlastsAFullVolume(t *testing.T) {
	d := Unwatched()
	d.path, d.log = memorytest.Dir(t), slog.New(slog.DiscardHandler)
	failedCompactions := int64(0)
	for at, reached := int64(1), true; reached && !t.Failed(); at++ {
		synctest.Test(t, func(t *testing.T) {
			d.compactionFailed.Store(nil)
			volume, log := &fillingFS{FS: vfs.NewMem()}, &errorCounter{Logger: pebble.DefaultLogger}
			volume.writesLeft.Store(at)
			useStore(t, d.Guard(t.Context(), volume), log)
			if n := log.errors.Load(); n > 2*int64(fullFor/compactionPause) {
				t.Errorf("full at write %d: %d errors were logged", at, n)
			}
			if !d.Waiting().IsZero() {
				t.Errorf("full at write %d: a write still waits", at)
			}
			failedCompactions += log.errors.Load()
			reached = volume.writesLeft.Load() <= 0
		})
	}
	if failedCompactions == 0 {
		t.Error("no compaction has failed: does Pebble still label their files so?")
	}
}

func useStore(t *testing.T, fs vfs.FS, log pebble.Logger) {
	model, random := map[string][]byte{}, rand.NewChaCha8([32]byte{})
	for range 3 {
		opts := &pebble.Options{FS: fs, Logger: log, DisableAutomaticCompactions: true, DisableTableStats: true}
		opts.EventListener = &pebble.EventListener{}
		pebblecompact.Schedule(opts)
		db, err := pebble.Open("store", opts)
		must(t, err)
		for db.Compact(t.Context(), []byte("0"), []byte("9"), false) != nil {
		}
		for key, want := range model {
			got, closer, err := db.Get([]byte(key))
			must(t, err)
			if !bytes.Equal(got, want) {
				t.Errorf("%s has another value", key)
			}
			must(t, closer.Close())
		}
		for i := range 2 {
			key, value := fmt.Sprint(i), make([]byte, 3*ashlar.KiB)
			random.Read(value)
			model[key] = value
			must(t, db.Set([]byte(key), value, pebble.Sync))
		}
		// Close writes under Pebble's mutex. A compaction that still waited for that would stop the virtual clock.
		synctest.Wait()
		must(t, db.Close())
	}
}
