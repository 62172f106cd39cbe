package health

import (
	"strings"
	"testing"

	"ashlar/placement/topology"
)

func TestReplacedDataIsKeptWhileACheckIsDue(t *testing.T) {
	for _, c := range []struct {
		level     topology.Level
		due, kept bool
	}{{topology.Level3, true, true}, {topology.Level3, false, false}, {topology.Level2, true, false}} {
		if KeepsReplaced(&topology.Map{Level: c.level, CheckDue: c.due}) != c.kept {
			t.Errorf("%+v", c)
		}
	}
}

func TestTheStatusShowsTheDataCheck(t *testing.T) {
	for name, c := range map[string]struct {
		check      CheckFacts
		unreadable uint64
		health     Verdict
		line       string
	}{
		"pending":    {CheckFacts{Pending: true}, 0, Repairing, "the metadata is being compared with the disks"},
		"incomplete": {CheckFacts{Error: "no response"}, 0, Repairing, "incomplete, and is repeated: no response"},
		"kept":       {CheckFacts{KeepsReplaced: true}, 0, Healthy, "the data checks have not ended"},
		"unreadable": {CheckFacts{KeepsReplaced: true}, 1, Unavailable, "because it may be their last copy"},
	} {
		m, f := healthy(t)
		f.Check, f.Unreadable = c.check, c.unreadable
		if st := Judge(m, f); st.Verdict != c.health || !strings.Contains(rendered(t, st), c.line) {
			t.Errorf("%s:\n%s", name, rendered(t, st))
		}
	}
}
