package segment

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/race/racetest"
	"ashlar/segment/format"
)

const threeCells = 2*format.CellBytes + 10_000

func (d *wornDisk) spoilCell(r *Record, cell int) {
	at := d.place(r) + int64(cell)*codedCell + 5000
	d.worn.spoil(wrongBytes, at, at+1)
}

// wantCells reads each cell alone. Only the one with that number may be Corrupt, and must be.
func (d *wornDisk) wantCells(r *Record, wrong int) {
	d.Helper()
	for off := 0; off < len(r.Data); off += format.CellBytes {
		got := make([]byte, min(format.CellBytes, len(r.Data)-off))
		err := d.log.ReadAt(d.Context(), r.Key, got, int64(off))
		ok := err == nil && bytes.HasPrefix(r.Data[off:], got)
		if off == wrong*format.CellBytes {
			ok = ashlar.Is(err, ashlar.Corrupt)
		}
		if !ok {
			d.Fatalf("byte %d, with cell %d wrong: %v", off, wrong, err)
		}
	}
}

// putAndTear leaves a piece with a wrong cell in a last batch, and no index.
func (d *wornDisk) putAndTear(version uint64, cell int) *Record {
	r := d.put(1, version, threeCells)
	d.spoilCell(r, cell)
	d.kill()
	d.openWith(vfs.NewMem())
	return r
}

func TestADamagedLastWriteKeepsItsIntactCells(t *testing.T) {
	restarts := []func(*wornDisk){
		func(d *wornDisk) { d.openWith(d.fs) },
		func(d *wornDisk) { d.openWith(vfs.NewMem()) },
		func(d *wornDisk) { d.opt.Rebuild = RebuildFromRecords; d.openWith(d.fs) },
	}
	for n := 0; n < 3*2*2; n += racetest.Scaled(1, 5) {
		cell, followed, indexLost := n%3, n/3%2 == 0, n/6 == 0
		t.Run(fmt.Sprintf("cell %d, followed %t, index lost %t", cell, followed, indexLost), func(t *testing.T) {
			withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
				d.put(0, 1, 100)
				index := d.fs.CrashClone(vfs.CrashCloneCfg{})
				if indexLost {
					index = vfs.NewMem()
				}
				d.worn.writeTime = time.Second // the records after the first share a batch
				r := crashRecord(1, 1, threeCells)
				written := []*Record{crashRecord(2, 1, 100), r}
				if followed {
					written = append(written, crashRecord(3, 1, 100))
				}
				var appends sync.WaitGroup
				for _, w := range written {
					appends.Go(func() { d.put(w.Piece, 1, len(w.Data)) })
					synctest.Wait()
				}
				appends.Wait()
				d.spoilCell(r, cell)
				d.kill()
				d.openWith(index)
				for _, restart := range restarts {
					d.compact()
					d.wantCells(r, cell)
					d.wantKind(ashlar.Corrupt, r)
					alarms := len(d.scrub()) + len(d.takeReports()) + len(d.log.Lost()) + int(d.log.Stats().CorruptReads)
					if alarms > 0 || d.log.Has(r.Key) || d.log.Usage().Records != int64(len(written)) {
						d.Fatalf("%d alarms; %+v", alarms, d.log.Usage())
					}
					restart(d)
				}
				d.wantCells(r, cell)
			})
		})
	}
}

func TestARemnantIsFreedInTheEnd(t *testing.T) {
	for name, end := range map[string]func(*wornDisk, *Record){
		"appended": func(d *wornDisk, _ *Record) { d.want(d.put(1, 1, threeCells)) },
		"deleted":  func(d *wornDisk, r *Record) { d.drop(r); d.openWith(d.fs) },
		"expired": func(d *wornDisk, _ *Record) {
			d.log.Close()
			time.Sleep(remnantHold)
			d.openWith(d.fs)
		},
		"full": func(d *wornDisk, _ *Record) {
			for key := uint8(2); d.log.Usage().SegmentsWritable > 0; key++ {
				d.put(key, 1, 100_000)
			}
		},
	} {
		withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
			r := d.putAndTear(1, 0)
			d.compact()
			d.wantCells(r, 0)
			end(d, r)
			d.compact()
			if !d.log.table[0].is(segFree) {
				d.Errorf("%s: its segment is still in use", name)
			}
			for n := 0; n < 2 && name != "appended"; n++ {
				d.wantKind(ashlar.NotFound, r)
				d.openWith(d.fs)
			}
		})
	}
}

func TestARemnantCompletesOnlyItsOwnVersion(t *testing.T) {
	for version, wrong := range map[uint64]int{1: -1, 2: 0} {
		withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
			older := d.put(1, 1, threeCells)
			d.putAndTear(version, 1)
			d.want(older)
			d.spoilCell(older, 0)
			d.wantCells(older, wrong)
			d.wantKind(ashlar.Corrupt, older)
		})
	}
}

func TestATornRepairKeepsTheRemnantBeforeIt(t *testing.T) {
	withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
		d.putAndTear(1, 0)
		d.wantCells(d.putAndTear(1, 1), -1)
	})
}
