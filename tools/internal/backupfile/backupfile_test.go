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
	write := func(w io.Writer) error { _, err := io.WriteString(w, "rows"); return err }
	before := files()
	if _, err := Rotate(dir, "a", 1, write, func(*os.File) error { return errors.New("damaged") }); err == nil || !slices.Equal(files(), before) {
		t.Fatalf("after a damaged backup: %v, %v", err, files())
	}
	path, err := Rotate(dir, "a", 2, write, func(*os.File) error { return nil })
	if err != nil || !slices.Equal(files(), append([]string{filepath.Base(path)}, kept...)) {
		t.Fatal(err, files())
	}
}
