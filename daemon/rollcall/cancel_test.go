package rollcall

import (
	"context"
	"testing"
	"time"

	"ashlar/daemon/internal/memdisks"
	"ashlar/placement/topology"
)

// Without the responses of the earlier positions, every stripe would seem to be this host's.
func TestAComparisonThatIsStoppedClaimsNoStripes(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.Edit(func(m *topology.Map) { m.Groups[0].Disks = []topology.DiskNum{1, 2, 0} })
		s.store(0, 1, time.Hour, 1, 2, 0)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.List {
				return nil
			}
			stop()
			return ctx.Err()
		})
		s.r.cfg.Ours = func(_ context.Context, all []Held) { t.Errorf("it claims %v", all) }
		s.r.compareAll(ctx)
		if len(s.Calls(memdisks.Dial, memdisks.Has)) != 1 {
			t.Errorf("calls: %v", s.Calls())
		}
	})
}
