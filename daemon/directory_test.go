package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/segment"
)

// Not even claim-blank makes a disk of an empty mount point.
func TestADirectoryThatIsMountedLate(t *testing.T) {
	d := testDisks(t, 1)
	dir := diskmgr.Directory{Path: filepath.Join(t.TempDir(), "disk")}
	d.cfg.Disks = append(d.cfg.Disks, dir.Path)
	if err := errors.Join(os.Mkdir(dir.Path, 0o700), dir.Create(ashlar.GiB), openDisks(t.Context(), d)); err != nil {
		t.Fatal(err)
	}
	id := d.slots[1].id
	for _, mountPoint := range []bool{true, false} {
		d = d.again(t)
		move(t, dir.Path, dir.Path+".away")
		if mountPoint {
			if err := os.Mkdir(dir.Path, 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if err := openDisks(t.Context(), d); err != nil || len(d.unused()) != 1 {
			t.Fatalf("%v, unused: %q", err, d.unused())
		}
		if mountPoint && (os.Remove(dir.Path) != nil || !strings.Contains(d.unused()[0], "mount its file system")) {
			t.Fatalf("the mount point is not empty, or the reason is wrong: %q", d.unused())
		}
		move(t, dir.Path+".away", dir.Path)
		took := d.seekNew(t.Context())
		d.seek(t.Context(), d.slots[1], seekEvery)
		if r, known := d.slots[1].report(); len(took) > 0 || !known || r.Failed || r.ID != id {
			t.Errorf("after the mount: %+v, and %d new disks", r, len(took))
		}
	}
}

func TestOnlyAnIdleDiskRests(t *testing.T) {
	d := testDisks(t, 1)
	if err := openDisks(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	s := d.slots[0]
	d.scrub.Remove(s.id)
	want := func(rests bool, when string) {
		if d.resting(s, s.disk) != rests {
			t.Errorf("%s: resting is not %v", when, rests)
		}
		d.judge(s, s.disk, s.wal, true)
	}
	d.cfg.SpinDown = true
	want(false, "after the opening")
	want(true, "after a check of the label")
	if err := s.wal.Append(t.Context(), &segment.Record{}); err != nil {
		t.Fatal(err)
	}
	want(false, "after a write")
	d.cfg.SpinDown = false
	want(false, "without the setting")
}
