package container

// A container cannot end while one of its threads waits for a drive: process 1 waits for all others in the kernel's
// zap_pid_ns_processes, and execve waits for the other threads too. So the runtime's restart policy cannot replace
// services that end while a drive hangs. They run in a child process, and the container's own process replaces it.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ashlar/tools/internal/cli/exit"
)

const (
	// childVariable marks the child. Its descriptor childPipe is a pipe, which is closed at its death.
	childVariable = "ASHLAR_CONTAINER_CHILD"
	childPipe     = 3
	// restartCode is the exit code of a child that wants a successor.
	restartCode = 75
	// endWait is how long a dead child may take to end before it counts as waiting for a drive.
	endWait = 5 * time.Second
	// Each dead child keeps its memory, so the pause between short runs grows up to pauseMax.
	pauseMax = 5 * time.Minute
)

var errCannotEnd = errors.New("the services have stopped, but the container cannot end until a hanging drive responds or is pulled. " +
	"A new container can use the volume and the other disks now")

// IsChild reports whether RunChild has started this process, which must then call fdrelease.AtDeath. The first call
// removes the mark from the environment.
func IsChild() bool { return isChild() }

var isChild = sync.OnceValue(func() bool {
	if os.Getenv(childVariable) == "" {
		return false
	}
	syscall.CloseOnExec(childPipe)
	os.Unsetenv(childVariable)
	return true
})

// RunChild runs this program with a command line that calls Serve, and returns its exit code. It starts the
// command again if that asks for it, or if the container could not end. The end of ctx stops the command.
func RunChild(ctx context.Context, args, environ []string, dir string) error {
	runtime.LockOSThread() // the child is killed when the thread ends that has started it
	defer runtime.UnlockOSThread()
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGHUP, syscall.SIGQUIT) // they reload the gateway's files, and print all stacks
	defer signal.Stop(signals)
	var left []*child // dead, but still in the kernel
	var pause time.Duration
	for {
		began := time.Now()
		c, err := startChild(args, environ, dir)
		if err != nil {
			return fmt.Errorf("start the services: %w", err)
		}
		c.awaitDeath(ctx, signals)
		left = awaitEnds(append(left, c))
		switch stopped := ctx.Err() != nil; {
		case len(left) > 0 && stopped:
			return errCannotEnd
		case len(left) > 0:
			if time.Since(began) > pauseMax {
				pause = 0
			}
			fmt.Fprintf(os.Stderr, "The services start again in this container in %v, because it cannot end while a drive hangs.\n", pause)
			wait := time.After(pause)
			pause = min(2*pause+endWait, pauseMax)
			select {
			case <-wait:
			case <-left[0].ended:
			case <-ctx.Done():
				return errCannotEnd
			}
		case stopped || c.cmd.ProcessState.ExitCode() != restartCode:
			return c.result(stopped)
		}
	}
}

// child is one run of the services. startChild's goroutines close both channels.
type child struct {
	cmd *exec.Cmd
	// dead means that it runs no more code, and has no descriptors. ended means that the kernel has removed it.
	dead, ended chan struct{}
}

func startChild(args, environ []string, dir string) (*child, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer writer.Close()
	c := &child{dead: make(chan struct{}), ended: make(chan struct{}), cmd: &exec.Cmd{
		Path: program, Args: args, Env: append(slices.Clip(environ), childVariable+"=true"), Dir: dir,
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, ExtraFiles: []*os.File{writer},
		SysProcAttr: &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL},
	}}
	if err := c.cmd.Start(); err != nil {
		return nil, errors.Join(err, reader.Close())
	}
	go func() {
		defer close(c.dead)
		defer reader.Close()
		_, _ = io.Copy(io.Discard, reader) // nothing is written
	}()
	go func() { // ends when the drive responds
		defer close(c.ended)
		_ = c.cmd.Wait() // ProcessState has the result
		// Process 1 inherits the child's fd-release, which is the rest of its process group.
		for err := error(nil); err == nil || err == unix.EINTR; {
			_, err = unix.Wait4(-c.cmd.Process.Pid, nil, 0, nil)
		}
	}()
	return c, nil
}

// awaitDeath passes signals on meanwhile.
func (c *child) awaitDeath(ctx context.Context, signals <-chan os.Signal) {
	defer context.AfterFunc(ctx, func() { _ = c.cmd.Process.Signal(syscall.SIGTERM) })() // it may have ended
	for {
		select {
		case s := <-signals:
			_ = c.cmd.Process.Signal(s)
		case <-c.dead:
			return
		}
	}
}

// awaitEnds returns the dead children that do not end within endWait.
func awaitEnds(dead []*child) []*child {
	limit, cancel := context.WithTimeout(context.Background(), endWait)
	defer cancel()
	for _, c := range dead {
		select {
		case <-c.ended:
		case <-limit.Done():
		}
	}
	return slices.DeleteFunc(dead, func(c *child) bool {
		select {
		case <-c.ended:
			return true
		default:
			return false
		}
	})
}

// result is the exit code of a child that has ended, as a runtime would report it.
func (c *child) result(stopped bool) error {
	status := c.cmd.ProcessState.Sys().(syscall.WaitStatus)
	switch {
	case status.ExitStatus() == 0:
		return nil
	case stopped && (status.ExitStatus() == restartCode || status.Signal() == syscall.SIGTERM): // before it could handle that
		return nil
	case status.Signaled():
		return exit.Errorf(128+int(status.Signal()), "the services have ended with %s", unix.SignalName(status.Signal()))
	}
	return exit.Silently(status.ExitStatus())
}
