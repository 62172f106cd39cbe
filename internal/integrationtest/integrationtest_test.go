package integrationtest

import (
	"flag"
	"strings"
	"testing"
)

func TestWhichCommandsAskForTests(t *testing.T) {
	for args, want := range map[string]bool{
		"":                              false,
		"-test.count=1 -rapid.checks=1": false,
		"-test.count=1 -test.run=Chaos": true,
		"-seeds=7 -test.timeout=1":      true,
	} {
		flags := flag.NewFlagSet("", flag.ContinueOnError)
		for _, name := range []string{"test.count", "test.timeout", "test.run", "rapid.checks", "seeds"} {
			flags.String(name, "", "")
		}
		if err := flags.Parse(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		if got := asksForTests(flags); got != want {
			t.Errorf("%q asks for tests: %t, want %t", args, got, want)
		}
	}
}
