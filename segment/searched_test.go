package segment

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestALastingBadBlockIsOneSetBack(t *testing.T) {
	for name, blocks := range map[string]extent{"a header": {3, 4}, "a burst": {3, 20}, "the front": {0, 4}, "all": {0, 32}} {
		withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
			first, hidden := d.put(1, 1, 100), d.put(2, 1, 100)
			d.kill()
			d.worn.spoil(lasting, d.log.offset(0)+blocks.from*4096, d.log.offset(0)+blocks.to*4096)
			d.openWith(vfs.NewMem())
			d.log.SetBackReported(d.log.SetBackFrom() - 1) // an earlier one
			d.compact()
			d.openWith(d.fs)
			d.wantSetBack(1)
			d.log.SetBackReported(d.log.SetBackFrom())
			d.compact()
			for version := range uint64(2) {
				sequence, log := d.log.Sequence(), listen(&d.opt)
				d.openWith(d.fs)
				if d.log.SetBackFrom() != 0 || !d.hasSetAside() || log.of("open")[0]["scanned"] != int64(0) {
					d.Fatalf("%s: set back from %d; %v", name, d.log.SetBackFrom(), log.of("open"))
				}
				d.put(3, version, 100)
				if d.log.Sequence()-sequence >= sequenceGap {
					d.Errorf("%s: the step from %d to %d would show or hide a set-back", name, sequence, d.log.Sequence())
				}
				if blocks.from > 2 {
					d.want(first)
				}
			}
			delete(d.worn.flaws, d.log.offset(0)+3*4096)
			d.openWith(d.fs)
			d.want(hidden)
			d.wantSetBack(2)
		})
	}
}

func TestAReadOnlyLogLeavesItsSetBackToAWritableOne(t *testing.T) {
	for _, indexLost := range []bool{false, true} {
		withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
			first := d.put(1, 1, 100)
			index := d.fs.CrashClone(vfs.CrashCloneCfg{})
			if indexLost {
				index = vfs.NewMem()
			}
			at := d.place(d.put(2, 1, 100))
			d.kill()
			d.worn.spoil(lasting, at, at+1)
			d.opt.ReadOnly = true
			for range 2 {
				d.openWith(index)
				d.want(first)
				if from := d.log.SetBackFrom(); from != 0 {
					d.Errorf("index lost %t: set back from %d", indexLost, from)
				}
			}
			d.opt.ReadOnly = false
			d.openWith(index)
			d.wantSetBack(1)
		})
	}
}

func TestAnUnwritableFooterIsNoCorruption(t *testing.T) {
	for _, block := range []int64{30, 31} { // the entries, the trailer
		for _, killed := range []bool{false, true} {
			withWornDisk(t, 12, damageSegment, func(d *wornDisk) {
				at := d.log.offset(0) + block*4096
				d.worn.spoil(unwritable, at, at+1)
				r := d.put(1, 1, 100_000)
				if killed {
					d.kill()
				}
				d.openWith(d.fs)
				d.put(2, 1, 100_000) // Open examines the newest segment
				d.openWith(d.fs)
				d.scrub()
				d.compact()
				d.want(r)
				for _, report := range d.takeReports() {
					if !report.Unreadable {
						d.Errorf("block %d, killed %t: %+v", block, killed, report)
					}
				}
			})
		}
	}
}
