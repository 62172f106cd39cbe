package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/internal/moments"
	"ashlar/tools/internal/cli/exit"
)

func TestRecoverStateDir(t *testing.T) {
	t.Parallel()
	dir, backup := t.TempDir(), t.TempDir()
	for _, used := range []string{dir, backup} {
		service, err := moments.Daemon.Begin(used)
		if err != nil {
			t.Fatal(err)
		}
		service.Close()
	}
	files, err := os.ReadDir(backup)
	for _, f := range files {
		err = errors.Join(err, os.Rename(filepath.Join(backup, f.Name()), filepath.Join(dir, f.Name())))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		flag string
		code int
		says string
	}{
		{"--state-dir=" + dir + "/mistyped", exit.Usage, "name the dir of a daemon.toml"},
		{"--backup=" + dir + "/mistyped", exit.Usage, "`ashlar backup create`"},
		{"--dry-run", 0, `"next":"ashlar recover --state-dir=`},
		{"--dry-run=false", exit.Rejected, `"changed":true`},
		{"--dry-run", exit.Rejected, "--placement ADDRESSES"},
	} {
		if out, code := ashlarRun(t, "recover", "--json", "--state-dir", dir, step.flag); code != step.code || !strings.Contains(out, step.says) {
			t.Fatalf("%s: exit code %d, want %d and %q in:\n%s", step.flag, code, step.code, step.says, out)
		}
	}
}
