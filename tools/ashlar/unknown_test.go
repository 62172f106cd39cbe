package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// Every command with subcommands rejects a word that is none of them.
func TestUnknownWordsAreRejected(t *testing.T) {
	seen := 0
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			walk(sub)
		}
		if !c.HasSubCommands() {
			return
		}
		seen++
		words := append(strings.Fields(c.CommandPath())[1:], "bogus")
		if out, code := ashlarRun(t, words...); code == 0 || !strings.Contains(out, "bogus") {
			t.Errorf("%v: exit %d, printed %q", words, code, out)
		}
	}
	walk(root())
	if seen < 5 {
		t.Errorf("only %d commands with others were found", seen)
	}
}
