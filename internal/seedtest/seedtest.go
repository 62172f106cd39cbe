// Package seedtest gives a randomized test its seed.
//
// The seed is fixed, so that a test checks the same cases on every machine and a failure can be
// repeated. The variable RAPID_SEED selects another one, as it does for property-based tests.
// Only tests and conformance suites call this package.
package seedtest

import (
	"cmp"
	"flag"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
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

// Rand returns a generator that starts from Seed and the test's name. It is safe for concurrent use.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	name := crc32.ChecksumIEEE([]byte(t.Name()))
	return rand.New(&lockedSource{source: rand.NewPCG(Seed(t), uint64(name))})
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}

// FixRapid gives package rapid the same seed in place of a random one. Call it from an init function
// of the tests that import rapid. The flag -rapid.seed still takes precedence.
func FixRapid() {
	if err := flag.Set("rapid.seed", selected()); err != nil {
		panic(err)
	}
}
