package diskmgr_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/health"
	"ashlar/diskmgr/probe"
)

func newDirectory(t *testing.T) diskmgr.Directory {
	dir, err := diskmgr.StatDirectory(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestFileSystemsThatAreRejected(t *testing.T) {
	dir := newDirectory(t)
	for _, c := range []struct {
		kind, option, want string
		accept             bool
	}{
		{"ext4", "rw", "", false},
		{"tmpfs", "rw", "is in memory", false},
		{"ext4", "nobarrier", "does not flush", false},
		{"ext4", "nobarrier", "", true},
		{"nfs", "nolock", "does not lock", true},
	} {
		dir.Mount = probe.Mount{Type: c.kind, Options: []string{c.option}}
		if err := dir.Check(c.accept); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if left, _ := os.ReadDir(dir.Path); len(left) > 0 {
		t.Errorf("the checks left %v", left)
	}
}

func TestFailureDomainsOfDirectories(t *testing.T) {
	root := fstest.MapFS{"proc/self/mountinfo": {Data: []byte(`1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 0:40 / /tank rw shared:1 - zfs tank rw
3 2 0:41 / /tank/a\040b rw - zfs tank/a rw
4 1 0:50 /one /one rw - btrfs /dev/sdb rw
5 1 0:50 /two /two rw - btrfs /dev/sdb rw
`)}}
	for path, want := range map[string]string{"/tanker": "8:1", "/tank": "tank", "/tank/a b/c": "tank", "/one/x": "0:50", "/two": "0:50"} {
		if m, err := probe.MountOf(root, path); err != nil || m.Domain != want {
			t.Errorf("%s: %+v, %v", path, m, err)
		}
	}
	a, b := newDirectory(t), newDirectory(t)
	if got := a.Sibling([]string{a.File(), filepath.Join("/proc", diskmgr.DiskFile), b.File()}); got != b.Path {
		t.Errorf("the sibling of %s is %q", a.Path, got)
	}
}

func TestADirectoryGrowsAndIsNotCreatedAgain(t *testing.T) {
	dir := newDirectory(t)
	for name, length := range map[string]int{diskmgr.DiskFile: 0, ".new-" + diskmgr.DiskFile + "-1": 5000} { // as after a crash
		if err := os.WriteFile(filepath.Join(dir.Path, name), make([]byte, length), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := dir.Create(ashlar.GiB); err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(dir.Path); len(left) != 1 {
		t.Errorf("the directory has %v", left)
	}
	d := claim(t, dir.File(), options())
	before := d.Label()
	d.Close()
	if _, _, err := dir.Grow(2 * ashlar.GiB); err != nil {
		t.Fatal(err)
	}
	if _, _, err := dir.Grow(ashlar.GiB); !ashlar.Is(err, ashlar.Denied) || dir.Create(ashlar.GiB) != nil {
		t.Errorf("shrinking: %v", err)
	}
	d, err := diskmgr.Open(dir.File(), options().OpenOptions)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if l := d.Label(); l.Disk != before.Disk || l.Geometry.Data != before.Geometry.Data+ashlar.GiB {
		t.Errorf("%+v has become %+v", before, l)
	}

	if err := os.Remove(dir.File()); err != nil {
		t.Fatal(err)
	}
	_ = d.CheckOwner() // the label is still readable
	if state, _, _ := d.Health(); state != health.Fenced {
		t.Errorf("a disk whose file was deleted is %v", state)
	}
	if _, err := diskmgr.Claim(t.Context(), dir.File(), options()); !ashlar.Is(err, ashlar.NotFound) {
		t.Errorf("a claim without the file: %v", err)
	}
}
