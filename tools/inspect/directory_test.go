package inspect_test

import (
	"os"
	"path/filepath"
	"testing"

	"ashlar/diskmgr"
	"ashlar/tools/inspect"
)

func TestDirectoryIsReadAsItsDisk(t *testing.T) {
	path, records := claimed(t)
	dir := filepath.Dir(path)
	if _, err := run(t, "label", dir); err == nil {
		t.Fatal("a directory without a disk file has a label")
	}
	if err := os.Rename(path, filepath.Join(dir, diskmgr.DiskFile)); err != nil {
		t.Fatal(err)
	}
	readsDirectory(t, dir, records[1].Stripe.String())
	if converted, err := (diskmgr.Directory{Path: dir}).Convert(t.Context(), false); !converted {
		t.Fatal(err)
	}
	readsDirectory(t, dir, records[1].Stripe.String())
}

func readsDirectory(t *testing.T, dir, stripe string) {
	t.Helper()
	for _, args := range [][]string{{"label", dir}, {"segment", dir}, {"record", dir, stripe}} {
		if _, err := run(t, args...); err != nil {
			t.Errorf("%s: %v", args[0], err)
		}
	}
	if v, err := inspect.Verify(t.Context(), []string{dir}, inspect.VerifyOptions{Part: true}); err != nil || v.Verdict != inspect.Whole || v.Bytes == 0 {
		t.Errorf("%+v, %v", v, err)
	}
}
