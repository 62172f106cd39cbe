package stripe

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// A disk that is late for every tenth read is left alone most of the time; when all are late
// now and then, none is.
func TestADiskThatIsOftenLateIsAvoided(t *testing.T) {
	for _, tc := range []struct {
		name  string
		disks int // that are late
		most  int // late reads of 6,000, ten a second and disk
		least int
	}{{"one disk", 1, 60, 0}, {"all disks", 12, 12 * 600, 12 * 500}} {
		t.Run(tc.name, func(t *testing.T) {
			now := time.Unix(1e9, 0)
			s := newSlowness(func() time.Time { return now })
			late := 0
			for n := range 6000 {
				now = now.Add(100 * time.Millisecond)
				for i := range tc.disks {
					disk := ashlar.DiskID{byte(i)}
					switch {
					case s.avoid(disk):
					case (n+i)%10 == 0:
						late++
						s.late(disk)
					default:
						s.seen(disk, true, false)
					}
				}
			}
			if late > tc.most || late < tc.least {
				t.Errorf("%d late reads, want %d to %d", late, tc.least, tc.most)
			}
		})
	}
}

// TestAllFirstReadsAreLate: on a machine that is overloaded for a moment every piece is asked
// a second time, and the first reads keep their memory.
func TestAllFirstReadsAreLate(t *testing.T) {
	for _, code := range []ashlar.Code{{K: 4, M: 2}, {K: 8, M: 4}} {
		for _, r := range [][2]int{{0, 300_000}, {150_000, 150_000}, {80_000, 140_000}, {1, 100}, {70_000, 200_000}} {
			t.Run(fmt.Sprintf("%v, %d bytes from %d", code, r[1], r[0]), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					k := newCluster(t, code.Pieces(), func(s *topology.Settings, _ *Config) { s.Large = code })
					data := randomBytes(300_000, 3)
					ext := k.write(t, "k", data)
					k.settled(t, code.Pieces())
					for _, d := range k.disks {
						d.set(fault{delay: time.Second})
					}
					time.AfterFunc(hedgeStart/2, func() {
						for _, d := range k.disks {
							d.set(fault{})
						}
					})
					k.mustRead(t, "k", data, r[0], r[1], ext)
				})
			})
		}
	}
}
