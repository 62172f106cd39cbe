package dev

import (
	"log/slog"
	"os/exec"
	"syscall"
	"testing"
)

// The supervisor's thread comes from the runtime's pool, so other goroutines may have forked on it.
func TestCloseEndsOnlyTheSupervisorsChildren(t *testing.T) {
	t.Parallel()
	s := newSupervisor(slog.New(slog.DiscardHandler), "sleep")
	if err := s.add("own", t.TempDir()+"/log", "3600"); err != nil {
		t.Fatal(err)
	}
	other, started := exec.Command("sleep", "0.3"), make(chan error)
	other.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	s.spawn <- func() { started <- other.Start() }
	err := <-started
	if s.close(); err == nil {
		err = other.Wait()
	}
	if left := s.pids(); err != nil || len(left) > 0 {
		t.Errorf("the other process: %v; still running: %v", err, left)
	}
}
