package ashlar

import (
	"errors"
	"io"
	"os"
	"path/filepath"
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
