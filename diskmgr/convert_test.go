package diskmgr_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
)

func TestBothFormatsOfADirectory(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := newDirectory(t)
	length := func(name string) int64 {
		info, err := os.Stat(filepath.Join(dir.Path, name))
		check(err)
		return info.Size()
	}
	check(dir.Create(ashlar.GiB))
	d := claim(t, dir.File(), options())
	want, got := blockdev.Aligned(8192), blockdev.Aligned(8192)
	copy(want[4090:], "across two chunks")
	const at = 40*ashlar.MiB - 4096
	for off := int64(at % ashlar.MiB); off <= at; off += 3 * ashlar.MiB {
		_, err := d.Device().WriteAt(want, off)
		check(err)
	}
	check(d.Device().Discard(0, at))
	check(d.Close())
	if n := length(diskmgr.DiskFile); n > 8*ashlar.MiB {
		t.Errorf("the file has %d bytes after the discard", n)
	}

	for i, sparse := range []bool{true, false} {
		_, err := dir.Convert(t.Context(), sparse)
		check(err)
		_, _, err = dir.Grow(int64(2+i) * ashlar.GiB)
		check(err)
		check(os.WriteFile(filepath.Join(dir.Path, diskmgr.ReserveFile), make([]byte, ashlar.MiB), 0o600))
		d, err := diskmgr.Open(dir.File(), options().OpenOptions)
		check(err)
		_, err = d.Device().ReadAt(got, at)
		check(err)
		d.Space().Free()
		check(d.Close())
		whole := length(diskmgr.DiskFile)
		if !bytes.Equal(got, want) || sparse != (whole > ashlar.GiB) || length(diskmgr.ReserveFile) > 0 {
			t.Fatalf("sparse %v: other content, or files of %d and %d bytes", sparse, whole, length(diskmgr.ReserveFile))
		}

		check(os.Truncate(dir.File(), whole-ashlar.MiB))
		_, openErr := diskmgr.Open(dir.File(), options().OpenOptions)
		_, _, growErr := dir.Grow(4 * ashlar.GiB)
		_, convertErr := dir.Convert(t.Context(), !sparse)
		for _, err := range []error{openErr, growErr, convertErr} {
			if err == nil || !strings.Contains(err.Error(), "incomplete copy") {
				t.Errorf("sparse %v, cut off: %v", sparse, err)
			}
		}
		check(os.Truncate(dir.File(), whole))
	}
}
