// Command mutation measures the tests with bugs that nobody has chosen.
//
// It draws a seeded sample of small changes to the shipped code (targets.txt). The drawn changes
// are compiled at once, each behind a switch, with "go test -overlay": the work tree stays as it is,
// and a mutation needs no build of its own. Each test first runs without a mutation and records the
// switches that it reaches. A mutation then gets the package's tests that reach it, the cheapest first,
// and those of the simulation if it has survived. equivalent.txt lists the mutations that change
// no behaviour. Run the command at the top of the repository; docs/internals/testing.md has its use.
package main

import (
	"context"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

var (
	//go:embed targets.txt
	targets string
	//go:embed equivalent.txt
	equivalent string
)

// memoryBytesMax applies to each process, because a mutated loop can allocate without end.
const memoryBytesMax = 8 << 30

func main() {
	s := sample{targets: targets, equivalent: equivalent, out: os.Stdout}
	// These are the seeds of CI. A mutation is not found just because it has moved one off a hard path.
	s.root, s.simulation = ".", [][]string{
		{"./tools/internal/rigs/simulation"},
		{"./tools/internal/rigs/simulation/campaign", "-hard-paths=false", "-failures", "1", "-shrink", "0"},
	}
	flag.Uint64Var(&s.seed, "seed", 1, "selects the sample")
	flag.IntVar(&s.size, "n", 150, "mutations in the sample")
	flag.IntVar(&s.percentMin, "percent-min", 0, "fail if the tests find a smaller share of the mutations that are not equivalent")
	flag.StringVar(&s.only, "only", "", "draw from the mutations whose key matches this regular expression")
	flag.StringVar(&s.results, "results", "", "the file to which results are appended, and from which a run continues (required)")
	flag.BoolVar(&s.retry, "retry", false, "run the survivors in the results file again")
	flag.BoolVar(&s.unreached, "unreached", false, "list the mutations that no package test reaches, and run none")
	flag.DurationVar(&s.timeout, "timeout", 20*time.Minute, "for one test without a mutation")
	flag.DurationVar(&s.grace, "grace", 20*time.Second, "a test with a mutation hangs after this time plus five times its usual time")
	flag.DurationVar(&s.cpuMax, "cpu-max", 0, "give a mutation only the cheapest tests of each package, up to this CPU time (0: all tests)")
	flag.BoolVar(&s.packagesOnly, "packages-only", false, "do not run the simulation for the survivors")
	flag.Parse()
	if err := run(&s); err != nil {
		fmt.Fprintln(os.Stderr, "mutation:", err)
		os.Exit(1)
	}
}

func run(s *sample) error {
	if s.results == "" || s.size < 1 || flag.NArg() > 0 {
		return errors.New("give -results FILE, a positive -n and no arguments; -help lists the flags")
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: memoryBytesMax, Max: memoryBytesMax}); err != nil {
		return fmt.Errorf("limit the memory of the tests: %w", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	return s.run(ctx)
}
