package diskmgr_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
)

// dying is a device that fails one of its writes and flushes, or every read.
type dying struct {
	blockdev.IO
	left       *atomic.Int64
	unreadable bool
}

func (d dying) ReadAt(p []byte, off int64) (int, error) {
	if d.unreadable {
		return 0, unix.EIO
	}
	return d.IO.ReadAt(p, off)
}

func (d dying) WriteAt(p []byte, off int64) (int, error) {
	if d.left.Add(-1) == -1 {
		return 0, unix.EIO
	}
	return d.IO.WriteAt(p, off)
}

// Flush spares the test the wait for the file system.
func (d dying) Flush() error {
	if d.left.Add(-1) == -1 {
		return unix.EIO
	}
	return nil
}

func TestAClaimThatFailsAnywhereCanBeRepeated(t *testing.T) {
	path := blankFile(t)
	var left atomic.Int64
	with := func(cluster ashlar.ClusterID, unreadable bool) diskmgr.ClaimOptions {
		o := options()
		o.Cluster, o.AcceptDataLoss = cluster, diskmgr.ConsentName(diskmgr.Examine(t.Context(), []string{path}, ours)[0].Device)
		o.Wrap = func(under blockdev.IO) blockdev.IO { return dying{under, &left, unreadable} }
		return o
	}
	const plenty = 1 << 20
	left.Store(plenty)
	if _, err := diskmgr.Claim(t.Context(), path, with(ours, true)); !errors.Is(err, unix.EIO) || left.Load() != plenty {
		t.Errorf("a device that cannot be read: %v after %d writes", err, plenty-left.Load())
	}
	// Each claim erases the disk of another cluster.
	for n, failed := int64(0), true; failed; n++ {
		left.Store(-1)
		claim(t, path, with(ashlar.ClusterID{byte(n + 1)}, false)).Close()
		left.Store(n)
		d, err := diskmgr.Claim(t.Context(), path, with(ours, false))
		if failed = err != nil; failed && !errors.Is(err, unix.EIO) {
			t.Fatalf("call %d: %v", n, err)
		}
		if !failed {
			d.Close()
			if left.Load() < 0 {
				t.Errorf("call %d has failed, and the claim has not", n)
			}
		}
	}
	reopen(t, path, diskmgr.OpenOptions{Cluster: ours})
}

func TestAClaimClearsBothEndsOfTheDataArea(t *testing.T) {
	path := blankFile(t)
	d, stale := claim(t, path, options()), blockdev.Aligned(4096)
	copy(stale, "the anchor of a former log")
	ends := []int64{0, dataBytes - 4096}
	for _, off := range ends {
		if _, err := d.Device().WriteAt(stale, off); err != nil {
			t.Fatal(err)
		}
	}
	d.Close()
	o := options()
	o.Cluster, o.AcceptDataLoss = ashlar.ClusterID{1}, diskmgr.ConsentName(diskmgr.Examine(t.Context(), []string{path}, ours)[0].Device)
	d = claim(t, path, o)
	for _, off := range ends {
		if _, err := d.Device().ReadAt(stale, off); err != nil || bytes.Count(stale, []byte{0}) != len(stale) {
			t.Errorf("at %d: %q, %v", off, stale[:32], err)
		}
	}
}

func TestTheLabelHasWhatTheOperatorSaid(t *testing.T) {
	fits := strings.Repeat("x", label.TextBytesMax)
	for rotating, names := range map[bool][2]string{true: {fits, fits[2:] + "€"}, false: {fits + "x", strings.Repeat("\x80", 100)}} {
		o := options()
		o.Name, o.ClusterName, o.Rotating = names[0], names[1], &rotating
		want := map[bool]string{true: fits[2:], false: ""}[rotating] // a character is never cut
		if l := claim(t, blankFile(t), o).Label(); l.Name != fits || l.ClusterName != want || l.Rotating != rotating {
			t.Errorf("%+v", l)
		}
	}
}

func TestExamineSaysWhatEachPathIs(t *testing.T) {
	claimed, dir := blankFile(t), t.TempDir()
	claim(t, claimed, options()).Close()
	paths := []string{blankFile(t), claimed, filepath.Join(dir, diskmgr.DiskFile), filepath.Join(dir, "absent")}
	found := diskmgr.Examine(t.Context(), paths, ours)
	for i, want := range []struct {
		state diskmgr.State
		why   string
	}{{diskmgr.Blank, ""}, {diskmgr.Ours, "b1/d02"}, {diskmgr.NotOurs, "mount its file system"}, {diskmgr.NotOurs, unix.ENOENT.Error()}} {
		if f := found[i]; f.State != want.state || !strings.Contains(f.Why, want.why) || f.Device.Path != paths[i] {
			t.Errorf("%s is %v: %s", paths[i], f.State, f.Why)
		}
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Errorf("it has created %v, %v", entries, err)
	}
}
