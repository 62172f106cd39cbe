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

	"ashlar/tools/internal/rigs/testrun"
	"ashlar/tools/internal/ui"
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
	for i, c := range chosen {
		if ctx.Err() != nil || p.Outcomes[c.Name].Result == passed {
			continue
		}
		c = c.resolved(p.Full, p.Seed)
		fmt.Fprintf(out, "%d of %d: %s: %s\n", i+1, len(chosen), c.Name, c.Command)
		began := time.Now()
		result, detail := c.run(ctx, o.root, filepath.Join(o.logs, c.Name+".log"), values)
		if commit != uncommitted && commitOf(o.root) != commit {
			return errors.Join(fmt.Errorf("the source changed while %s ran: return to %s, and continue", c.Name, commit), p.report(out, chosen))
		}
		p.record(c.Name, result, detail, time.Since(began))
		if err := p.save(o.logs); err != nil {
			return err
		}
	}
	return p.report(out, chosen)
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

func (c campaign) run(ctx context.Context, root, logFile string, values map[string]string) (result, detail string) {
	log, err := os.OpenFile(logFile, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return notRun, err.Error()
	}
	defer log.Close()
	var env []string
	for _, name := range c.variables() {
		if values[name] == "" {
			return notRun, "give " + name + "=VALUE"
		}
		env = append(env, name+"="+values[name])
	}
	if strings.Contains(c.Command, "$"+scratch) {
		dir, err := os.MkdirTemp(filepath.Dir(logFile), c.Name+"-") // a command would continue from earlier results
		if err != nil {
			return notRun, err.Error()
		}
		env = append(env, scratch+"="+dir)
	}
	script := goTest.ReplaceAllString(c.Command, "${0}-json -count=1 ")
	command := testrun.Command{Args: []string{"bash", "-c", script}, Dir: root, Env: env, Log: log}
	switch {
	case strings.Contains(c.Command, " -short "):
		command.MaySkip = "ashlar"
	case strings.Contains(c.Command, " -race"):
		command.MaySkip = shortUnderDetector
	}
	r, err := command.Run(ctx)
	switch {
	case err != nil:
		return notRun, err.Error()
	case len(r.Failed) > 0:
		return failed, ui.Some(r.Failed)
	case r.ExitCode != 0 && ctx.Err() != nil:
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
