package segment

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar/internal/race/racetest"
)

func TestAFullLogWithAnUnwritableReserveDeletes(t *testing.T) {
	for seed := uint64(0); seed < 12; seed += racetest.Scaled[uint64](1, 7) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withWornDisk(t, 10, damageSegment, func(d *wornDisk) {
				rnd := rand.New(rand.NewPCG(seed, 4))
				var all []*Record
				for key := uint8(0); ; key++ {
					r := crashRecord(key, 1, 26_000) // four leave no space for a tombstone
					if d.log.Append(d.Context(), r) != nil {
						break
					}
					all = append(all, r)
				}
				blocks := []extent{{0, 32}, {2, 3}, {3, 31}}[seed%3]
				for _, i := range d.log.mu.free[seed/6:] {
					d.worn.spoil([]flaw{unwritable, ruined}[seed%2], d.log.offset(i)+blocks.from*4096, d.log.offset(i)+blocks.to*4096)
				}
				rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
				for n, r := range all[:len(all)-2] {
					d.drop(r)
					if rnd.IntN(6) == 0 {
						index := d.fs.CrashClone(vfs.CrashCloneCfg{})
						d.kill()
						d.openWith(index)
					}
					for _, deleted := range all[:n+1] {
						if d.log.Has(deleted.Key) {
							d.Fatalf("after %d deletes, %v is back", n+1, deleted.Key)
						}
					}
				}
				d.compact()
				live := append(all[len(all)-2:], d.put(200, 1, 26_000))
				d.openWith(vfs.NewMem())
				for _, r := range live {
					d.want(r)
				}
			})
		})
	}
}

func TestAFullLogWhoseLastSegmentDamagesCopiesDeletes(t *testing.T) {
	for _, f := range []flaw{garbling, lasting} {
		withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
			d.log.mu.free = append(make([]int, d.log.reserve()-1), d.log.mu.free...) // as in newFull
			var all []*Record
			for key := range uint8(3 * 7) {
				all = append(all, d.put(key, 1, 30_000))
			}
			d.openWith(d.fs)
			d.worn.spoil(f, d.log.offset(7)+20_000, d.log.offset(7)+20_001)
			d.drop(all[:9]...)
			d.openWith(d.fs)
			(&scarred{live: all[9:], deleted: all[:9]}).check(d.disk)
		})
	}
}
