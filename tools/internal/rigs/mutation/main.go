// Command mutation measures the tests with bugs that nobody has chosen.
//
// It draws a seeded sample of small changes to the code that targets.txt lists. Each one is compiled
// with "go test -overlay", so the work tree stays as it is. The package's tests run first, then the
// simulation's fixed seeds if the mutation has survived. equivalent.txt lists the mutations that
// change no behaviour. Run the command at the top of the repository; docs/internals/testing.md has its use.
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
	s.root, s.simulation = ".", []string{"./tools/internal/rigs/simulation", "-run", "^TestCampaign$", "-failures", "1", "-shrink", "0"}
	flag.Uint64Var(&s.seed, "seed", 1, "selects the sample")
	flag.IntVar(&s.size, "n", 150, "mutations in the sample")
	flag.StringVar(&s.only, "only", "", "draw from the mutations whose key matches this regular expression")
	flag.StringVar(&s.results, "results", "", "the file to which results are appended, and from which a run continues (required)")
	flag.BoolVar(&s.retry, "retry", false, "run the survivors in the results file again")
	flag.DurationVar(&s.timeout, "timeout", 10*time.Minute, "for one go test command, with its build")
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
