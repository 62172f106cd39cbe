package main

import (
	"context"
	"encoding/json"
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

// tester runs the tests of a module on mutations.
type tester struct {
	root string
	// simulation is the package and the flags of the tests for survivors.
	simulation []string
	timeout    time.Duration

	passing map[string]bool // the arguments of go test that have passed without a mutation
}

// try returns the outcome, and the test that has found the mutation.
func (t *tester) try(ctx context.Context, m mutation) (outcome, string, error) {
	for _, pkg := range m.tests {
		if o, by, err := t.stage(ctx, m, foundByPackage, pkg); o != survived {
			return o, by, err
		}
	}
	if imported, err := t.simulationImports(ctx, m.file); !imported {
		return survived, "", err
	}
	return t.stage(ctx, m, foundBySimulation, t.simulation...)
}

func (t *tester) simulationImports(ctx context.Context, file string) (bool, error) {
	dir, err := filepath.Abs(filepath.Join(t.root, filepath.Dir(file)))
	if err != nil {
		return false, err
	}
	list := exec.CommandContext(ctx, "go", "list", "-deps", "-test", "-f", "{{.Dir}}", t.simulation[0])
	list.Dir, list.Stderr = t.root, os.Stderr
	dirs, err := list.Output()
	if err != nil {
		return false, fmt.Errorf("list the imports of %s: %w", t.simulation[0], err)
	}
	return slices.Contains(strings.Split(string(dirs), "\n"), dir), nil
}

// stage runs the tests of one package. A failure counts only if the same passes without the mutation.
func (t *tester) stage(ctx context.Context, m mutation, found outcome, args ...string) (o outcome, by string, err error) {
	r, err := t.goTest(ctx, &m, args)
	control := args
	switch {
	case err != nil:
		return "", "", err
	case r.ExitCode == 0:
		return survived, "", nil
	case r.BuildFailed:
		o, control = doesNotCompile, slices.Concat(args, []string{"-run", "^$"})
	case len(r.Failed) > 0:
		test, _, _ := strings.Cut(r.Failed[0], "/")
		o, by, control = found, test, slices.Concat(args, []string{"-run", "^" + test + "$"})
	case r.timedOut:
		o, by = timedOut, args[0]
	default: // a crash outside any test
		o, by = found, args[0]
	}
	return o, by, t.passes(ctx, control)
}

func (t *tester) passes(ctx context.Context, args []string) error {
	name := strings.Join(args, " ")
	if t.passing[name] {
		return nil
	}
	switch r, err := t.goTest(ctx, nil, args); {
	case err != nil:
		return err
	case r.timedOut:
		return fmt.Errorf("go test %s takes over %v also without a mutation: raise -timeout", name, t.timeout)
	case r.ExitCode != 0:
		return fmt.Errorf("go test %s fails also without a mutation: fix it, and continue the run\n%s", name, r.log)
	}
	if t.passing == nil {
		t.passing = map[string]bool{}
	}
	t.passing[name] = true
	return nil
}

type testResult struct {
	testrun.Result
	timedOut bool
	log      tail
}

// tail keeps the end of a log. A mutated loop can print without end.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	*t = append(*t, p...)
	*t = (*t)[max(len(*t)-4096, 0):]
	return len(p), nil
}

// goTest runs go test with a mutation, or with none if m is nil.
func (t *tester) goTest(ctx context.Context, m *mutation, args []string) (r testResult, err error) {
	dir, err := os.MkdirTemp("", "mut") // short, because tests put sockets there
	if err != nil {
		return r, err
	}
	defer os.RemoveAll(dir)                                    // with whatever a killed test has left
	if err := os.Chmod(dir, 0o777|os.ModeSticky); err != nil { // some tests change their user
		return r, err
	}
	c := testrun.Command{
		Args: []string{"go", "test", "-json", "-vet=off", "-failfast", "-count=1", "-timeout=0"}, Dir: t.root, Log: &r.log,
		// Property-based tests take the cases of .ci/run, and write no failure into the work tree.
		Env: []string{"TMPDIR=" + dir, "RAPID_SEED=1", "RAPID_NOFAILFILE=true", "RAPID_SHRINKTIME=1s"},
	}
	if m != nil {
		// This reaches the simulation too: package seeded links the archives that go test has compiled.
		overlay, err := writeOverlay(dir, m)
		if err != nil {
			return r, err
		}
		c.Args = append(c.Args, "-overlay", overlay)
	}
	c.Args = append(c.Args, args...)
	limited, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	r.Result, err = c.Run(limited)
	if ctx.Err() != nil {
		return r, errors.New("interrupted: the same command continues the run")
	}
	r.timedOut = r.ExitCode != 0 && limited.Err() != nil
	return r, err
}

func writeOverlay(dir string, m *mutation) (string, error) {
	source, overlay := filepath.Join(dir, "mutated.go"), filepath.Join(dir, "overlay.json")
	list, err := json.Marshal(map[string]any{"Replace": map[string]string{m.file: source}})
	if err != nil {
		return "", err
	}
	return overlay, errors.Join(os.WriteFile(source, m.apply(), 0o600), os.WriteFile(overlay, list, 0o600))
}
