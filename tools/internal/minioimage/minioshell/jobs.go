package minioshell

// Commands in the background.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"mvdan.cc/sh/v3/interp"

	"ashlar"
	"ashlar/tools/internal/cli/exit"
)

// The variables with the ids of jobs, and the function with a job's command.
const lastJob, thisJob, jobBody = private + "last", private + "this", private + "body"

// firstJobID is above all process ids of Linux.
const firstJobID = 1<<22 + 1

type job struct {
	// parent is the id of the job that started it, or "".
	id, parent string
	ctx        context.Context
	stop       context.CancelFunc
	// done is closed by runJob, after it has set code.
	done chan struct{}
	code int
}

func (j *job) ended() bool {
	select {
	case <-j.done:
		return true
	default:
		return false
	}
}

// fork registers a job before it runs, so that the next command can stop it.
func (s *script) fork(ctx context.Context) error {
	j := &job{parent: variable(ctx, thisJob), done: make(chan struct{})}
	j.ctx, j.stop = context.WithCancel(s.life)
	s.programs.concurrent.Add(1)
	s.mu.Lock()
	j.id = strconv.Itoa(firstJobID + len(s.mu.jobs))
	s.mu.jobs = append(s.mu.jobs, j)
	s.mu.Unlock()
	return setVariable(ctx, lastJob, j.id)
}

func (s *script) runJob(ctx context.Context) error {
	j := s.findJob(variable(ctx, lastJob))
	defer close(j.done)
	defer s.programs.concurrent.Add(-1)
	in := interp.HandlerCtx(ctx)
	j.code = codeOf(in.Builtin(j.ctx, []string{"eval", fmt.Sprintf(`%s=%s; %s "$@"`, thisJob, j.id, jobBody)}))
	if j.code != 0 && j.ctx.Err() != nil {
		j.code = terminated
	}
	return nil
}

// findJob takes an id or %NUMBER. It returns nil if that is no job.
func (s *script) findJob(name string) *job {
	number, isPosition := strings.CutPrefix(name, "%")
	n, _ := strconv.Atoi(number) // 0 is no job
	if !isPosition {
		n -= firstJobID - 1
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if n < 1 || n > len(s.mu.jobs) {
		return nil
	}
	return s.mu.jobs[n-1]
}

// children returns the caller's jobs that still run.
func (s *script) children(ctx context.Context) []*job {
	caller := variable(ctx, thisJob)
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.mu.jobs), func(j *job) bool { return j.parent != caller || j.ended() })
}

func (s *script) wait(ctx context.Context, args []string) error {
	forAny := len(args) > 0 && args[0] == "-n"
	if forAny {
		args = args[1:]
	}
	var jobs []*job
	for _, name := range args {
		j := s.findJob(name)
		if j == nil {
			return status(ctx, exit.Errorf(notFound, "wait: %s is not a job of this script", name))
		}
		jobs = append(jobs, j)
	}
	if len(args) == 0 {
		jobs = s.children(ctx)
	}
	for forAny && len(jobs) > 1 {
		if i := slices.IndexFunc(jobs, (*job).ended); i >= 0 {
			jobs = jobs[i : i+1]
		} else if err := ashlar.Sleep(ctx, 250*time.Millisecond); err != nil {
			return err
		}
	}
	code := notFound
	for _, j := range jobs {
		select {
		case <-j.done:
			code = j.code
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	switch {
	case len(args) == 0 && !forAny:
		return interp.HandlerCtx(ctx).Builtin(ctx, []string{"wait"})
	case code != 0:
		return interp.ExitStatus(code)
	}
	return nil
}

func parseSignal(name string) (syscall.Signal, error) {
	if n, err := strconv.ParseUint(name, 10, 6); err == nil {
		return syscall.Signal(n), nil
	}
	if signal := unix.SignalNum("SIG" + strings.TrimPrefix(strings.ToUpper(name), "SIG")); signal != 0 {
		return signal, nil
	}
	return 0, fmt.Errorf("%q is no signal", name)
}

func (s *script) kill(ctx context.Context, args []string) error {
	name := "TERM"
	if len(args) > 1 && args[0] == "-s" {
		name, args = args[1], args[2:]
	} else if len(args) > 0 && strings.HasPrefix(args[0], "-") {
		name, args = args[0][1:], args[1:]
	}
	signal, err := parseSignal(name)
	if err != nil || len(args) == 0 {
		return exit.Errorf(exit.Usage, "want kill [-SIGNAL] ID")
	}
	var all []error
	for _, id := range args {
		if err := s.signal(ctx, id, signal); err != nil {
			all = append(all, fmt.Errorf("kill %s: %w", id, err))
		}
	}
	return errors.Join(all...)
}

// signal waits for a job that it stops, because scripts start the server again in the next line.
func (s *script) signal(ctx context.Context, id string, signal syscall.Signal) error {
	j := s.findJob(id)
	switch pid, err := strconv.Atoi(id); {
	case j == nil && err == nil:
		return syscall.Kill(pid, signal)
	case j == nil || j.ended():
		return syscall.ESRCH
	case signal == 0:
		return nil
	case !slices.Contains([]syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGKILL, syscall.SIGQUIT, syscall.SIGHUP}, signal):
		return errors.New("this shell can only end a job: use TERM")
	}
	j.stop()
	return ashlar.SleepUnless(ctx, stopWait, j.done)
}
