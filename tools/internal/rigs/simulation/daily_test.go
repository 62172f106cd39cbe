//go:build integration

package simulation

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar/internal/integrationtest"
	"ashlar/segment"
)

// No event and no call tells a host of these faults: only a walk over all pieces can find them.
func TestSilentFaultsAreFoundWithAndWithoutMetadata(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	for name, readable := range map[string]bool{"by the data check": true, "between the hosts": false} {
		t.Run(name, func(t *testing.T) {
			shape := threeHosts
			shape.Disks, shape.Groups, shape.Shards, shape.Objects, shape.Fill = 3, 2, 1, 3, 2
			var log strings.Builder
			r := run(t, Scenario{Shape: shape}, slog.New(slog.NewTextHandler(&log, nil)), func(w *world) {
				w.populate()
				w.idle(12 * time.Minute) // for the first data check
				days := func(n int) {
					for range 2 * n {
						w.suspend(12 * time.Hour)
						w.setPace(fullPace, time.Time{})
						time.Sleep(2 * time.Minute)
					}
				}
				days(1)
				if !readable {
					for _, h := range w.hosts[:2] {
						w.crash(h, 0)
						w.change(func() { h.state = vfs.NewCrashableMem(); w.wipe(h) })
					}
					w.start(w.hosts[0])
					w.start(w.hosts[1])
					w.idle(10 * time.Minute) // for the checks that these events cause
				}
				var lost, stray *segment.Record
				var strayOn *disk
				holders := func(key segment.Key) (all []*disk) {
					return slices.DeleteFunc(slices.Clone(w.disks), func(d *disk) bool { return d.pieces[key] == nil })
				}
				w.change(func() {
					for _, d := range w.disks {
						for _, r := range d.pieces {
							if !r.Stripe.IsJournal() && r.Piece == 0 {
								lost = r
							} else if !r.Stripe.IsJournal() {
								stray = r
							}
						}
					}
					holders(lost.Key)[0].drop(lost.Key)
					strayOn = w.disks[slices.IndexFunc(w.disks, func(d *disk) bool { return d.pieces[stray.Key] == nil })]
					strayOn.put(stray)
				})
				days(2)
				w.change(func() {
					if len(holders(lost.Key)) != 1 || len(holders(stray.Key)) != 1 || strayOn.pieces[stray.Key] != nil {
						t.Errorf("the lost piece is on %v, the displaced one on %v", holders(lost.Key), holders(stray.Key))
					}
				})
			})
			if compared := strings.Contains(log.String(), "in place of a data check"); r.Failure != nil || compared == readable {
				t.Errorf("the hosts have compared all stripes: %v; %v", compared, r.Failure)
			}
		})
	}
}
