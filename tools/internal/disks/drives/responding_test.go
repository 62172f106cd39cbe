package drives

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/internal/timedpath"
)

// whileOverdue runs a test while a lookup of a new directory disk has timed out.
func whileOverdue(t *testing.T, test func(t *testing.T, h Host, slow string)) {
	slow := filepath.Join(t.TempDir(), "slow")
	must(t, os.Mkdir(slow, 0o755))
	must(t, os.WriteFile(filepath.Join(slow, diskmgr.DiskFile), nil, 0o600))
	synctest.Test(t, func(t *testing.T) {
		responds := make(chan bool)
		defer close(responds)
		if _, err := timedpath.Look(slow, func(string) (bool, error) { return <-responds, nil }); !errors.Is(err, timedpath.ErrNoResponse) {
			t.Fatal(err)
		}
		test(t, Host{Config: daemon.Config{Disks: []string{slow}}, Out: io.Discard}, slow)
	})
}

func TestATimeoutDoesNotAllowASecondDiskOnAFileSystem(t *testing.T) {
	whileOverdue(t, func(t *testing.T, h Host, slow string) {
		for _, second := range []string{t.TempDir(), "/proc"} { // the slow path may be a link to another file system
			_, err := (&Claim{Host: h}).prepare(t.Context(), ashlar.ClusterID{}, second)
			if !errors.Is(err, timedpath.ErrNoResponse) || !Missing(filepath.Join(second, diskmgr.DiskFile)) {
				t.Errorf("a disk in %s while %s hangs: %v", second, slow, err)
			}
		}
	})
}

func TestATimeoutKeepsTheEntryOfTheSuccessor(t *testing.T) {
	whileOverdue(t, func(t *testing.T, h Host, slow string) {
		h.ConfigFile = filepath.Join(t.TempDir(), "daemon.toml")
		must(t, os.WriteFile(h.ConfigFile, []byte(`disks = ["`+slow+`"]`), 0o600))
		file := filepath.Join(slow, diskmgr.DiskFile)
		h.expectRemoval(t.Context(), file, file)
		if got := FollowDisks(h.ConfigFile, nil)(); !slices.Equal(got, []string{slow}) {
			t.Errorf("the entries are %q", got)
		}
	})
}
