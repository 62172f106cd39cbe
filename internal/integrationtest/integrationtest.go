// Package integrationtest keeps a test out of the plain "go test ./...", which must be quick and
// needs only Go.
//
// Such a test runs with the build tag "integration", which .ci/run sets. It also runs when the
// command asks for particular tests: with -run, or with a flag of the package's own, such as -update.
// It is always compiled. Only tests and their harnesses call this package.
package integrationtest

import (
	"flag"
	"strings"
	"testing"
)

// Enabled reports whether integration tests run. The flags must have been parsed.
func Enabled() bool { return tagged || asksForTests(flag.CommandLine) }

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
	if !Enabled() {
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
	if !Enabled() {
		t.Skipf("%s: use -tags integration", why)
	}
}

// Scaled returns the size of a test: full among the integration tests, and otherwise quick.
func Scaled[T any](full, quick T) T {
	if Enabled() {
		return full
	}
	return quick
}
