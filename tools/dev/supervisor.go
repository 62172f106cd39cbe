package dev

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"ashlar/internal/subprocess"
)

const (
	restartPause = time.Second      // like RestartSec= of a unit
	stopTimeout  = 30 * time.Second // as long as systemd allows our services, but for gateways
)

// supervisor keeps child processes running, as systemd would: one that dies
// unasked is started again after a pause.
type supervisor struct {
	log     *slog.Logger
	program string // empty: the one that is running
	// enter calls a function where the named child shall live
	enter func(name string, f func()) error
	// stopTimeout is how long children may take to end
	stopTimeout time.Duration

	mu struct {
		sync.Mutex
		children map[string]*child
		closed   bool
	}
	wg sync.WaitGroup // one for each running child
}

type child struct {
	name    string
	args    []string
	logPath string

	wanted  bool                // under supervisor.mu
	process *subprocess.Process // nil while it is not running
	done    chan struct{}       // closed when process has ended and is nil again
}

func newSupervisor(log *slog.Logger, program string) *supervisor {
	s := &supervisor{log: log, program: program, stopTimeout: stopTimeout}
	s.enter = func(_ string, f func()) error { f(); return nil }
	s.mu.children = map[string]*child{}
	return s
}

// add makes a child known and starts it. Its output is appended to logPath.
func (s *supervisor) add(name, logPath string, args ...string) error {
	s.mu.Lock()
	c := &child{name: name, args: args, logPath: logPath}
	s.mu.children[name] = c
	s.mu.Unlock()
	return s.start(name)
}

// start starts a child that is not running; a running one is left alone.
func (s *supervisor) start(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.mu.children[name]
	if c == nil || s.mu.closed {
		return fmt.Errorf("no process %q", name)
	}
	c.wanted = true
	if c.process != nil {
		return nil
	}
	return s.forkLocked(c)
}

func (s *supervisor) forkLocked(c *child) (err error) {
	program := s.program
	if program == "" {
		if program, err = os.Executable(); err != nil {
			return err
		}
	}
	process, err := subprocess.Start(exec.Command(program, c.args...), subprocess.Options{
		Log:   c.logPath,
		Enter: func(fork func()) error { return s.enter(c.name, fork) },
	})
	if err != nil {
		return err
	}
	c.process, c.done = process, make(chan struct{})
	s.wg.Add(1)
	go s.watch(c, process, c.done)
	return nil
}

// watch waits for a child and starts it again if it is still wanted.
func (s *supervisor) watch(c *child, process *subprocess.Process, done chan struct{}) {
	defer s.wg.Done()
	err := process.Wait()
	s.mu.Lock()
	c.process = nil
	again := c.wanted && !s.mu.closed
	s.mu.Unlock()
	close(done)
	if !again {
		return
	}
	s.log.Warn("process ended; starting it again", "name", c.name, "pid", process.PID(), "error", err)
	time.Sleep(restartPause)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !c.wanted || s.mu.closed || c.process != nil {
		return
	}
	if err := s.forkLocked(c); err != nil {
		s.log.Error("process did not start", "name", c.name, "error", err)
	}
}

// kill ends a child with SIGKILL and keeps it down until start.
func (s *supervisor) kill(name string) error {
	s.mu.Lock()
	c := s.mu.children[name]
	if c == nil {
		s.mu.Unlock()
		return fmt.Errorf("no process %q", name)
	}
	c.wanted = false
	process, done := c.process, c.done
	s.mu.Unlock()
	if process == nil {
		return nil
	}
	if err := process.Signal(os.Kill); err != nil {
		return err
	}
	<-done
	return nil
}

// pids returns the process ids of the running children by name.
func (s *supervisor) pids() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := map[string]int{}
	for name, c := range s.mu.children {
		if c.process != nil {
			m[name] = c.process.PID()
		}
	}
	return m
}

// close asks the named children to end, in order, each group together, and
// kills what has not ended within stopTimeout.
func (s *supervisor) close(groups ...[]string) {
	s.mu.Lock()
	s.mu.closed = true
	s.mu.Unlock()
	for _, names := range groups {
		deadline := time.Now().Add(s.stopTimeout)
		for _, name := range names {
			s.signal(name, syscall.SIGTERM)
		}
		for _, name := range names {
			s.waitOrKill(name, deadline)
		}
	}
	for name := range s.pids() {
		s.signal(name, os.Kill)
	}
	s.wg.Wait()
}

// signal sends a signal to a child and reports whether it ran.
func (s *supervisor) signal(name string, sig os.Signal) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.mu.children[name]
	if c == nil || c.process == nil {
		return false
	}
	if err := c.process.Signal(sig); err != nil {
		s.log.Debug("signal", "name", name, "error", err)
		return false
	}
	return true
}

func (s *supervisor) waitOrKill(name string, deadline time.Time) {
	s.mu.Lock()
	var process *subprocess.Process
	if c := s.mu.children[name]; c != nil {
		process = c.process
	}
	s.mu.Unlock()
	if process != nil && !process.EndsWithin(time.Until(deadline)) {
		s.log.Warn("process did not end in time; killed", "name", name)
		process.Stop(os.Kill)
	}
}
