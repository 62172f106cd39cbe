package statedir

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/internal/integrationtest"
)

// A volume that fills up rejects new rows while deletes still have space, and releases its ballast when it is
// full.
func TestAVolumeFillsUp(t *testing.T) {
	integrationtest.Needs(t, "root")
	if os.Geteuid() != 0 {
		t.Skip("mounts a tmpfs: run it as root")
	}
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=48m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	d, err := Open(filepath.Join(dir, "ashlar"), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	fill := func(name string, bytes uint64) {
		t.Helper()
		if err := reserve(filepath.Join(dir, name), int64(bytes)); err != nil {
			t.Fatal(err)
		}
		if err := d.look(); err != nil {
			t.Fatal(err)
		}
	}
	ballast := filepath.Join(dir, "ashlar", ballastName)
	fill("some", 8*ashlar.MiB)
	if err := d.Room(); err != nil {
		t.Errorf("%v, with %+v", err, d.Usage())
	}
	if st, err := os.Stat(ballast); err != nil || blockdev.Reserved(st) < ashlar.MiB/2 || st.Size() > 0 {
		t.Errorf("the ballast: %+v, %v", st, err)
	}
	u := d.Usage()
	fill("more", u.Free-u.Reserve+ashlar.MiB)
	if err := d.Room(); !ashlar.Is(err, ashlar.Full) {
		t.Errorf("%v, with %+v", err, d.Usage())
	}
	fill("the rest", d.Usage().Free-8*ashlar.KiB)
	if _, err := os.Stat(ballast); !os.IsNotExist(err) {
		t.Errorf("the ballast is still there: %v", err)
	}
	for _, name := range []string{"more", "the rest"} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.look(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(ballast); err != nil || d.Room() != nil {
		t.Errorf("with free space again: ballast %v, Room %v", err, d.Room())
	}
}
