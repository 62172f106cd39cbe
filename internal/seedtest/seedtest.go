// Package seedtest gives a randomized test its seed.
//
// The seed is fixed, so that a test checks the same cases on every machine and a failure can be
// repeated. The variable RAPID_SEED selects another one, as it does for property-based tests.
// Only tests and conformance suites call this package.
package seedtest

import (
	"cmp"
	"flag"
	"os"
	"strconv"
	"testing"
)

func selected() string { return cmp.Or(os.Getenv("RAPID_SEED"), "1") }

// Seed returns the value of RAPID_SEED, or 1 if that is not set.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed, err := strconv.ParseUint(selected(), 10, 64)
	if err != nil {
		t.Fatalf("RAPID_SEED: %v", err)
	}
	return seed
}

// FixRapid gives package rapid the same seed in place of a random one. Call it from an init function
// of the tests that import rapid. The flag -rapid.seed still takes precedence.
func FixRapid() {
	if err := flag.Set("rapid.seed", selected()); err != nil {
		panic(err)
	}
}
