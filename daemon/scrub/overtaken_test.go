package scrub

import (
	"context"
	"testing"

	"ashlar"
	"ashlar/internal/clocktest"
	"ashlar/segment"
)

// promptLog has what it finds repaired before a verification returns, as a daemon may.
type promptLog struct {
	Log
	repair func(segment.Key)
}

func (l promptLog) VerifyPaced(ctx context.Context, i int, pace func(int)) (segment.Report, error) {
	report, err := l.Log.VerifyPaced(ctx, i, pace)
	for _, key := range report.Bad {
		l.repair(key)
	}
	return report, err
}

func TestARepairThatOvertakesTheScrubIsCounted(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		r.write(t, 3)
		r.stripes(func(s ashlar.Stripe, key string) {
			if key == "k2" && s.Offset == 0 {
				r.devs[1].Rot(r.place(t, s, 1)+1000, 1, false)
			}
		})
		d := r.begin(1)
		d.disk.Log = promptLog{d.disk.Log, func(key segment.Key) {
			m, _, err := d.missed(t.Context(), key)
			if err != nil {
				t.Fatal(err)
			}
			r.queue.Add(m)
			r.repair(t)
		}}
		var repaired, flips uint64
		for range 2 {
			r.pass(t, 1)
			repaired += d.pos.Before.Repaired
			flips += d.pos.Before.Flips
		}
		if repaired != 1 || flips != 0 {
			t.Errorf("counted %d repairs and %d flips", repaired, flips)
		}
	})
}
