// Package integrationtest keeps a test out of the plain "go test ./...", which must be quick and
// needs only Go.
//
// Such a test runs with the build tag "integration". It also runs when the
// command asks for particular tests: with -run, or with a flag of the package's own, such as -update.
// It is always compiled. Only tests and their harnesses call this package.
package integrationtest

import (
	"flag"
	"strings"
	"testing"
)

// enabled reports whether integration tests run. The flags must have been parsed.
func enabled() bool { return tagged || asksForTests(flag.CommandLine) }

func asksForTests(flags *flag.FlagSet) (asks bool) {
	flags.Visit(func(f *flag.Flag) {
		owner, _, _ := strings.Cut(f.Name, ".")
		if f.Name == "test.run" || owner != "test" && owner != "rapid" {
			asks = true
		}
	})
	return asks
}

// Needs marks an integration test that needs more than Go, such as "a loop device".
func Needs(t testing.TB, what string) {
	t.Helper()
	if !enabled() {
		t.Skipf("needs %s: use -tags integration", what)
	}
}

// Slow marks an integration test that takes long, for a reason such as "starts a cluster".
// The flag -short always skips it.
func Slow(t testing.TB, why string) {
	t.Helper()
	if testing.Short() {
		t.Skip(why)
	}
	if !enabled() {
		t.Skipf("%s: use -tags integration", why)
	}
}

// Reduced reports whether a test should do less than among the integration tests. It then says so in the test's
// log, by which .ci/keep finds the tests to repeat in full.
func Reduced(t testing.TB) bool {
	if enabled() {
		return false
	}
	t.Helper()
	t.Logf("%s is reduced: use -tags integration", t.Name())
	return true
}

// Scaled returns the size of a test: full among the integration tests, and otherwise quick.
func Scaled[T any](t testing.TB, full, quick T) T {
	t.Helper()
	if Reduced(t) {
		return quick
	}
	return full
}
