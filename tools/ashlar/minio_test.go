package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/minioimage/miniomc"
	"ashlar/tools/internal/minioimage/minioshell"
)

// The image for MinIO has one entry point for ashlar, mc and its other programs.
func TestNoCommandIsTakenForAnotherProgram(t *testing.T) {
	forMC := func(line string) bool {
		return miniomc.IsCommand(minioshell.Call{Args: strings.Fields(line), Environ: []string{"MC_CONFIG_DIR=/none", "MC_HOST_s=http://minio:9000"}})
	}
	var check func(parent *cobra.Command)
	check = func(parent *cobra.Command) {
		for _, cmd := range parent.Commands() {
			for _, name := range append([]string{cmd.Name()}, cmd.Aliases...) {
				if line := parent.CommandPath() + " " + name + " photos/a"; forMC(line) || !parent.HasParent() && minioshell.Has(name) {
					t.Errorf("%q does not reach ashlar", line)
				}
			}
			check(cmd)
		}
	}
	check(root())
	for _, line := range []string{"mb s/a", "--insecure -C dir ls s", "version enable s/a", "config host add", "policy public s/a", "find s/a", "admin trace s"} {
		if !forMC("ashlar " + line) {
			t.Errorf("%q does not reach mc", line)
		}
	}
}
