package installed

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"ashlar"
)

// child is a process that was started.
type child struct {
	cmd   *exec.Cmd
	log   string
	ended chan struct{}
}

// run starts a server, with its messages in a file.
func (s *side) run(cmd *exec.Cmd) (*child, error) {
	log, err := os.CreateTemp(s.dir, "log")
	if err != nil {
		return nil, err
	}
	defer log.Close()
	if cmd.Stderr = log; cmd.Stdout == nil {
		cmd.Stdout = log
	}
	c, err := start(cmd, cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{}))
	if err != nil {
		return nil, err
	}
	c.log = log.Name()
	s.children, s.PIDs = append(s.children, c), append(s.PIDs, cmd.Process.Pid)
	return c, nil
}

// start starts a process that dies with this one and does not get the terminal's signals.
func start(cmd *exec.Cmd, attr *syscall.SysProcAttr) (*child, error) {
	attr.Setpgid, attr.Pdeathsig = true, syscall.SIGKILL
	cmd.SysProcAttr = attr
	c, forked := &child{cmd: cmd, ended: make(chan struct{})}, make(chan error)
	go func() {
		runtime.LockOSThread() // Pdeathsig is sent when the thread that forked ends
		defer runtime.UnlockOSThread()
		defer close(c.ended)
		err := cmd.Start()
		if forked <- err; err == nil {
			_ = cmd.Wait() // the result is in ProcessState
		}
	}()
	return c, <-forked
}

// failure adds the end of the process's messages to an error.
func (c *child) failure(err error) error {
	text, _ := os.ReadFile(c.log)
	return fmt.Errorf("%w; it printed: %s", err, text[max(0, len(text)-2000):])
}

// await returns when ready returns nil. It fails if one of the server's processes ends.
func (s *side) await(ctx context.Context, ready func() error) error {
	for {
		err := ready()
		if err == nil {
			return nil
		}
		for _, c := range s.children {
			select {
			case <-c.ended:
				return c.failure(fmt.Errorf("a process ended with %v", c.cmd.ProcessState))
			default:
			}
		}
		if ashlar.Sleep(ctx, 20*time.Millisecond) != nil {
			return s.children[len(s.children)-1].failure(fmt.Errorf("%w: %w", ctx.Err(), err))
		}
	}
}
