package container

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/internal/timedpath"
	"ashlar/tools/internal/setup"
)

// withDrives returns a container that has further drives, and the paths of their copies.
func withDrives(t *testing.T, keyring string, copies ...string) (c *container, paths []string) {
	c = usedContainer(t, keyring, keyring)
	t.Cleanup(func() { runningCopies.Store(nil) })
	for _, text := range copies {
		drive := t.TempDir()
		c.drives, paths = append(c.drives, drive+"/disks"), append(paths, drive+"/keyring.copy")
		check(t, os.Mkdir(drive+"/disks", 0o700))
		check(t, os.WriteFile(drive+"/keyring.copy", []byte(text), 0o600))
	}
	return c, paths
}

func fileHas(path, want string) bool {
	text, _ := os.ReadFile(path)
	return string(text) == want
}

func TestKeyringCopyIsRepeatedUntilItIsWritten(t *testing.T) {
	a, b := newKeyLine(t, "a"), newKeyLine(t, "b")
	for _, fault := range []string{"failing", "not mounted"} {
		synctest.Test(t, func(t *testing.T) {
			c, paths := withDrives(t, a, "", "")
			fail := func() {
				check(t, os.Remove(paths[0]))
				if fault == "failing" {
					check(t, os.Mkdir(paths[0], 0o700))
				} else {
					check(t, os.Remove(c.drives[0]))
				}
			}
			fail()
			check(t, c.copyKeyringToDrives(t.Context()))

			// The drive does not hold up a new key, and the status shows it.
			check(t, os.WriteFile(c.ConfigPath(setup.KeyringFile), []byte(a+b), 0o600))
			check(t, CopyKeyring())
			time.Sleep(3*keyringCopyEvery + time.Second)
			if shown := strings.Contains(KeyringProblem(), paths[0]); shown != (fault == "failing") || !fileHas(paths[1], a+b) {
				t.Errorf("%s: the status has %q", fault, KeyringProblem())
			}

			check(t, os.RemoveAll(paths[0]))
			check(t, os.MkdirAll(c.drives[0], 0o700))
			time.Sleep(keyringCopyEvery)
			if !fileHas(paths[0], a+b) || KeyringProblem() != "" || len(c.Record.Container.KeyringCopies) != 2 {
				t.Errorf("%s: not copied after the repair: %q", fault, KeyringProblem())
			}
			fail()
			if CopyKeyring() == nil {
				t.Errorf("%s: a new key does not wait for the repaired drive", fault)
			}
		})
	}
}

func TestOlderKeyringCopyNeverWins(t *testing.T) {
	a, b, c := newKeyLine(t, "a"), newKeyLine(t, "b"), newKeyLine(t, "c")
	for name, s := range map[string]struct {
		keyring, copy, want string
		problem, kept       bool
	}{
		"added":               {keyring: a + b, copy: a, want: a + b},
		"removed":             {keyring: b, copy: a + b, want: b, kept: true},
		"went back":           {keyring: a, copy: a + b, want: a + b},
		"went back, a is out": {keyring: a + b, copy: b + c, want: b + c, problem: true},
		"damaged":             {keyring: "garbage", copy: a, want: a},
	} {
		box, paths := withDrives(t, a, s.copy)
		check(t, os.WriteFile(box.ConfigPath(setup.KeyringFile), []byte(s.keyring), 0o600))
		check(t, box.copyKeyringToDrives(t.Context()))
		kept, _ := filepath.Glob(paths[0] + ".before-*")
		if !fileHas(paths[0], s.want) || (KeyringProblem() != "") != s.problem || (len(kept) > 0) != s.kept {
			t.Errorf("%s: the copy is as wanted: %v; kept %q; the status has %q", name, fileHas(paths[0], s.want), kept, KeyringProblem())
		}
	}

	box, paths := withDrives(t, a, a, a+b)
	if err := box.checkNoNewerCopy([]byte(a)); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), paths[1]) {
		t.Errorf("a recovery from the older copy: %v", err)
	}
	check(t, box.checkNoNewerCopy([]byte(a+b)))
}

func TestAStartLeavesTheCopyOnAHangingDriveAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newKeyLine(t, "a")
		c, paths := withDrives(t, a, "", "")
		responds := make(chan struct{})
		defer close(responds)
		_, _ = timedpath.Look(filepath.Dir(paths[0]), func(string) (any, error) { <-responds; return nil, nil }) // it times out
		if files := c.keyringFiles(); slices.Contains(files, paths[0]) || !slices.Contains(files, paths[1]) {
			t.Errorf("it would seal %q", files)
		}
		check(t, c.copyKeyringToDrives(t.Context()))
		check(t, CopyKeyring())
		if !fileHas(paths[0], "") || !fileHas(paths[1], a) {
			t.Error("want a copy only on the drive that responds")
		}
	})
}

func TestACopyOnAHangingDriveCountsAsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newKeyLine(t, "a")
		c, paths := withDrives(t, a, a)
		responds := make(chan struct{})
		defer close(responds)
		_, _ = timedpath.Look(filepath.Dir(paths[0]), func(string) (any, error) { <-responds; return nil, nil }) // it times out
		c.env.keyring = &givenKeyring{path: "/run/secrets/keyring"}                                              // perhaps a mount of that copy
		if !c.keyringMayBeNamed() {
			t.Error("the keyring would be sealed with its own key")
		}
	})
}
