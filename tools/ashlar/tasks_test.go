package main

import (
	"strings"
	"testing"
)

func TestHelpGroupsEveryCommand(t *testing.T) {
	for _, cmd := range root().Commands() {
		if cmd.GroupID == "" && !cmd.Hidden && cmd.Name() != "version" {
			t.Errorf("ashlar %s belongs to no task", cmd.Name())
		}
	}
}

func TestOldAndNewNamesAgree(t *testing.T) {
	for _, names := range [][2]string{{"version", "--version"}, {"room --help", "capacity --help"}} {
		var printed [2]strings.Builder
		for i, name := range names {
			cmd := root()
			cmd.SetOut(&printed[i])
			cmd.SetArgs(strings.Fields(name))
			if err := cmd.Execute(); err != nil {
				t.Fatalf("ashlar %s: %v", name, err)
			}
		}
		if printed[0].Len() == 0 || printed[0].String() != printed[1].String() {
			t.Errorf("ashlar %s prints %q, and ashlar %s prints %q", names[0], &printed[0], names[1], &printed[1])
		}
	}
}
