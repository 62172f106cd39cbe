package moments

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"ashlar"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func unpack(t *testing.T, dir string, archive map[string]string) {
	for name, content := range archive {
		path := filepath.Join(dir, name)
		check(t, os.MkdirAll(filepath.Dir(path), 0o700))
		check(t, os.WriteFile(path, []byte(content), 0o600))
		check(t, os.Chtimes(path, time.Time{}, time.Unix(1, 0))) // the clock of files may not have moved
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
	unpack(t, dir, map[string]string{"meta/" + name: name, "meta/fixed": name, "tls/" + name: name})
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
