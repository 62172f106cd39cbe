package segment

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/race/racetest"
	"ashlar/segment/format"
)

func withWornDisk(t *testing.T, segments, segmentBytes int64, test func(d *wornDisk)) {
	withFakeClock(t, func(t *testing.T) { test(newWornDisk(t, segments, segmentBytes, 4096)) })
}

func TestABadBlockIsReportedAfterItsReaderHasLeft(t *testing.T) {
	withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
		d.worn.stall = 3 * defaultIOTimeout
		for key, deadline := range []time.Duration{time.Second, time.Hour} {
			r := d.put(uint8(key), 1, 100)
			d.worn.spoil(pending, d.place(r), d.place(r)+1)
			ctx, cancel := context.WithTimeout(d.Context(), deadline)
			err := d.log.ReadAt(ctx, r.Key, make([]byte, 1), 0)
			cancel()
			time.Sleep(d.worn.stall)
			reports := d.takeReports()
			if !ashlar.Is(err, ashlar.Unavailable) || len(reports) != 1 || reports[0].Piece.Key != r.Key || !reports[0].Unreadable {
				d.Errorf("%v; reported: %+v", err, reports)
			}
			d.wantKind(ashlar.Corrupt, r)
			d.takeReports()
		}
		if stats := d.log.Stats(); d.worn.failed != 4 || stats.CorruptReads > 0 {
			d.Errorf("%d failed reads; %+v", d.worn.failed, stats)
		}
	})
}

func TestATornWriteIsNoDamage(t *testing.T) {
	for block := range int64(6) { // of the headers and the first batch
		withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
			d.put(1, 1, 15_000)
			d.kill()
			d.dev.Rot(d.log.offset(0)+block*4096, 2*4096, true)
			d.openWith(vfs.NewMem())
			d.scrub()
			d.scrub()
			d.compact()
			if len(d.reports) > 0 {
				d.Errorf("block %d: %+v", block, d.reports)
			}
		})
	}
}

func TestALongBurstCostsFewFailedReads(t *testing.T) {
	withWornDisk(t, 8, 8*ashlar.MiB, func(d *wornDisk) {
		var all []*Record
		for key := range uint8(6) {
			all = append(all, d.put(key, 1, ashlar.MiB))
		}
		d.worn.spoil(pending, d.place(all[1])+100_000, d.place(all[4])-100_000)
		if bad := d.scrub(); len(bad) != 3 || len(d.worn.known) != 3 {
			d.Errorf("the scrub tries %d bad blocks, and finds %v", len(d.worn.known), bad)
		}
		d.kill()
		d.openWith(vfs.NewMem())
		if len(d.worn.known) > 25 {
			d.Errorf("Open tries %d bad blocks", len(d.worn.known))
		}
		d.want(all[4])
	})
}

func TestOnlyABadBlockThatMayHideARecordSetsASegmentAside(t *testing.T) {
	// Blocks 2 to 4 hold a record, 5 its tombstone, and 6 to 15 a record of two cells.
	for block, hides := range map[int64]bool{0: false, 2: true, 3: false, 5: true, 6: true, 15: false, 16: true, 17: false, 31: false} {
		for _, indexed := range racetest.Sample([]bool{false, true}, 2) {
			withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
				d.drop(d.put(1, 1, 10_000))
				last := d.put(2, 1, 40_000)
				d.kill()
				at := d.log.offset(0) + block*4096
				d.worn.spoil(ruined, at, at+1)
				if !indexed {
					d.fs = vfs.NewMem()
				}
				d.openWith(d.fs)
				if want := hides && (!indexed || block == 16); d.hasSetAside() != want || len(d.reports) == 0 || len(d.log.Lost()) > 0 {
					d.Errorf("block %d, with the index: %t; set aside: %t; reported: %+v", block, indexed, d.hasSetAside(), d.reports)
				}
				if err := d.log.ReadAt(d.Context(), last.Key, make([]byte, format.CellBytes), 0); (err != nil) != (block == 6) {
					d.Errorf("block %d, with the index: %t: %v", block, indexed, err)
				}
			})
		}
	}
}

func TestAFreedSegmentThatLosesItsHeadersRevivesNothing(t *testing.T) {
	for _, f := range []flaw{wrongBytes, pending} {
		withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
			r := d.put(1, 1, 100)
			d.openWith(d.fs)
			d.drop(r)
			d.openWith(d.fs)
			d.compact()
			d.worn.spoil(f, d.log.offset(0), d.log.offset(0)+2*4096)
			d.openWith(vfs.NewMem())
			d.wantKind(ashlar.NotFound, r)
		})
	}
}

// Long batches are laid out behind the one that fails, some in its segment and some in the next.
func TestBatchesBehindAFailedWriteGoElsewhereToo(t *testing.T) {
	for at := int64(0); at < 2*ashlar.MiB; at += 500_000 {
		withWornDisk(t, 12, 2*ashlar.MiB, func(d *wornDisk) {
			d.opt.BatchBytes, d.opt.CompactBytesPerSecond = longBytes, 0
			d.worn.writeTime = time.Millisecond
			d.openWith(d.fs)
			d.worn.spoil(unwritable, d.log.offset(0)+at, d.log.offset(0)+at+1)
			var all []*Record
			results := make(chan error)
			for key := range uint8(6) {
				r := crashRecord(key, 1, 600_000)
				all = append(all, r)
				go func() { results <- d.log.Append(d.Context(), r) }()
			}
			for range all {
				if err := <-results; err != nil {
					d.Error(err)
				}
			}
			time.Sleep(time.Minute)
			d.drop(all[:3]...)
			d.kill()
			d.openWith(vfs.NewMem())
			(&scarred{live: all[3:], deleted: all[:3]}).check(d.disk)
		})
	}
}

func TestASegmentStaysOutOfUseUntilItCanBeWritten(t *testing.T) {
	for _, block := range []int64{0, 2} {
		withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
			before, at := d.log.Usage(), d.log.offset(0)+block*4096
			d.worn.spoil(unwritable, at, at+2*4096)
			r := d.put(1, 1, 100_000)
			for range 2 {
				d.compact()
				if u := d.log.Usage(); u.Capacity != before.Capacity-u.SegmentRoom {
					d.Errorf("block %d: %+v", block, u)
				}
				d.openWith(d.fs)
				if slices.Contains(d.log.mu.free, 0) || d.log.SetBackFrom() != 0 {
					d.Errorf("block %d: after a restart the segment is free, or the log set back", block)
				}
			}
			d.compact()
			clear(d.worn.flaws)
			time.Sleep(retestFirst)
			d.compact()
			if d.log.Usage().Capacity != before.Capacity || !slices.Contains(d.log.mu.free, 0) {
				d.Errorf("block %d: the segment is still out of use", block)
			}
			d.want(r)
		})
	}
}

func TestAFullLogWithPiecesBeyondRepairDeletesAndCompacts(t *testing.T) {
	for _, f := range racetest.Sample([]flaw{wrongBytes, pending, ruined}, 3) {
		withWornDisk(t, 16, damageSegment, func(d *wornDisk) {
			fill := func(version uint64, from uint8) (all []*Record) {
				for key := from; ; key++ {
					r := crashRecord(key, version, 35_000)
					if d.log.Append(d.Context(), r) != nil {
						return all
					}
					all = append(all, r)
				}
			}
			all := fill(1, 0)
			var damaged []*Record
			for i, r := range all { // three are in a segment
				if i%9 == 0 {
					damaged = append(damaged, r)
					d.worn.spoil(f, d.place(r)+10_000, d.place(r)+10_001)
					continue
				}
				d.drop(r)
				d.compact()
			}
			d.openWith(d.fs)
			d.compact()
			if n := len(fill(2, 100)); n < len(all)-3*(len(damaged)+1) {
				d.Errorf("%s: %d of %d pieces fit again", f, n, len(all))
			}
			for _, r := range damaged {
				if err := d.log.ReadAt(d.Context(), r.Key, make([]byte, 100), format.CellBytes); err != nil {
					d.Error(err)
				}
				d.drop(r)
				d.compact()
			}
		})
	}
}

func TestASampleIsSpreadOverTheDevice(t *testing.T) {
	withWornDisk(t, 16, damageSegment, func(d *wornDisk) {
		want := func(n, intact, lost int) {
			d.Helper()
			if i, l, err := d.log.Sample(d.Context(), n); err != nil || i != intact || l != lost {
				d.Errorf("%d intact and %d lost, want %d and %d: %v", i, l, intact, lost, err)
			}
		}
		want(4, 0, 0)
		for key := range uint8(12) { // three in each segment
			d.put(key*37, 1, 35_000)
		}
		synctest.Wait()
		d.worn.spoil(wrongBytes, d.log.offset(0), d.log.offset(1))
		d.worn.spoil(pending, d.log.offset(1), d.log.offset(2))
		for range 3 {
			want(4, 2, 1)
		}
		met := map[Key]bool{}
		for _, damage := range d.reports {
			met[damage.Piece.Key] = true
		}
		if len(met) != 6 {
			d.Errorf("three samples have met %d damaged pieces", len(met))
		}
		want(100, 6, 3)
	})
}

func TestEmptyingASegmentDoesNotDamageItsPieces(t *testing.T) {
	for _, f := range []flaw{lasting, garbling} {
		withWornDisk(t, 12, damageSegment, func(d *wornDisk) {
			damaged, others := d.put(1, 1, 100), []*Record{d.put(2, 1, 40_000), d.put(3, 1, 40_000)}
			d.worn.spoil(pending, d.place(damaged), d.place(damaged)+1)
			d.scrub()
			d.drop(damaged)
			for i := 1; i <= 2; i++ {
				d.worn.spoil(f, d.log.offset(i)+20_000, d.log.offset(i)+20_001)
			}
			d.compact()
			if d.log.life(0).Generation == 1 {
				d.Errorf("%s: the segment was not emptied", f)
			}
			for range 2 {
				(&scarred{live: others, deleted: []*Record{damaged}}).check(d.disk)
				d.openWith(vfs.NewMem())
			}
		})
	}
}

func TestANewFooterDoesNotListAFailedWrite(t *testing.T) {
	withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
		d.put(1, 1, 100)
		d.worn.spoil(unwritable, d.log.offset(0)+3*4096, d.log.offset(1))
		d.put(1, 2, 100)
		clear(d.worn.flaws)
		d.openWith(d.fs)
		if _, entries, _ := d.log.readFooter(d.Context(), 0); len(entries) != 1 || d.log.SetBackFrom() != 0 {
			d.Errorf("the footer lists %+v; set back from %d", entries, d.log.SetBackFrom())
		}
	})
}

func TestADamagedCopyDoesNotSupersedeItsOriginal(t *testing.T) {
	withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
		r := d.put(1, 1, 40_000)
		d.openWith(d.fs)
		d.copyRecords(r)
		d.worn.spoil(garbling, d.place(r)+10_000, d.place(r)+10_001)
		d.openWith(vfs.NewMem())
		d.want(r)
	})
}
