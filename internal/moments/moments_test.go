package moments

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, dir string, files map[string]string) {
	for name, content := range files {
		path := filepath.Join(dir, name)
		check(t, os.MkdirAll(filepath.Dir(path), 0o700))
		check(t, os.WriteFile(path, []byte(content), 0o600))
	}
}

func unpack(t *testing.T, dir string, archive map[string]string) {
	write(t, dir, archive)
	for name := range archive {
		check(t, os.Chtimes(filepath.Join(dir, name), time.Time{}, time.Unix(1, 0)))
	}
}

func pack(t *testing.T, dir string) map[string]string {
	archive := map[string]string{}
	check(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		archive[name] = string(content)
		return err
	}))
	return archive
}

// use replaces the files of a store, and then stops or crashes.
func use(t *testing.T, dir, name string, stops bool) {
	check(t, Daemon.Check(dir))
	run, err := Daemon.Begin(dir)
	check(t, err)
	defer run.Close()
	check(t, os.RemoveAll(dir+"/meta"))
	write(t, dir, map[string]string{"meta/" + name: name, "meta/fixed": name, "tls/" + name: name})
	if stops {
		check(t, run.Stopped())
	}
	if Daemon.CopiedInUse(dir) {
		t.Error("the original counts as a copy")
	}
}

func TestAnArchiveOverAUsedDirectory(t *testing.T) {
	for n := range 16 {
		stopped, complete, sameStore, targetStopped := n&1 != 0, n&2 != 0, n&4 != 0, n&8 != 0
		t.Run(fmt.Sprint(stopped, complete, sameStore, targetStopped), func(t *testing.T) {
			dir := t.TempDir()
			use(t, dir, "early", stopped)
			archive, want := pack(t, dir), pack(t, dir+"/meta")
			if !complete {
				archive["meta/early"] = "e"
			}
			if !sameStore {
				dir = t.TempDir()
			}
			use(t, dir, "late", targetStopped)
			unpack(t, dir, archive)
			found, err := Find(dir, dir+"/absent")
			if err != nil || len(found) != 1 || found[0].Exact != (stopped && complete) || !ashlar.Is(Daemon.Check(dir), ashlar.Denied) {
				t.Fatalf("%+v, %v", found, err)
			}
			if !found[0].Exact {
				clear(want)
			}
			keptIn, err := found[0].Return()
			check(t, err)
			if got := pack(t, dir+"/meta"); !maps.Equal(got, want) || pack(t, keptIn)["meta/late"] == "" || pack(t, dir)["tls/late"] == "" {
				t.Errorf("the directory has %v", pack(t, dir))
			}
			if Daemon.CopiedInUse(dir) == stopped {
				t.Errorf("CopiedInUse is %v", stopped)
			}
			use(t, dir, "next", true)
			if Daemon.UncheckedCopy(dir) == stopped {
				t.Errorf("after a run, UncheckedCopy is %v", stopped)
			}
			check(t, Daemon.CopyChecked(dir))
			if Daemon.UncheckedCopy(dir) {
				t.Error("the copy stays unchecked")
			}
		})
	}
}

func TestAnArchiveOverARunningService(t *testing.T) {
	dir := t.TempDir()
	use(t, dir, "early", true)
	archive := pack(t, dir)
	run, err := Daemon.Begin(dir)
	check(t, err)
	defer run.Close()
	unpack(t, dir, archive)
	found, err := Find(dir)
	check(t, err)
	if _, err := found[0].Return(); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("its files were moved: %v", err)
	}
	if run.Stopped() == nil || Daemon.Check(dir) == nil {
		t.Error("the stop has hidden the mixture")
	}
}

func TestACopyDuringAStop(t *testing.T) {
	source, target := t.TempDir(), t.TempDir()
	use(t, source, "early", false)
	archive := pack(t, source)
	use(t, source, "late", true)
	archive["daemon.inventory"] = pack(t, source)["daemon.inventory"]
	unpack(t, target, archive)
	if !Daemon.CopiedInUse(target) {
		t.Error("it counts as the copy of a stopped daemon")
	}
}

func TestARestoreThatLeavesTheStamp(t *testing.T) {
	dir := t.TempDir()
	use(t, dir, "early", false)
	inv, err := Daemon.readInventory(dir)
	check(t, err)
	inv.Time = inv.Time.Add(-time.Hour)
	check(t, Daemon.writeInventory(dir, inv))
	unpack(t, dir, map[string]string{"meta/restored": ""})
	if hasBirthTimes := inv.Identity[0] != 0; Daemon.CopiedInUse(dir) != hasBirthTimes {
		t.Errorf("CopiedInUse is %v", !hasBirthTimes)
	}
}

func TestACopyWithoutBirthTimes(t *testing.T) {
	t.Cleanup(func() { statx = unix.Statx })
	statx = func(dir int, path string, flags, mask int, st *unix.Statx_t) error {
		err := unix.Statx(dir, path, flags, mask, st)
		st.Mask &^= unix.STATX_BTIME
		return err
	}
	source, target := t.TempDir(), t.TempDir()
	use(t, source, "early", false)
	time.Sleep(20 * time.Millisecond) // file times advance in ticks
	archive := pack(t, source)
	write(t, target, archive)
	for name := range archive {
		info, err := os.Stat(filepath.Join(source, name))
		check(t, err)
		check(t, os.Chtimes(filepath.Join(target, name), time.Time{}, info.ModTime()))
	}
	if !Daemon.CopiedInUse(target) {
		t.Error("a copy that keeps modification times counts as the original")
	}
}
