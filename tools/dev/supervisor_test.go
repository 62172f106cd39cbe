package dev

import (
	"log/slog"
	"os/exec"
	"syscall"
	"testing"

	"ashlar/internal/integrationtest"
)

// The thread that forks a child comes from the runtime's pool, so other goroutines may have forked on it.
func TestCloseEndsOnlyTheSupervisorsChildren(t *testing.T) {
	integrationtest.Needs(t, "sleep")
	t.Parallel()
	s := newSupervisor(slog.New(slog.DiscardHandler), "sleep")
	other := exec.Command("sleep", "0.3")
	other.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	s.enter = func(_ string, fork func()) error {
		err := other.Start()
		if err == nil {
			fork()
		}
		return err
	}
	if err := s.add("own", t.TempDir()+"/log", "3600"); err != nil {
		t.Fatal(err)
	}
	s.close()
	err := other.Wait()
	if left := s.pids(); err != nil || len(left) > 0 {
		t.Errorf("the other process: %v; still running: %v", err, left)
	}
}
