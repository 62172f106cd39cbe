package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ashlar/tools/internal/rigs/testrun"
)

// slowdownMax is how many times longer than without a mutation a test may take, beyond the grace.
const slowdownMax = 5

// tester runs the tests of a module on mutations.
type tester struct {
	root string
	// simulation has the packages of the tests for survivors, each followed by its flags.
	simulation   [][]string
	packagesOnly bool
	// timeout limits a test without a mutation. With one, it gets grace and slowdownMax.
	timeout, grace time.Duration
	// cpuMax limits the tests of each package that one mutation gets, unless it is zero.
	cpuMax time.Duration

	temporary    string // the directory of the overlay and the test binaries
	measurements string // a directory that outlasts the run
	overlay      string
	goFlags      string             // the user's, from the environment or "go env -w"
	switches     []byte             // identifies the overlay, which also changes the programs that a test builds
	suites       map[string][]*test // by package
}

// prepare puts the mutations behind switches. The caller removes t.temporary.
func (t *tester) prepare(all []mutation, measurements string) (err error) {
	t.measurements, t.suites = measurements, map[string][]*test{}
	if t.temporary, err = os.MkdirTemp("", "mutation"); err != nil {
		return err
	}
	if t.root, err = filepath.Abs(t.root); err != nil {
		return err
	}
	if t.overlay, err = writeOverlay(t.temporary, t.root, all); err != nil {
		return err
	}
	flags, err := exec.Command("go", "env", "GOFLAGS").Output()
	if err != nil {
		return fmt.Errorf("go env: %w", err)
	}
	t.goFlags = strings.TrimSpace(string(flags))
	for _, m := range all {
		t.switches = fmt.Appendln(t.switches, m.switchName(), m.key)
	}
	// Some tests start their own binary as another user.
	return errors.Join(os.Chmod(t.temporary, 0o755), os.MkdirAll(measurements, 0o755))
}

// try returns the outcome, and the test that has found the mutation or the number that have not.
func (t *tester) try(ctx context.Context, m mutation) (outcome, string, error) {
	var commands [][]string
	for _, pkg := range m.tests {
		commands = append(commands, []string{pkg})
	}
	if !t.packagesOnly {
		commands = append(commands, t.simulation...)
	}
	passed, reaching := 0, 0
	for i, command := range commands {
		found := foundByPackage
		if i >= len(m.tests) {
			found = foundBySimulation
		}
		tests, err := t.suite(ctx, command[0], command[1:]...)
		if err != nil {
			return "", "", err
		}
		tests = thatReach(m, tests)
		reaching += len(tests)
		tests = t.affordable(tests)
		if o, by, err := t.stage(ctx, m, found, tests...); o != survived {
			return o, by, err
		}
		passed += len(tests)
	}
	return survived, fmt.Sprintf("ran %d of %d tests that reach it", passed, reaching), nil
}

func thatReach(m mutation, tests []*test) []*test {
	name := m.switchName()
	return slices.DeleteFunc(slices.Clone(tests), func(one *test) bool { return !slices.Contains(one.Reaches, name) })
}

// affordable returns the tests that start before cpuMax is used up.
func (t *tester) affordable(tests []*test) []*test {
	var used time.Duration
	for i, one := range tests {
		if t.cpuMax > 0 && used >= t.cpuMax {
			return tests[:i]
		}
		used += one.CPU
	}
	return tests
}

// stage runs the tests with the mutation, up to the first failure. A failure counts only if the
// test then passes without the mutation, and fails with it again: chance and a busy machine find nothing.
func (t *tester) stage(ctx context.Context, m mutation, found outcome, tests ...*test) (outcome, string, error) {
	for _, one := range tests {
		mutated := func() (testResult, error) {
			return t.runTest(ctx, one, t.grace+slowdownMax*one.Takes, activeEnv+"="+m.switchName())
		}
		r, err := mutated()
		if err == nil && r.failed {
			if err = t.measureWithRetry(ctx, one); err == nil {
				r, err = mutated()
			}
		}
		switch {
		case err != nil:
			return "", "", err
		case r.timedOut:
			return timedOut, one.Name, nil
		case r.failed:
			return found, one.Name, nil
		}
	}
	return survived, "", nil
}

// isReached reports whether one of the package tests reaches the mutation.
func (t *tester) isReached(ctx context.Context, m mutation) (bool, error) {
	for _, pkg := range m.tests {
		tests, err := t.suite(ctx, pkg)
		if err != nil {
			return false, err
		}
		if len(thatReach(m, tests)) > 0 {
			return true, nil
		}
	}
	return false, nil
}

type testResult struct {
	failed, timedOut bool
	cpu              time.Duration
	log              tail
}

// tail keeps the end of a log. A mutated loop can print without end.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	*t = append(*t, p...)
	*t = (*t)[max(len(*t)-4096, 0):]
	return len(p), nil
}

// runTest runs a test with one more variable in its environment.
func (t *tester) runTest(ctx context.Context, one *test, timeout time.Duration, variable string) (r testResult, err error) {
	dir, err := os.MkdirTemp("", "mut") // short, because tests put sockets there
	if err != nil {
		return r, err
	}
	defer os.RemoveAll(dir)                                    // with whatever a killed test has left
	if err := os.Chmod(dir, 0o777|os.ModeSticky); err != nil { // some tests change their user
		return r, err
	}
	c := testrun.Command{
		Args: one.args, Dir: one.dir, Log: &r.log,
		// Property-based tests take the cases of .ci/run, and write no failure into the work tree.
		Env: []string{variable, "TMPDIR=" + dir, "RAPID_SEED=1", "RAPID_NOFAILFILE=true", "RAPID_SHRINKTIME=1s"},
	}
	// A test may build the program and run it.
	c.Env = append(c.Env, fmt.Sprintf("GOFLAGS=%s '-overlay=%s'", t.goFlags, t.overlay))
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	result, err := c.Run(limited)
	if ctx.Err() != nil {
		return r, errors.New("interrupted: the same command continues the run")
	}
	r.cpu = result.CPU
	r.failed = result.ExitCode != 0
	r.timedOut = r.failed && limited.Err() != nil
	return r, err
}
