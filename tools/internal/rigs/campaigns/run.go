package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/rigs/testrun"
)

const (
	passed     = "passed"
	failed     = "FAILED"
	incomplete = "incomplete"
	notRun     = "not run"

	// commandNotFound is the shell's exit code for a missing program.
	commandNotFound = 127
	// shortUnderDetector and the packages below it set -short under the race detector, and so always skip tests.
	shortUnderDetector = "ashlar/tools/internal/rigs/simulation"
	// buildAsShipped also shares the build cache with .ci/run, and between the builds of an older release.
	buildAsShipped = `export CGO_ENABLED=0 GOFLAGS="$(go env GOFLAGS) -trimpath"; `
	// cleanupTimeMax lets an interrupted campaign remove its containers and loop devices.
	cleanupTimeMax = time.Minute
)

// options are the tree to check, and the flags.
type options struct {
	root, logs string
	full       bool
	seed       int
}

// run returns an error unless all chosen campaigns have passed.
func run(ctx context.Context, out io.Writer, o options, args []string) error {
	text, err := os.ReadFile(filepath.Join(o.root, listFile))
	if err != nil {
		return fmt.Errorf("%w: run the command at the top of the repository", err)
	}
	list, err := parseList(text)
	if err != nil {
		return err
	}
	chosen, values, err := choose(list, args)
	if err != nil {
		return err
	}
	commit := commitOf(o.root)
	if commit == uncommitted && len(chosen) == len(list) {
		return errors.New("the release check needs a Git clone without changes: commit them, or name some campaigns")
	}
	o.logs, err = makeLogDir(o.logs)
	if err != nil {
		return err
	}
	p, err := loadProgress(o, commit)
	if err != nil {
		return err
	}

	fmt.Fprintf(out, "Checking %v, with -logs %s\n", p, o.logs)
	return errors.Join(runRemaining(ctx, out, o, p, chosen, values), p.report(out, chosen))
}

// runRemaining runs the campaigns that have not passed. It first names those that cannot run, so that
// nobody learns of a missing program after an hour.
func runRemaining(ctx context.Context, out io.Writer, o options, p *progress, chosen []campaign, values map[string]string) error {
	var ready []campaign
	for _, c := range chosen {
		if p.Outcomes[c.Name].Result == passed {
			continue
		}
		if advice := c.lacks(values); advice != "" {
			fmt.Fprintf(out, "Cannot run %s: %s\n", c.Name, advice)
			p.record(c.Name, outcome{Result: notRun, Detail: advice})
			continue
		}
		ready = append(ready, c.resolved(p.Full, p.Seed))
	}
	r := runner{options: o, values: values, ready: ready}
	return r.runQueues(ctx, out, p)
}

// makeLogDir returns an absolute path, because tests run in their package's directory.
func makeLogDir(dir string) (_ string, err error) {
	if dir == "" {
		dir, err = os.MkdirTemp("", "ashlar-campaigns-")
	} else {
		err = os.MkdirAll(dir, 0o755)
	}
	if err != nil {
		return "", err
	}
	return filepath.Abs(dir)
}

func (c campaign) run(ctx context.Context, o options, values map[string]string) outcome {
	began := time.Now()
	r, err := c.execute(ctx, o, values)
	if err != nil {
		return outcome{Result: notRun, Detail: err.Error()}
	}
	result, detail := c.resultOf(r, ctx.Err() != nil)
	return outcome{Result: result, Detail: detail, Took: time.Since(began).Round(time.Second), CPU: r.CPU.Round(time.Second)}
}

// execute appends the command and its output to the campaign's log.
func (c campaign) execute(ctx context.Context, o options, values map[string]string) (testrun.Result, error) {
	log, err := os.OpenFile(filepath.Join(o.logs, c.Name+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return testrun.Result{}, err
	}
	defer log.Close()
	if _, err := fmt.Fprintln(log, "$", c.Command); err != nil {
		return testrun.Result{}, err
	}
	var env []string
	for _, name := range c.variables() {
		env = append(env, name+"="+values[name])
	}
	if strings.Contains(c.Command, "$"+scratch) {
		dir, err := os.MkdirTemp(o.logs, c.Name+"-") // a command would continue from earlier results
		if err != nil {
			return testrun.Result{}, err
		}
		env = append(env, scratch+"="+dir)
	}
	script := buildAsShipped + goTest.ReplaceAllString(c.Command, "${0}-json -count=1 -vet=off ")
	command := testrun.Command{Args: []string{"bash", "-c", script}, Dir: o.root, Env: env, Log: log, Grace: cleanupTimeMax}
	if c.Queue == queueBackground {
		command.Args = append([]string{"nice", "-n", "15"}, command.Args...)
	}
	switch {
	case strings.Contains(c.Command, " -short "):
		command.MaySkip = "ashlar"
	case strings.Contains(c.Command, " -race"):
		command.MaySkip = shortUnderDetector
	}
	return command.Run(ctx)
}

func (c campaign) resultOf(r testrun.Result, interrupted bool) (result, detail string) {
	switch {
	case len(r.Failed) > 0:
		return failed, ui.Some(r.Failed)
	case interrupted: // a command may end early with exit code 0
		return incomplete, "interrupted"
	case r.ExitCode == commandNotFound:
		return notRun, "a program is missing"
	case r.BuildFailed:
		return failed, "it does not compile"
	case r.ExitCode != 0:
		return failed, fmt.Sprint("exit code ", r.ExitCode)
	case goTest.MatchString(c.Command):
		return c.completeness(r)
	}
	return passed, ""
}

// completeness returns the result of a go test command that has exited with 0.
func (c campaign) completeness(r testrun.Result) (result, detail string) {
	result = incomplete
	if r.Passed == 0 {
		result = notRun
	}
	wholeTree := strings.Contains(c.Command, "/...") // not all of its packages have tests
	switch {
	case len(r.Skipped) > 0:
		return result, fmt.Sprintf("skipped %s: %s", ui.Some(r.Skipped), r.SkipReason)
	case len(r.Untested) > 0 && !wholeTree || r.Passed == 0:
		return result, "no test ran in " + ui.Some(r.Untested)
	case r.AllowedSkips > 0:
		return passed, fmt.Sprintf("%s; -short skipped %d", ui.Count(r.Passed, "test"), r.AllowedSkips)
	}
	return passed, ui.Count(r.Passed, "test")
}
