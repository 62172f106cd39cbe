package drives

import (
	"context"
	"strings"
	"testing"

	"ashlar/placement/health"
)

type clusterWithStatus struct {
	Cluster
	status health.Status
}

func (c clusterWithStatus) Status(context.Context) (health.Status, error) { return c.status, nil }

func TestAReplacementWarnsWhileDataIsUnreadable(t *testing.T) {
	for i, status := range []health.Status{{}, {UnreadableStripes: 1}, {Worst: health.Worst{Unreadable: 1}}} {
		for _, atTerminal := range []bool{false, true} {
			var out strings.Builder
			c := &Claim{Host: Host{Out: &out, AtTerminal: atTerminal}}
			asks, err := c.warnIfUnreadable(t.Context(), clusterWithStatus{status: status}, "b1/d01")
			warns := i > 0
			if err != nil || asks != (warns && atTerminal) || strings.Contains(out.String(), "b1/d01 may have the missing pieces") != warns {
				t.Errorf("case %d, at a terminal %v: asks %v, %v, and prints %q", i, atTerminal, asks, err, &out)
			}
		}
	}
}
