package scrub

import (
	"testing"
	"time"
)

func TestPiecesThatWaitForLongAreReadLessOften(t *testing.T) {
	for waited, want := range map[time.Duration]time.Duration{
		time.Hour:         time.Minute,
		640 * time.Minute: 10 * time.Minute,
		1000 * time.Hour:  time.Hour,
	} {
		d := disk{cfg: &Config{Period: DefaultPeriod}, found: time.Unix(1e9, 0)}
		d.looked = d.found.Add(waited)
		if got := d.lookPause(); got != want {
			t.Errorf("after %v the pause is %v, want %v", waited, got, want)
		}
	}
}
