package segment

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/diskstate"
)

// suspecting skips a range that is intact.
type suspecting struct {
	Device
	extent
}

func (d suspecting) Suspicions() uint64 { return 1 }

func (d suspecting) TryWriteAt(p []byte, off int64) (int, error) { return d.WriteAt(p, off) }

func (d suspecting) Admit(off, bytes int64, effort diskstate.Effort) error {
	if effort != diskstate.FullEffort && (extents{d.extent}).overlap(off, off+bytes) {
		return errBadSector
	}
	return nil
}

func (d suspecting) ReadWith(p []byte, off int64, effort diskstate.Effort) (int, error) {
	if err := d.Admit(off, int64(len(p)), effort); err != nil {
		return 0, err
	}
	return d.ReadAt(p, off)
}

func TestASkippedPieceIsReportedKeptAndReadAsALastResort(t *testing.T) {
	withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
		d.put(1, 1, 15_000)
		r := d.put(2, 1, 15_000)
		at := d.place(r) + 8000
		d.openOn(suspecting{d.worn, extent{at, at + 1}})
		d.log.reportSkipped(d.Context(), &skipped{})
		if reports := d.takeReports(); len(reports) != 1 || reports[0].Piece.Key != r.Key {
			d.Errorf("before anybody reads it: %+v", reports)
		}
		if bad := d.scrub(); len(bad) != 1 || bad[0] != r.Key {
			d.Errorf("the scrub finds %v", bad)
		}
		d.log.table[0].broken.Store(nil) // or compaction would not even try
		d.compact()
		got := make([]byte, len(r.Data))
		if err := d.log.ReadAt(skippingSuspected(d.Context()), r.Key, got, 0); !ashlar.Is(err, ashlar.Corrupt) {
			d.Errorf("a reader with other sources gets %v", err)
		}
		if err := d.log.ReadAt(d.Context(), r.Key, got, 0); err != nil || !bytes.Equal(got, r.Data) {
			d.Errorf("the last resort: %v", err)
		}
	})
}

// countingFailures counts the writes that fail, by method.
type countingFailures struct {
	suspecting
	writes, trials atomic.Int32
}

func (d *countingFailures) WriteAt(p []byte, off int64) (int, error) {
	return d.write(p, off, &d.writes)
}

func (d *countingFailures) TryWriteAt(p []byte, off int64) (int, error) {
	return d.write(p, off, &d.trials)
}

func (d *countingFailures) write(p []byte, off int64, failures *atomic.Int32) (int, error) {
	n, err := d.Device.WriteAt(p, off)
	if err != nil {
		failures.Add(1)
	}
	return n, err
}

func (d *wornDisk) openOn(dev Device) {
	d.Helper()
	d.log.Close()
	var err error
	if d.log, err = Open(d.Context(), dev, d.opt); err != nil {
		d.Fatal(err)
	}
}

func TestOnlyTheWritesOfRecordsCountAgainstADiskWithABadArea(t *testing.T) {
	for _, headersToo := range []bool{false, true} {
		withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
			r := d.put(1, 1, 15_000)
			dev := &countingFailures{suspecting: suspecting{Device: d.worn}}
			d.openOn(dev)
			from := d.place(r)
			if headersToo {
				from = d.log.offset(0)
			}
			d.worn.spoil(ruined, from, d.log.offset(1))
			d.wantKind(ashlar.Corrupt, r)
			if err := d.log.Delete(d.Context(), r.Key); err != nil {
				d.Fatal(err)
			}
			for round := range 2 {
				d.compact()
				if writes, trials := dev.writes.Load(), dev.trials.Swap(0); writes > 0 || trials == 0 {
					d.Errorf("bad headers: %t, round %d: %d writes and %d trials have failed", headersToo, round, writes, trials)
				}
				time.Sleep(retestMax)
			}
			at := d.place(d.put(2, 1, 100))
			d.worn.spoil(ruined, at+4096, at+8192)
			d.put(3, 1, 15_000)
			if dev.writes.Load() == 0 {
				d.Errorf("bad headers: %t: the failed write of a record was a trial", headersToo)
			}
		})
	}
}

// stalled postpones the reads that have other sources, while it has a channel that is open.
type stalled struct {
	suspecting
	until chan struct{}
}

func (d *stalled) ReadWith(p []byte, off int64, effort diskstate.Effort) (int, error) {
	if effort != diskstate.FullEffort && d.until != nil && !isClosed(d.until) {
		return 0, &diskstate.Postponed{Until: d.until}
	}
	return d.ReadAt(p, off)
}

func TestPostponedReadsLeaveTheQueueToALastResort(t *testing.T) {
	withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
		r := d.put(1, 1, 15_000)
		dev := &stalled{suspecting: suspecting{Device: d.worn}}
		d.opt.ReadsMax = 4
		d.openOn(dev)
		dev.until = make(chan struct{})
		read := func(ctx context.Context) {
			got := make([]byte, len(r.Data))
			if err := d.log.ReadAt(ctx, r.Key, got, 0); err != nil || !bytes.Equal(got, r.Data) {
				d.Errorf("effort %d: %v", diskstate.EffortOf(ctx), err)
			}
		}
		var readers sync.WaitGroup
		for range 2 * d.opt.ReadsMax {
			readers.Go(func() { read(skippingSuspected(d.Context())) })
		}
		time.Sleep(time.Second)
		read(d.Context())
		close(dev.until)
		readers.Wait()
	})
}
