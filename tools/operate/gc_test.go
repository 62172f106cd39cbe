package operate

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestReleaseNeedsEveryObjectReadable(t *testing.T) {
	for name, c := range map[string]struct {
		first, later health.Status
		args         []string
		rejected     string
	}{
		"readable":           {first: health.Status{CheckPending: true}},
		"unreadable":         {first: health.Status{CheckPending: true}, later: health.Status{UnreadableStripes: 3}, rejected: "3 stripes cannot be read"},
		"a long check":       {first: health.Status{CheckPending: true}, later: health.Status{CheckPending: true}, rejected: "data check"},
		"incomplete check":   {first: health.Status{CheckError: "no response from a"}, rejected: "data check"},
		"the loss is chosen": {first: health.Status{UnreadableStripes: 3}, args: []string{AcceptDataLoss}},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, released := time.Now(), false
			_, err := Do(t.Context(), &Cluster{
				Maps:    func() *topology.Map { return &topology.Map{Restore: topology.Restore{Created: began}} },
				Release: func(context.Context, ashlar.ID) error { released = true; return nil },
				Status: func(context.Context) (health.Status, error) {
					if time.Since(began) < 5*time.Second {
						return c.first, nil
					}
					return c.later, nil
				},
			}, GarbageRelease, c.args)
			if released != (c.rejected == "") || released != (err == nil) ||
				err != nil && (!ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), c.rejected) || !strings.Contains(err.Error(), "--accept-data-loss")) {
				t.Errorf("%s: released %t: %v", name, released, err)
			}
		})
	}
}
