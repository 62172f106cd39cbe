package daemon

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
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
		move(t, dir.Path, dir.Path+".moved")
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
		move(t, dir.Path+".moved", dir.Path)
		took := d.seekNew(t.Context())
		d.seek(t.Context(), d.slots[1], seekEvery)
		if r, known := d.slots[1].report(); len(took) > 0 || !known || r.Failed || r.ID != id {
			t.Errorf("after the mount: %+v, and %d new disks", r, len(took))
		}
	}
}

// directories returns a host whose only disk is the first directory. The others are empty.
func directories(t *testing.T, n int) (*disks, []diskmgr.Directory) {
	var dirs []diskmgr.Directory
	for range n {
		dirs = append(dirs, diskmgr.Directory{Path: t.TempDir()})
	}
	d := testDisks(t, 0)
	d.cfg.Disks = []string{dirs[0].Path}
	if err := errors.Join(dirs[0].Create(ashlar.GiB), openDisks(t.Context(), d)); err != nil {
		t.Fatal(err)
	}
	return d, dirs
}

func TestAnOlderCopyOfADirectoryIsNotServed(t *testing.T) {
	integrationtest.Needs(t, "cp")
	d, dirs := directories(t, 2)
	id := d.slots[0].id
	start := func(dirs ...diskmgr.Directory) error {
		d, d.cfg.Disks = d.again(t), nil
		for _, dir := range dirs {
			d.cfg.Disks = append(d.cfg.Disks, dir.Path)
		}
		return openDisks(t.Context(), d)
	}
	d.close()
	if out, err := exec.Command("cp", "--sparse=always", dirs[0].File(), dirs[1].File()).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	// The two are equal, so either may be used. From then on it must be the same one.
	if err := start(dirs...); err != nil || len(d.report()) != 1 {
		t.Fatalf("both at once: %v, %+v", err, d.report())
	}
	name := d.report()[0].Name
	if d.report()[0].Drive.Path != dirs[0].File() {
		slices.Reverse(dirs)
	}
	for range 3 {
		if err := start(dirs[1]); err == nil || !strings.Contains(err.Error(), health.OlderCopyOf+name+":") {
			t.Fatalf("the copy: %v", err)
		}
	}
	if err := start(dirs[0]); err != nil {
		t.Errorf("the directory that was in use: %v", err)
	}
	if err := errors.Join(os.Remove(d.openingFile(id)), start(dirs[1])); err != nil {
		t.Errorf("the copy, after the remedy: %v", err)
	}
}

func TestDirectoriesOnOneFileSystemAreReported(t *testing.T) {
	d, dirs := directories(t, 2)
	if len(d.unused()) > 0 {
		t.Errorf("one directory: %q", d.unused())
	}
	d, d.cfg.Disks = d.again(t), []string{dirs[0].Path, dirs[1].Path}
	if err := errors.Join(dirs[1].Create(ashlar.GiB), openDisks(t.Context(), d)); err != nil {
		t.Fatal(err)
	}
	if got := d.unused(); len(d.report()) != 2 || len(got) != 2 || !strings.Contains(got[0], "fail together") {
		t.Errorf("%d disks serve, and the heartbeat says %q", len(d.report()), got)
	}
}

func TestDirectoriesOnOneFileSystemShareItsFreeSpace(t *testing.T) {
	d, dirs := directories(t, 2)
	d, d.cfg.Disks = d.again(t), []string{dirs[0].Path, dirs[1].Path}
	if err := errors.Join(dirs[1].Create(ashlar.GiB), openDisks(t.Context(), d)); err != nil {
		t.Fatal(err)
	}
	free := func() int64 {
		d.report()
		pieces, _ := d.slots[0].disk.Space().Free()
		return pieces
	}
	shared := free()
	d.retire(d.slots[1], "failed")
	if alone := free(); shared < alone/3 || shared > alone*2/3 { // other tests use the file system too
		t.Errorf("one of two disks has %d bytes free, and %d when it is alone", shared, alone)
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
		d.updateMode(t.Context(), s, s.disk, s.wal, true)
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
