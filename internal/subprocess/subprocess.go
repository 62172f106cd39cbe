// Package subprocess starts, watches and stops a server as a child process.
//
// The child never outlives its parent: the kernel kills it when the parent ends. It has a process
// group of its own, so Ctrl-C reaches only the parent, which can then stop its children in order.
//
// The package does not know what it runs, and restarts nothing. Dev clusters, benchmarks and test
// rigs build their clusters from it, each with its own signals and timeouts.
package subprocess

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
)

// logTailBytes is how much of the log Failure quotes.
const logTailBytes = 2000

// Options says where a process runs and where its output goes. With the zero value, the output goes
// where the command says.
type Options struct {
	// Log is a file to which standard output and standard error are appended.
	Log string
	// ReadyLine says that the process prints one line on standard output when it is ready.
	// Process.ReadyLine returns that line, and the rest of standard output is discarded.
	ReadyLine bool
	// Enter, if set, moves the calling thread to where the process is to run, such as a network
	// namespace, and calls fork there. It either calls fork or returns an error.
	Enter func(fork func()) error
}

// Process is a child that was started. It is safe for concurrent use.
type Process struct {
	cmd *exec.Cmd
	log string

	done chan struct{} // closed when the process has ended and err is set
	err  error

	ready   chan struct{} // closed when line and lineErr are set
	line    []byte
	lineErr error
}

// Start starts a command and keeps the other settings of its SysProcAttr. The caller must not wait
// for the command itself, and may read its ProcessState once the process has ended.
func Start(cmd *exec.Cmd, opt Options) (*Process, error) {
	p := &Process{cmd: cmd, log: opt.Log, done: make(chan struct{}), ready: make(chan struct{})}
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid, cmd.SysProcAttr.Pdeathsig = true, syscall.SIGKILL
	if opt.Log != "" {
		log, err := os.OpenFile(opt.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return nil, err
		}
		defer log.Close() // the child has its own copy
		cmd.Stdout, cmd.Stderr = log, log
	}
	if opt.ReadyLine {
		out, in, err := os.Pipe()
		if err != nil {
			return nil, err
		}
		defer in.Close()
		cmd.Stdout = in
		go p.readLine(out)
	}
	forked := make(chan error)
	go p.run(opt.Enter, forked)
	if err := <-forked; err != nil {
		return nil, err
	}
	return p, nil
}

// run forks the process and waits for it. The kernel sends the parent-death signal when the thread
// that forked ends, so run keeps its thread for as long as the process lives.
func (p *Process) run(enter func(fork func()) error, forked chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread() // a locked thread would end, and so kill what others have forked on it
	var err error
	fork := func() { err = p.cmd.Start() }
	if enter == nil {
		fork()
	} else if failure := enter(fork); failure != nil {
		err = failure
	}
	forked <- err
	if err != nil {
		return
	}
	p.err = p.cmd.Wait()
	close(p.done)
}

// readLine ends when no process has the other end of the pipe any more.
func (p *Process) readLine(out *os.File) {
	defer out.Close()
	p.line, p.lineErr = bufio.NewReader(out).ReadBytes('\n')
	close(p.ready)
	_, _ = io.Copy(io.Discard, out) // a full pipe would block the process, and a closed one would kill it
}

// ReadyLine waits for the line that Options.ReadyLine announces. It returns io.EOF if the process
// ends without one.
func (p *Process) ReadyLine(ctx context.Context) ([]byte, error) {
	select {
	case <-p.ready:
		return p.line, p.lineErr
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Ended reports whether the process has ended.
func (p *Process) Ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// EndsWithin waits until the process has ended, but at most for timeout, and reports whether it has.
func (p *Process) EndsWithin(timeout time.Duration) bool {
	select {
	case <-p.done:
	case <-time.After(timeout):
	}
	return p.Ended()
}

// Wait waits until the process has ended, and returns the result of exec.Cmd.Wait.
func (p *Process) Wait() error {
	<-p.done
	return p.err
}

// State waits until the process has ended, and says how it did.
func (p *Process) State() *os.ProcessState {
	<-p.done
	return p.cmd.ProcessState
}

// Signal sends a signal. It returns os.ErrProcessDone if the process has ended.
func (p *Process) Signal(signal os.Signal) error { return p.cmd.Process.Signal(signal) }

// Stop sends a signal, unless the process has ended, and waits until it has.
func (p *Process) Stop(signal os.Signal) {
	_ = p.Signal(signal) // it may have ended already
	<-p.done
}

// Failure adds the end of Options.Log to an error.
func (p *Process) Failure(err error) error {
	text, _ := os.ReadFile(p.log) // the error stands without it
	return fmt.Errorf("%w; it printed: %s", err, text[max(0, len(text)-logTailBytes):])
}
