package segment

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/segment/format"
)

const restAfterFailure = time.Minute

// budgeted rests after each failed read, and counts those that did not wait for that.
type budgeted struct {
	suspecting
	reads           atomic.Int64
	worn            *worn // its lock guards the rest
	until           time.Time
	failures, early int
}

func (d *budgeted) Admit(_, _ int64, effort diskstate.Effort) error {
	d.worn.mu.Lock()
	defer d.worn.mu.Unlock()
	if effort >= diskstate.WithinBudget && time.Now().Before(d.until) {
		return diskstate.ErrDeclined
	}
	return nil
}

func (d *budgeted) ReadWith(p []byte, off int64, _ diskstate.Effort) (int, error) {
	d.reads.Add(1)
	n, err := d.ReadAt(p, off)
	d.worn.mu.Lock()
	defer d.worn.mu.Unlock()
	if err != nil {
		d.failures++
		if time.Now().Before(d.until) {
			d.early++
		}
		d.until = time.Now().Add(restAfterFailure)
	}
	return n, err
}

// during returns the counts of the next span of time.
func (d *budgeted) during(span time.Duration) (failures, early int) {
	d.worn.mu.Lock()
	d.failures, d.early = 0, 0
	d.worn.mu.Unlock()
	time.Sleep(span)
	d.worn.mu.Lock()
	defer d.worn.mu.Unlock()
	return d.failures, d.early
}

// hiding has readable records in the middle of a bad area, which a rebuild of the index has skipped.
type hiding struct {
	*wornDisk
	drive                         *budgeted
	short, long, deleted, current *Record
}

func withHiding(t *testing.T, wholeSegment bool, test func(d *hiding)) {
	withWornDisk(t, 8, 2*ashlar.MiB, func(worn *wornDisk) {
		d := &hiding{wornDisk: worn, drive: &budgeted{suspecting: suspecting{Device: worn.worn}, worn: worn.worn}}
		first := d.put(1, 1, 450_000)
		d.short, d.long, d.deleted = d.put(2, 1, 100), d.put(3, 1, 40_000), d.put(4, 1, 100)
		d.put(5, 1, 100)
		last := d.put(6, 1, 1_500_000)
		from, to := d.place(first), d.place(last)+1_400_000
		if wholeSegment {
			from, to = d.log.offset(0), d.log.offset(1)
		}
		island := extent{d.place(d.short), d.place(last)}
		d.openWith(d.fs)
		d.drop(d.deleted)
		d.current = d.put(5, 2, 100)
		d.log.Close()
		d.worn.spoil(lasting, from, island.from&^4095)
		d.worn.spoil(lasting, island.to, to)
		d.worn.spoil(lasting, d.log.offset(1)-1, d.log.offset(1))
		d.opt.hooks.fs = vfs.NewMem()
		d.openOn(d.drive)
		d.wantKind(ashlar.NotFound, d.short)
		d.wantKind(ashlar.NotFound, d.long)
		test(d)
	})
}

func (d *hiding) request(key Key) { _ = d.log.ReadAt(d.Context(), key, nil, 0) } // the piece is absent

func (d *hiding) wantCells(r *Record) {
	d.Helper()
	got := make([]byte, len(r.Data))
	for off := 0; off < len(got); off += format.CellBytes {
		if err := d.log.ReadAt(d.Context(), r.Key, got[off:min(len(got), off+format.CellBytes)], int64(off)); err != nil {
			d.Fatal(err)
		}
	}
	if told, err := d.log.Describe(d.Context(), r.Key); err != nil || told.Owner != r.Owner || !bytes.Equal(got, r.Data) {
		d.Errorf("%v: wrong bytes, or the record %+v: %v", r.Key, told, err)
	}
	if err := d.log.ReadAt(skippingSuspected(d.Context()), r.Key, got[:1], 0); !ashlar.Is(err, ashlar.Corrupt) || d.log.Has(r.Key) {
		d.Errorf("%v passes for stored: %v", r.Key, err)
	}
}

func TestAWantedPieceIsFoundBetweenTwoBadBlocks(t *testing.T) {
	for _, wholeSegment := range []bool{false, true} {
		for _, restart := range []bool{false, true} {
			withHiding(t, wholeSegment, func(d *hiding) {
				if restart {
					d.log.SetBackReported(d.log.SetBackFrom())
					d.compact()
					d.openOn(d.drive)
				}
				if failures, _ := d.drive.during(time.Hour); failures > 0 {
					d.Errorf("%d reads fail although no piece is wanted", failures)
				}
				d.request(d.long.Key)
				if failures, early := d.drive.during(time.Hour); failures == 0 || early > 0 {
					d.Errorf("%d reads fail, %d of them beyond the budget", failures, early)
				}
				d.wantCells(d.long)
				d.wantKind(ashlar.NotFound, d.short)
				d.request(d.short.Key)
				d.request(d.current.Key)
				if failures, _ := d.drive.during(time.Hour); failures > 0 {
					d.Errorf("%d reads fail although the wanted pieces are found", failures)
				}
				d.wantCells(d.short)
				d.wantKind(ashlar.NotFound, d.deleted)
				d.want(d.current)
				d.drop(d.short)
				d.wantKind(ashlar.NotFound, d.short)
			})
		}
	}
}

func TestASearchEndsWhenItsPieceIsNoLongerWanted(t *testing.T) {
	lost := crashRecord(9, 1, 100)
	for name, end := range map[string]func(d *hiding){
		"deleted":   func(d *hiding) { d.drop(lost) },
		"repaired":  func(d *hiding) { d.put(9, 1, 100) },
		"forgotten": func(*hiding) { time.Sleep(wantedFor) },
		"all tried": func(d *hiding) {
			for range 12 {
				d.request(lost.Key)
				time.Sleep(time.Hour)
			}
		},
	} {
		withHiding(t, false, func(d *hiding) {
			d.request(lost.Key)
			if failures, _ := d.drive.during(10 * time.Minute); failures == 0 {
				d.Fatal("nothing is searched")
			}
			end(d)
			if failures, _ := d.drive.during(time.Hour); failures > 0 {
				d.Errorf("%s: %d more reads fail", name, failures)
			}
		})
	}
}

func TestClosingALogReadsNothingThatWasSkipped(t *testing.T) {
	withHiding(t, false, func(d *hiding) {
		time.Sleep(time.Hour)
		reads := d.drive.reads.Load()
		d.log.Close()
		time.Sleep(time.Hour)
		if n := d.drive.reads.Load() - reads; n > 0 {
			d.Errorf("%d reads", n)
		}
	})
}
