package segment

import (
	"context"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestACopyThatOutlastsItsMoveIsReadBack(t *testing.T) {
	for name, then := range map[string]func(*wornDisk){
		"at once":       func(*wornDisk) {},
		"once it lands": func(d *wornDisk) { time.Sleep(time.Minute) },
		"a restart":     func(d *wornDisk) { d.openWith(d.fs) },
		"a lost index":  func(d *wornDisk) { d.openWith(vfs.NewMem()) },
	} {
		for _, f := range []flaw{lasting, garbling} {
			t.Run(name+", "+string(f), func(t *testing.T) {
				withWornDisk(t, 12, damageSegment, func(d *wornDisk) {
					damaged, r := d.put(1, 1, 100), d.put(2, 1, 40_000)
					at := d.place(damaged)
					d.drop(damaged)
					d.worn.writeTime = time.Second
					d.openWith(d.fs)
					d.worn.spoil(pending, at, at+1)
					d.scrub()
					d.worn.spoil(f, d.log.offset(1)+20_000, d.log.offset(1)+20_001)
					ctx, cancel := context.WithTimeout(d.Context(), d.worn.writeTime/2)
					defer cancel()
					if d.log.Compact(ctx) == nil {
						d.Fatal("the move was not interrupted")
					}
					then(d)
					for range 2 {
						d.compact()
						time.Sleep(time.Minute)
					}
					d.want(r)
					d.openWith(vfs.NewMem())
					d.want(r)
				})
			})
		}
	}
}

func TestAFailedWriteDoesNotHideADamagedCopy(t *testing.T) {
	withWornDisk(t, 12, damageSegment, func(d *wornDisk) {
		r, other := d.put(1, 1, 10_000), d.put(2, 1, 40_000)
		d.openWith(d.fs)
		original := d.place(r)
		d.worn.spoil(unwritable, d.log.offset(1)+40_000, d.log.offset(1)+40_001)
		if _, err := d.log.compact.copy(d.Context(), []row{*d.rowOf(r), *d.rowOf(other)}); err != nil {
			d.Fatal(err)
		}
		for _, at := range []int64{original, d.place(r)} {
			d.worn.spoil(wrongBytes, at+5000, at+5001)
		}
		d.openWith(d.fs)
		if bad := d.scrub(); len(bad) != 1 {
			d.Errorf("bad pieces: %v", bad)
		}
	})
}

func TestCopiesAreReadBackBeforeAnyDamageIsKnown(t *testing.T) {
	for _, f := range []flaw{lasting, garbling} {
		for _, tombstone := range []bool{false, true} {
			withWornDisk(t, 12, damageSegment, func(d *wornDisk) {
				want := &scarred{live: []*Record{d.put(1, 1, 100_000), d.put(2, 1, 100)}}
				d.openWith(d.fs)
				if tombstone {
					want.live, want.deleted = want.live[:1], want.live[1:]
					d.drop(want.deleted...)
				} else {
					want.live = append(want.live, d.put(3, 1, 100))
				}
				d.openWith(d.fs)
				firstBatch := d.log.offset(2) + 2*4096
				d.worn.spoil(f, firstBatch, firstBatch+1)
				if err := d.log.compact.move(d.Context(), 1, false); err != nil {
					d.Fatal(err)
				}
				d.kill()
				d.openWith(vfs.NewMem())
				want.check(d.disk)
			})
		}
	}
}

// The read-back of a copy on a bad block can take minutes.
func TestReadersUseTheOriginalUntilItsCopyIsReadBack(t *testing.T) {
	withWornDisk(t, 12, damageSegment, func(d *wornDisk) {
		r := d.put(1, 1, 40_000)
		d.openWith(d.fs)
		group := []row{*d.rowOf(r)}
		d.log.preferOriginals(group)
		if _, err := d.log.compact.appendCopies(d.Context(), group); err != nil || d.rowOf(r).segment == group[0].segment {
			d.Fatalf("it was not copied: %v", err)
		}
		d.worn.spoil(lasting, d.place(r)+10_000, d.place(r)+10_001)
		d.want(r)
		if failed, err := d.log.compact.readBack(d.Context(), group); len(failed) != 1 || d.log.originals.Load() != nil {
			d.Errorf("%d copies have failed, or readers still prefer the originals: %v", len(failed), err)
		}
		d.want(r)
	})
}
