package local

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/internal/moments"
	"ashlar/tools/internal/recovery"
)

// An empty destination does not help if the backup itself is the mixture.
func TestABackupThatWasWrittenOverAnother(t *testing.T) {
	source, backup := t.TempDir(), t.TempDir()
	for range 2 {
		run, err := moments.Daemon.Begin(source)
		if err != nil {
			t.Fatal(err)
		}
		run.Close()
		copyOver(t, source, backup)
	}
	r := &Recovery{Run: recovery.Run{Out: io.Discard}}
	err := r.returnDirs([]string{backup})
	if err == nil {
		t.Fatal("the mixture was accepted")
	}
	pattern, remedy := "daemon.moment-*", "rsync -a --delete"
	if next := r.Explain(err).Next; !strings.Contains(next, pattern) || !strings.Contains(next, remedy) {
		t.Errorf("the advice is %q", next)
	}
	if stamps, _ := filepath.Glob(filepath.Join(backup, pattern)); len(stamps) != 2 {
		t.Errorf("the advice has the operator count %q", stamps)
	}
}

func copyOver(t *testing.T, source, target string) {
	entries, err := os.ReadDir(source)
	for _, e := range entries {
		content, errRead := os.ReadFile(filepath.Join(source, e.Name()))
		err = errors.Join(err, errRead, os.WriteFile(filepath.Join(target, e.Name()), content, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
}
