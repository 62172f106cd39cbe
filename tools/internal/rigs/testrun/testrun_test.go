package testrun

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"ashlar/internal/integrationtest"
)

func TestChildrenEndWithTheCommand(t *testing.T) {
	integrationtest.Needs(t, "a shell")
	for name, test := range map[string]struct {
		then     string
		exitCode int
	}{"it exits": {"exit 3", 3}, "its context ends": {"wait", -1}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := syscall.Mkfifo(filepath.Join(dir, "pipe"), 0o600); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			ended := make(chan Result, 1)
			go func() {
				script := "exec >pipe 2>&1; sleep 3600 & echo; " + test.then
				r, err := Command{Args: []string{"sh", "-c", script}, Dir: dir, Log: io.Discard}.Run(ctx)
				if err != nil {
					t.Error(err)
				}
				ended <- r
			}()
			pipe, err := os.Open(filepath.Join(dir, "pipe"))
			if err != nil {
				t.Fatal(err)
			}
			defer pipe.Close()
			if _, err := pipe.Read(make([]byte, 1)); err != nil { // the child exists
				t.Fatal(err)
			}
			if test.exitCode < 0 {
				cancel()
			}
			if r := <-ended; r.ExitCode != test.exitCode {
				t.Errorf("exit code %d, want %d", r.ExitCode, test.exitCode)
			}
			if _, err := io.ReadAll(pipe); err != nil { // it returns once the child has ended
				t.Error(err)
			}
		})
	}
}
