// Package testrun runs a command that may be "go test -json", and reports what its tests did.
//
// The command gets its own process group, which is killed when the command or its context ends.
// So a test that hangs leaves no process in that group behind. The package does not decide what a
// result means: its callers, tools/internal/rigs/mutation and tools/internal/rigs/campaigns, do.
package testrun

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// Command is a program with its arguments.
type Command struct {
	Args []string
	// Dir is the working directory. Env is added to this process's environment.
	Dir string
	Env []string
	// Log gets the output, as "go test -v" would print it.
	Log io.Writer
	// MaySkip is a package whose skipped tests are only counted, in AllowedSkips, as are those of the packages below it.
	MaySkip string
	// Grace is the time to clean up between SIGINT and SIGKILL, when the context ends. Without it, SIGKILL comes at once.
	Grace time.Duration
}

// Result is what a command did. The lists of tests include subtests. Tests that fail after the
// context has ended are left out, because the signal may be the cause.
type Result struct {
	// ExitCode is -1 after a signal, as when the context has ended.
	ExitCode        int
	BuildFailed     bool
	Passed          int
	Failed, Skipped []string
	// SkipReason is the last message of the first test that was skipped.
	SkipReason   string
	AllowedSkips int
	// Untested are the packages in which no test ran.
	Untested []string
	// CPU is the user and system time of the command, and of the processes for which it has waited.
	CPU time.Duration
}

// Run returns an error only if the command cannot be started, or its log cannot be written.
func (c Command) Run(ctx context.Context) (Result, error) {
	out := &events{ctx: ctx, log: c.Log, maySkip: c.MaySkip, tested: map[string]bool{}, messages: map[string]string{}}
	cmd := exec.CommandContext(ctx, c.Args[0], c.Args[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.Dir, out, out
	cmd.Env = append(cmd.Environ(), c.Env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	kill := func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.Cancel = kill
	cmd.WaitDelay = 10 * time.Second // for a process that keeps the output open
	if c.Grace > 0 {
		cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
		cmd.WaitDelay = c.Grace
	}
	if err := cmd.Start(); err != nil {
		return Result{}, err
	}
	_ = cmd.Wait() // the exit code says enough
	_ = kill()     // the group is usually empty
	out.line(out.partial)
	out.ExitCode = cmd.ProcessState.ExitCode()
	out.CPU = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return out.Result, out.err
}

// events reads the output of a command.
type events struct {
	Result
	ctx      context.Context
	maySkip  string
	log      io.Writer
	err      error // of the log
	partial  []byte
	tested   map[string]bool   // by package
	messages map[string]string // the last one of each test
}

func (e *events) Write(p []byte) (int, error) {
	e.partial = append(e.partial, p...)
	for {
		end := bytes.IndexByte(e.partial, '\n') + 1
		if end == 0 {
			return len(p), nil
		}
		e.line(e.partial[:end])
		e.partial = e.partial[end:]
	}
}

func (e *events) line(text []byte) {
	var event struct{ Action, Package, Test, Output string } // see "go doc test2json"
	if json.Unmarshal(text, &event) != nil || event.Action == "" {
		event.Output = string(text)
	}
	if _, err := io.WriteString(e.log, event.Output); e.err == nil && err != nil {
		e.err = fmt.Errorf("write the log: %w", err)
	}
	if event.Test == "" {
		e.BuildFailed = e.BuildFailed || event.Action == "build-fail"
		if (event.Action == "pass" || event.Action == "skip") && !e.tested[event.Package] {
			e.Untested = append(e.Untested, event.Package)
		}
		return
	}
	e.tested[event.Package] = true
	switch event.Action {
	case "output":
		if strings.HasPrefix(event.Output, " ") { // not "=== RUN" or "--- SKIP"
			e.messages[event.Test] = strings.TrimSpace(event.Output)
		}
	case "pass":
		e.Passed++
	case "fail":
		if e.ctx.Err() == nil {
			e.Failed = append(e.Failed, event.Test)
		}
	case "skip":
		if e.maySkip != "" && strings.HasPrefix(event.Package+"/", e.maySkip+"/") {
			e.AllowedSkips++
			return
		}
		e.Skipped, e.SkipReason = append(e.Skipped, event.Test), cmp.Or(e.SkipReason, e.messages[event.Test])
	}
}
