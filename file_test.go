package ashlar

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestAFailedReplacementKeepsTheOldFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "state")
	if err := WriteFile(path, []byte("old"), 0o640); err != nil {
		t.Fatal(err)
	}
	err := ReplaceFile(path, 0o600, func(f *os.File) error {
		_, err := f.WriteString("half")
		return errors.Join(err, io.ErrUnexpectedEOF)
	})
	if !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatalf("got %v", err)
	}
	content, _ := os.ReadFile(path)
	info, _ := os.Stat(path)
	files, _ := os.ReadDir(dir)
	if string(content) != "old" || info.Mode() != 0o640 || len(files) != 1 {
		t.Fatalf("content %q, mode %v, files %v", content, info.Mode(), files)
	}
	if err := errors.Join(RenameFile(path, path+"2"), RemoveFile(path+"2")); err != nil {
		t.Fatal(err)
	}
	if files, _ = os.ReadDir(dir); len(files) != 0 {
		t.Errorf("left: %v", files)
	}
}

func TestEveryNewDirectoryIsSyncedInItsParent(t *testing.T) {
	top := t.TempDir()
	var synced []string
	dirs := Directories{os.Stat, os.MkdirAll, func(path string) error {
		if entries, _ := os.ReadDir(path); len(entries) == 1 {
			synced = append(synced, path)
		}
		return nil
	}}
	for range 2 { // the second time, nothing is new
		if err := dirs.Make(top+"/state/daemon/", 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if want := []string{top + "/state", top}; !slices.Equal(synced, want) {
		t.Errorf("synced %q, want %q", synced, want)
	}
	if err := errors.Join(MakeDir(top+"/a/b", 0o700), WriteFile(top+"/a/b/file", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if MakeDir(top+"/a/b/file", 0o700) == nil {
		t.Error("a file passes for a directory")
	}
}

func TestANewDirectoryIsSyncedItselfIfItsParentIsUnreadable(t *testing.T) {
	top := t.TempDir()
	var synced []string
	dirs := Directories{os.Stat, os.MkdirAll, func(path string) error {
		if path == top {
			return os.ErrPermission
		}
		synced = append(synced, path)
		return nil
	}}
	if err := dirs.Make(top+"/state", 0o700); err != nil || !slices.Equal(synced, []string{top + "/state"}) {
		t.Errorf("synced %q: %v", synced, err)
	}
}
