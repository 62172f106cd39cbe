package pebbledir

import (
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestADirectoryStaysHeldWhileItIsEmptied(t *testing.T) {
	path := t.TempDir()
	dir, err := Hold(vfs.Default, path)
	if err != nil {
		t.Fatal(err)
	}
	db, err := pebble.Open(path, &pebble.Options{Lock: dir.Lock})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(db.Close(), dir.Empty()); err != nil {
		t.Fatal(err)
	}
	if names, err := vfs.Default.List(path); !slices.Equal(names, []string{lockFile}) {
		t.Errorf("it has %q: %v", names, err)
	}
	if _, err := Hold(vfs.Default, path); err == nil {
		t.Error("it is held twice")
	}
	if err := dir.Lock.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestANewDirectoryOutlastsAPowerCut(t *testing.T) {
	const path = "/state/daemon/index"
	fs := vfs.NewCrashableMem()
	if _, err := Hold(fs, path); err != nil {
		t.Fatal(err)
	}
	if _, err := fs.CrashClone(vfs.CrashCloneCfg{}).Stat(path); err != nil {
		t.Error(err)
	}
}
