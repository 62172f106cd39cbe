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
		var out strings.Builder
		c := &Claim{Host: Host{Out: &out}}
		asks, err := c.warnIfUnreadable(t.Context(), clusterWithStatus{status: status}, "b1/d01")
		if want := i > 0; err != nil || asks != want || strings.Contains(out.String(), "b1/d01 may have the missing pieces") != want {
			t.Errorf("case %d: asks %v, %v, and prints %q", i, asks, err, &out)
		}
	}
}
