//go:build integration

package snapshots

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
)

// The services of a server.
const (
	placementService = "placement"
	daemonService    = "daemon"
	gatewayService   = "gateway"
)

const (
	restartPause = time.Second
	stopTimeout  = 30 * time.Second
	// timerSlack lets the kernel combine the wake-ups of a service, on which an idle one spends most of its CPU time.
	timerSlack = 10 * time.Millisecond
	// exitRejected ends a command that is unsafe, and a member that the quorum rejects.
	exitRejected = 3
)

// service runs a process as its systemd unit would: one that fails is started again.
type service struct {
	kind    string
	args    []string
	logPath string
	cpu     *atomic.Int64 // gets the nanoseconds of each process that ends

	process atomic.Pointer[os.Process]
	cancel  context.CancelFunc
	ended   chan struct{} // nil before the first start
}

func (s *service) running() bool {
	select {
	case <-s.ended:
		return false
	default:
		return s.ended != nil
	}
}

func (s *service) start() {
	if s.running() {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	s.cancel, s.ended = cancel, ended
	go func() {
		defer close(ended)
		// The process is killed when the thread that forked it ends, so it never outlives the test.
		runtime.LockOSThread()
		_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0) // only saves CPU time
		for s.runOnce(ctx) && ashlar.Sleep(ctx, restartPause) == nil {
		}
	}()
}

// runOnce reports whether the process is to be started again.
func (s *service) runOnce(ctx context.Context) bool {
	log, err := os.OpenFile(s.logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return true
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, s.args[0], s.args[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopTimeout
	if err := cmd.Start(); err != nil {
		fmt.Fprintln(log, "the process did not start:", err)
		return true
	}
	s.process.Store(cmd.Process)
	_ = cmd.Wait() // ProcessState has the result
	state := cmd.ProcessState
	used := state.UserTime() + state.SystemTime()
	s.cpu.Add(int64(used))
	fmt.Fprintf(log, "%s the process ended: %v, CPU %v\n", time.Now().UTC().Format(time.RFC3339Nano), state, used)
	return !state.Success() && (s.kind != placementService || state.ExitCode() != exitRejected)
}

func (s *service) signal(sig syscall.Signal) {
	if p := s.process.Load(); p != nil {
		_ = p.Signal(sig) // it may have ended
	}
}

// paused reports whether no thread of the process can run.
func (s *service) paused() bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", s.process.Load().Pid))
	for _, thread := range threads {
		if status, err := os.ReadFile(thread); err == nil && !strings.Contains(string(status), "State:\tT") {
			return false
		}
	}
	return true
}

func startServices(services ...*service) {
	for _, s := range services {
		s.start()
	}
}

// stopServices ends services together, with SIGTERM.
func stopServices(services ...*service) {
	for _, s := range services {
		if s.running() {
			s.cancel()
		}
	}
	for _, s := range services {
		if s.running() {
			<-s.ended
		}
	}
}

// killServices ends services as a power cut does.
func killServices(services ...*service) {
	for _, s := range services {
		s.signal(syscall.SIGKILL)
	}
	stopServices(services...)
}
