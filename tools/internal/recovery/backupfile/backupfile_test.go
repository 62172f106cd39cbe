package backupfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestBackupRetention(t *testing.T) {
	dir := t.TempDir()
	kept := []string{"ashlar-a-29990102T000000.000Z.bak", "ashlar-a-manual.bak", "ashlar-b-20200101T000000.000Z.bak"}
	for _, name := range append([]string{"ashlar-a-20200101T000000.000Z.bak", "ashlar-a-29990101T000000.000Z.bak"}, kept...) {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	files := func() (names []string) {
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			names = append(names, e.Name())
		}
		return names
	}
	write := func(_ *os.File, w io.Writer) error { _, err := io.WriteString(w, "rows"); return err }
	before := files()
	if _, err := Rotate(dir, "a", 1, write, func(*os.File) error { return errors.New("damaged") }); err == nil || !slices.Equal(files(), before) {
		t.Fatalf("after a damaged backup: %v, %v", err, files())
	}
	path, err := Rotate(dir, "a", 2, write, func(*os.File) error { return nil })
	if err != nil || !slices.Equal(files(), append([]string{filepath.Base(path)}, kept...)) {
		t.Fatal(err, files())
	}
}

func TestOnlyAPrivateFileIsContinued(t *testing.T) {
	for name, c := range map[string]struct {
		leave func(from, to string) error
		want  string
	}{
		"its own":         {os.Rename, "rows"},
		"a hard link":     {os.Link, ""},
		"a symbolic link": {os.Symlink, ""},
		"a readable file": {func(from, to string) error { return errors.Join(os.Chmod(from, 0o644), os.Rename(from, to)) }, ""},
	} {
		dir := t.TempDir()
		file := filepath.Join(dir, "file")
		if err := errors.Join(os.WriteFile(file, []byte("rows"), 0o600), c.leave(file, filepath.Join(dir, ".backup.partial"))); err != nil {
			t.Fatal(err)
		}
		var got []byte
		read := func(f *os.File, _ io.Writer) (err error) { got, err = io.ReadAll(f); return err }
		if _, err := Rotate(dir, "a", 1, read, func(*os.File) error { return nil }); err != nil || string(got) != c.want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}
