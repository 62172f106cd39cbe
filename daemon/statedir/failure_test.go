package statedir

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/internal/pebblecompact"
)

func openSmall(files vfs.FS) (*pebble.DB, error) {
	opts := &pebble.Options{
		FS: files, Logger: &errorCounter{Logger: pebble.DefaultLogger}, EventListener: &pebble.EventListener{},
		MemTableSize: 64 * ashlar.KiB, DisableAutomaticCompactions: true, DisableTableStats: true,
	}
	pebblecompact.Schedule(opts)
	return pebble.Open("store", opts)
}

// writeAndCompact overwrites a row with rising numbers.
func writeAndCompact(t *testing.T, files vfs.FS, acknowledged *atomic.Int64) error {
	db, err := openSmall(files)
	if err != nil {
		return err
	}
	for n := range int64(2) {
		if err := db.Set([]byte("row"), []byte{byte(n + 1)}, pebble.Sync); err != nil {
			return err
		}
		acknowledged.Store(n + 1)
		if err := db.Compact(t.Context(), []byte("a"), []byte("z"), false); err != nil {
			return err
		}
	}
	return db.Close()
}

func haltOnFailure(d *Dir) <-chan error {
	failed := make(chan error)
	d.HaltOnFailure(func(err error) { failed <- err })
	return failed
}

// Each write of a store fails in turn. The halted goroutines remain, so the test cannot use virtual time.
func TestAFailedWriteHaltsAStoreThatOpensAgain(t *testing.T) {
	for at := int64(1); ; at++ {
		d, volume := Unwatched(), vfs.NewCrashableMem()
		d.path = "/state"
		var writes, acknowledged atomic.Int64
		failing := errorfs.Wrap(volume, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpFilePreallocate && writes.Add(1) == at {
				return syscall.EIO
			}
			return nil
		}))
		failed, ended := haltOnFailure(d), make(chan error, 1)
		go func() { ended <- writeAndCompact(t, d.Guard(t.Context(), failing), &acknowledged) }()
		select {
		case err := <-ended:
			if err != nil || writes.Load() >= at {
				t.Fatalf("the store continued after write %d had failed: %v", at, err)
			}
			return
		case err := <-failed:
			wantRemedy(t, err, d.path, syscall.EIO, "replace the drive")
		}
		want := acknowledged.Load()
		db, err := openSmall(volume.CrashClone(vfs.CrashCloneCfg{}))
		must(t, err)
		if want > 0 {
			value, closer, err := db.Get([]byte("row"))
			must(t, err)
			if int64(value[0]) < want {
				t.Errorf("after write %d had failed, the row is %d, want %d", at, value[0], want)
			}
			must(t, closer.Close())
		}
		must(t, db.Close())
	}
}

func wantRemedy(t *testing.T, err error, dir string, cause error, remedy string) {
	t.Helper()
	if text := fmt.Sprint(err); !errors.Is(err, cause) || !strings.Contains(text, dir) || !strings.Contains(text, remedy) {
		t.Errorf("%v: want %s, %q and %q", err, dir, cause, remedy)
	}
}

// failingFlush returns a guarded file whose flushes fail.
func failingFlush(t *testing.T, d *Dir, cause error) vfs.File {
	failing := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync {
			return cause
		}
		return nil
	}))
	f, err := d.Guard(t.Context(), failing).Create("log", vfs.WriteCategoryUnspecified)
	must(t, err)
	return f
}

func TestAFlushHaltsOnAFullVolume(t *testing.T) {
	d := Unwatched()
	failed := haltOnFailure(d)
	go failingFlush(t, d, syscall.ENOSPC).Sync()
	wantRemedy(t, <-failed, d.path, syscall.ENOSPC, "Free some space")
}

func TestErrorsReturnIfHaltingWouldNotHelp(t *testing.T) {
	d := Unwatched()
	if err := failingFlush(t, d, syscall.EIO).Sync(); !errors.Is(err, syscall.EIO) {
		t.Errorf("while nobody would end the process: %v", err)
	}
	haltOnFailure(d)
	if err := d.Guard(t.Context(), vfs.Default).Remove(t.TempDir() + "/missing"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}

func TestAReadOnlyVolumeIsNotOpened(t *testing.T) {
	integrationtest.Needs(t, "root")
	if os.Geteuid() != 0 {
		t.Skip("mounts a tmpfs: run it as root")
	}
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	must(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=50m"))
	defer func() { must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) }()
	_, err := Open(dir, log)
	must(t, err)
	must(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	_, err = Open(dir, log)
	wantRemedy(t, err, dir, syscall.EROFS, "repair the file system")
}
