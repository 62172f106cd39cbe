package local

import (
	"testing"

	"ashlar/tools/internal/recovery"
)

func TestAStoppedContainerKeepsItsNextStep(t *testing.T) {
	for want, report := range map[string]*recovery.Report{
		"start the container as usual":          {Outcome: recovery.Intact, Next: nextDefault},
		"start the container as usual; promote": {Outcome: recovery.Recovered, Next: "promote"},
		"start the container as usual; delete":  {Outcome: recovery.NeedsOperator, RequestsFail: true, Next: "delete"},
		"name the keyring":                      {Outcome: recovery.NeedsOperator, Next: "name the keyring"},
	} {
		if got := nextWhenStopped(report); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
