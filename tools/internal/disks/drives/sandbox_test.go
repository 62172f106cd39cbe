package drives

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ashlar/diskmgr"
	"ashlar/tools/internal/config/fileaccess"
)

func TestAFileSystemThatTheDaemonDoesNotSee(t *testing.T) {
	file, sandbox := filepath.Join(t.TempDir(), diskmgr.DiskFile), t.TempDir()
	create := func(path string) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	create(file)
	if hiddenBelow("/proc/self/root", file) {
		t.Error("a restart is needed although the daemon sees the file")
	}
	if !hiddenBelow(sandbox, file) {
		t.Error("no restart is needed although the daemon sees no file")
	}
	create(filepath.Join(sandbox, file))
	if !hiddenBelow(sandbox, file) {
		t.Error("no restart is needed although the daemon sees the file of the failed disk")
	}
}

func TestRestoredDirectoriesAreClosed(t *testing.T) {
	dir, dropIns := t.TempDir(), t.TempDir()
	file := Resolve(dir)
	owner, stranger := fileaccess.Account{UID: strconv.Itoa(os.Geteuid())}, fileaccess.Account{UID: "4711"}
	readWritePaths := ""
	want := func(when string, account fileaccess.Account, files ...string) {
		if got := closedFiles([]string{dir, os.DevNull}, account, dropIns, readWritePaths); !slices.Equal(got, files) {
			t.Errorf("%s: got %q, want %q", when, got, files)
		}
	}
	create := func(path string) {
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want("without a disk file", owner)
	create(file)
	want("without a drop-in", owner, file)
	link := filepath.Join(t.TempDir(), "my disks")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	for _, readWritePaths = range []string{dir + "\n", "/absent -" + filepath.Dir(dir), `"-` + link + `"`, "/"} {
		want("with the override "+readWritePaths, owner)
		want("with another owner and the override "+readWritePaths, stranger, file)
	}
	readWritePaths = dropIns + " " + strings.TrimSuffix(file, filepath.Ext(file))
	create(strings.TrimSuffix(file, filepath.Ext(file))) // a prefix of the name, but no parent
	want("with an override for other paths", owner, file)
	create(filepath.Join(dropIns, dropInName(filepath.Dir(file))))
	want("with a drop-in", owner)
	want("with another owner", stranger, file)
}
