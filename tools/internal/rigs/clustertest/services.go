package clustertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"ashlar/internal/subprocess"
)

// Services runs the processes of a cluster whose test starts and stops each of them itself, for
// example to replace its binary. Unlike in dev.Processes, one that ends stays down.
type Services struct {
	t       testing.TB
	dir     string
	running map[string]*subprocess.Process
}

// NewServices returns an empty set. The logs go into the existing folder "log" of clusterDir, where
// devtest.PrintLogs finds them.
func NewServices(t testing.TB, clusterDir string) *Services {
	return &Services{t: t, dir: clusterDir, running: map[string]*subprocess.Process{}}
}

// Start runs a command under a name, until Stop or the end of the test.
func (s *Services) Start(name string, cmd *exec.Cmd) {
	s.t.Helper()
	p, err := subprocess.Start(cmd, subprocess.Options{Log: filepath.Join(s.dir, "log", name+".log")})
	if err != nil {
		s.t.Fatal(err)
	}
	s.running[name] = p
	s.t.Cleanup(func() { s.Stop(os.Kill, name) })
}

// Stop ends those of the named processes that run, one after another.
func (s *Services) Stop(signal os.Signal, names ...string) {
	for _, name := range names {
		if p := s.running[name]; p != nil {
			p.Stop(signal)
			delete(s.running, name)
		}
	}
}
