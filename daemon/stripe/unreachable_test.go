package stripe

import (
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

func TestDeletesContinuePastAnUnreachableDisk(t *testing.T) {
	for name, f := range map[string]fault{"dead": {dead: true}, "hung": {hang: true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const stripes = 5 * deletesMax
				k := newCluster(t, 12, func(s *topology.Settings, _ *Config) { s.StripeBytes, s.SmallMax = 64*ashlar.KiB, 1 })
				ext := k.write(t, "k", randomBytes(stripes*64*ashlar.KiB, 1))
				synctest.Wait()
				k.disks[3].set(f)
				began := time.Now()
				if err := k.c.DeleteStripes(t.Context(), ashlar.BucketID{}, "k", []ashlar.Extent{ext}); !ashlar.Is(err, ashlar.Unavailable) {
					t.Errorf("one disk did not confirm: %v", err)
				}
				if took := time.Since(began); took >= 2*k.c.cfg.DeleteTimeout {
					t.Errorf("it waited %v for one disk", took)
				}
				for i, d := range k.disks {
					if other := k.m.Load().Disks; len(d.pieces) > 0 && other[i].Host != other[3].Host {
						t.Errorf("disk %d keeps %d pieces", i, len(d.pieces))
					}
				}
			})
		})
	}
}
