//go:build integration

package moves

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestGroupsDouble doubles the groups twice while objects are written and read: no request
// fails, and nothing is lost.
func TestGroupsDouble(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Disks, cfg.Members = 2, 3
	c := clustertest.StartOne(t, cfg)
	g := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, g)
	old := clustertest.Samples(51, "before")
	clustertest.PutAll(t, g, old)

	double := func(groups int) (err error) {
		devtest.Eventually(t, clustertest.HealBound, func() error {
			if _, err = c.Placement().DoubleGroups(t.Context(), groups); ashlar.Is(err, ashlar.Unavailable) {
				return err // the members of a busy machine elect again
			}
			return nil
		})
		return err
	}

	stop := busy(t, c, g, old, 0)
	for range 2 {
		groups := 2 * len(c.Placement().Map().Groups)
		time.Sleep(time.Second) // requests of the map before
		for range 2 {           // asking again is safe
			if err := double(groups); err != nil {
				t.Error(err)
			}
		}
		if _, err := c.Placement().Wait(t.Context(), func(m *topology.Map) bool { return len(m.Groups) == groups }); err != nil {
			t.Error(err)
		}
		if err := double(4 * groups); !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("four times as many groups: %v", err)
		}
	}
	time.Sleep(time.Second)
	old = append(old, stop()...)
	t.Logf("%d objects, %d groups", len(old), len(c.Placement().Map().Groups))
	clustertest.CheckAll(t, g, old, "after doubling")
}
