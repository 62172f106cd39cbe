package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/tools/internal/rigs/seeded"
)

// testsAtOnce is above the number of cores of a small machine, because many tests wait.
const testsAtOnce = 4

// test is a command that passes without a mutation.
type test struct {
	Name string
	// Takes and CPU are its elapsed time and its CPU time without a mutation.
	Takes, CPU time.Duration
	// Reaches has the switches of the mutations that would change one of its steps.
	Reaches []string

	dir  string
	args []string
}

// cost orders the tests. Elapsed time counts little, because it depends on the load of the machine.
func (t *test) cost() time.Duration { return t.CPU + t.Takes/20 }

// suite returns the tests of a package, the cheapest first. Each gets the flags.
func (t *tester) suite(ctx context.Context, pkg string, flags ...string) ([]*test, error) {
	if tests, known := t.suites[pkg]; known {
		return tests, nil
	}
	binary, err := t.build(ctx, pkg)
	if err != nil {
		return nil, err
	}
	var tests []*test
	if binary != "" {
		if tests, err = t.testsOf(ctx, binary, filepath.Join(t.root, pkg), flags); err != nil {
			return nil, fmt.Errorf("%s: %w", pkg, err)
		}
	}
	t.suites[pkg] = tests
	return tests, nil
}

// build returns the test binary of a package, or "" if it has no tests. It lets go test start the
// binary once, because that of the simulation then links itself again.
func (t *tester) build(ctx context.Context, pkg string) (string, error) {
	plain := filepath.Join(t.temporary, fmt.Sprint(len(t.suites), ".test"))
	relinked := plain + ".seeded"
	build := exec.CommandContext(ctx, "go", "test", "-tags=integration", "-vet=off", "-ldflags=-s -w",
		"-count=1", "-run", "^$", "-overlay", t.overlay, "-o", plain, pkg)
	build.Dir = t.root
	build.Env = append(build.Environ(), seeded.BinaryEnv+"="+relinked)
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("the tests of %s do not compile or start with the switches: %w\n%s", pkg, err, out)
	}
	for _, binary := range []string{relinked, plain} {
		if _, err := os.Stat(binary); err == nil {
			return binary, nil
		}
	}
	return "", nil
}

func (t *tester) testsOf(ctx context.Context, binary, dir string, flags []string) ([]*test, error) {
	list := exec.CommandContext(ctx, binary, "-test.list", "^(Test|Example|Fuzz)")
	list.Dir = dir
	names, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list the tests: %w", err)
	}
	code, err := os.ReadFile(binary)
	if err != nil {
		return nil, err
	}
	build := fmt.Sprintf("%x", sha256.Sum256(append(code, t.switches...)))
	var tests []*test
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(testsAtOnce)
	for _, name := range strings.Fields(string(names)) {
		one := &test{Name: name, dir: dir, args: append([]string{binary, "-test.failfast", "-test.run", "^" + name + "$"}, flags...)}
		tests = append(tests, one)
		group.Go(func() error { return t.measureOnce(ctx, one, build) })
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	slices.SortStableFunc(tests, func(a, b *test) int { return cmp.Compare(a.cost(), b.cost()) })
	return tests, nil
}

// measureOnce keeps the measurement for later runs with the same build.
func (t *tester) measureOnce(ctx context.Context, one *test, build string) error {
	file := filepath.Join(t.measurements, build+"-"+one.Name)
	if saved, err := os.ReadFile(file); err == nil && json.Unmarshal(saved, one) == nil {
		return nil
	}
	if err := t.measureWithRetry(ctx, one); err != nil {
		return err
	}
	saved, err := json.Marshal(one)
	if err != nil {
		return err
	}
	return os.WriteFile(file, saved, 0o644)
}

var errFailsAnyway = errors.New("fails also without a mutation: fix it, and continue the run")

func (t *tester) measureWithRetry(ctx context.Context, one *test) error {
	err := t.measure(ctx, one)
	if errors.Is(err, errFailsAnyway) { // one of thousands may do so by chance, which need not end the run
		fmt.Fprintf(os.Stderr, "mutation: trying once more: %q\n", err) // quoted, or its lines would count as our results
		err = t.measure(ctx, one)
	}
	return err
}

// measure runs a test without a mutation.
func (t *tester) measure(ctx context.Context, one *test) error {
	list, err := os.CreateTemp("", "reached")
	if err != nil {
		return err
	}
	defer os.Remove(list.Name())
	defer list.Close()
	if err := list.Chmod(0o666); err != nil { // some tests change their user
		return err
	}
	began := time.Now()
	r, err := t.runTest(ctx, one, t.timeout, reachedEnv+"="+list.Name())
	switch {
	case err != nil:
		return err
	case r.timedOut:
		return fmt.Errorf("%s takes over %v without a mutation: raise -timeout", one.Name, t.timeout)
	case r.failed:
		return fmt.Errorf("%s %w\n%s", one.Name, errFailsAnyway, r.log)
	}
	reached, err := os.ReadFile(list.Name())
	one.Takes, one.CPU, one.Reaches = time.Since(began), r.cpu, strings.Fields(string(reached))
	return err
}
