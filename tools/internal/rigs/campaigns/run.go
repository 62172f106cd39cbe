package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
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

// goTest matches the start of a test command, with the variables that it sets.
var goTest = regexp.MustCompile(`^(\w+=(\w+|\$\([^)]*\)) )*go test `)

// run returns an error unless all chosen campaigns of the tree at root have passed.
func run(ctx context.Context, out io.Writer, root, logs string, args []string) error {
	page, err := os.ReadFile(filepath.Join(root, listFile))
	if err != nil {
		return fmt.Errorf("%w: run the command at the top of the repository", err)
	}
	list, err := parseList(string(page))
	if err != nil {
		return err
	}
	chosen, values, err := choose(list, args)
	if err != nil {
		return err
	}
	if logs == "" {
		logs, err = os.MkdirTemp("", "ashlar-campaigns-")
	} else {
		err = os.MkdirAll(logs, 0o755)
	}
	if err == nil {
		logs, err = filepath.Abs(logs) // tests run in their package's directory
	}
	if err != nil {
		return err
	}

	table, counts := ui.NewTable(out), map[string]int{}
	table.Line("\nCAMPAIGN\tRESULT\tTIME\tDETAIL")
	for i, c := range chosen {
		log, began := filepath.Join(logs, c.name+".log"), time.Now()
		fmt.Fprintf(out, "%d of %d: %s, output in %s\n", i+1, len(chosen), c.name, log)
		result, detail := c.run(ctx, root, log, values)
		table.Line("%s\t%s\t%v\t%s", c.name, result, time.Since(began).Round(time.Second), detail)
		counts[result]++
	}
	if err := table.Flush(); err != nil || counts[passed] == len(chosen) {
		return err
	}
	return fmt.Errorf("%d passed, %d failed, %d incomplete, %d not run", counts[passed], counts[failed], counts[incomplete], counts[notRun])
}

func (c campaign) run(ctx context.Context, root, logFile string, values map[string]string) (result, detail string) {
	if ctx.Err() != nil {
		return notRun, "interrupted"
	}
	log, err := os.Create(logFile)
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
	if strings.Contains(c.command, "$"+scratch) {
		dir, err := os.MkdirTemp(filepath.Dir(logFile), c.name+"-") // a command would continue from earlier results
		if err != nil {
			return notRun, err.Error()
		}
		env = append(env, scratch+"="+dir)
	}
	script := goTest.ReplaceAllString(c.command, "${0}-json -count=1 ")
	command := testrun.Command{Args: []string{"bash", "-c", script}, Dir: root, Env: env, Log: log}
	if strings.Contains(c.command, " -race") {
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
	case goTest.MatchString(c.command):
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
	wholeTree := strings.Contains(c.command, "/...") // not all of its packages have tests
	switch {
	case len(r.Skipped) > 0:
		return result, fmt.Sprintf("skipped %s: %s", ui.Some(r.Skipped), r.SkipReason)
	case len(r.Untested) > 0 && !wholeTree || r.Passed == 0:
		return result, "no test ran in " + ui.Some(r.Untested)
	case r.AllowedSkips > 0:
		return passed, fmt.Sprintf("%s; the simulation skipped %d", ui.Count(r.Passed, "test"), r.AllowedSkips)
	}
	return passed, ui.Count(r.Passed, "test")
}
