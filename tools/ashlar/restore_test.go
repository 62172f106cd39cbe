package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/container"
	"ashlar/tools/internal/recovery"
)

func TestARestoreThatCannotAskDoesNotBegin(t *testing.T) {
	cmd := root()
	cmd.SetIn(strings.NewReader("y\n"))
	cmd.SetArgs([]string{"restore", "ashlar.bak", "--placement", heldPort(t)})
	if err := cmd.ExecuteContext(t.Context()); exitCode(err) != exit.Rejected || !strings.Contains(fmt.Sprint(err), "Confirm with --yes") {
		t.Errorf("exit code %d: %v", exitCode(err), err)
	}
}

func TestYesDoesNotAcceptObjectsThatMayBeUnreadable(t *testing.T) {
	for _, effect := range []recovery.Effect{{Unreadable: 1}, {Unverified: 1}} {
		for _, flags := range []string{"--yes", "--yes --accept-unreadable-objects"} {
			var r restoring
			r.addFlags(&cobra.Command{})
			if err := r.cmd.ParseFlags(strings.Fields(flags)); err != nil {
				t.Fatal(err)
			}
			if err := r.approve(t.Context(), effect); errors.Is(err, container.ErrDeclined) != (flags == "--yes") {
				t.Errorf("%+v with %s: %v", effect, flags, err)
			}
		}
	}
}
