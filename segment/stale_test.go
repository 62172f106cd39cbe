package segment

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestStaleHeadersDoNotMakeAUsedSegmentFree(t *testing.T) {
	for _, c := range []struct {
		lostBlocks int
		flawed     int64 // a block; 20 is unused
		sealed     bool
	}{{1, 1, false}, {2, 20, false}, {2, 31, true}, {3, 31, true}, {3, 0, false}} {
		for _, f := range []flaw{wrongBytes, pending, ruined} {
			for _, freedByRecovery := range []bool{false, true} {
				t.Run(fmt.Sprintf("%+v, %s, %t", c, f, freedByRecovery), func(t *testing.T) {
					withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
						front, deleted := d.log.offset(0), d.put(1, 1, 100)
						if d.drop(deleted); freedByRecovery { // which leaves open headers
							d.kill()
							d.dev.Rot(front+2*4096, 2*4096, true)
						}
						d.openWith(vfs.NewMem())
						d.compact()
						stale := aligned(c.lostBlocks*4096, 4096)
						if _, err := d.dev.ReadAt(stale, front); err != nil {
							d.Fatal(err)
						}
						first := d.put(2, 1, 100)
						want := &scarred{live: []*Record{d.put(3, 1, 5000)}, deleted: []*Record{deleted}}
						if c.lostBlocks <= 2 {
							want.live = append(want.live, first)
						}
						if _, err := d.dev.WriteAt(stale, front); err != nil {
							d.Fatal(err)
						}
						if !c.sealed {
							d.kill()
						}
						d.log.Close()
						d.worn.spoil(f, front+c.flawed*4096, front+c.flawed*4096+1)
						index := vfs.NewMem()
						for range 2 {
							d.openWith(index)
							d.overwriteFree()
							want.check(d.disk)
						}
					})
				})
			}
		}
	}
}
