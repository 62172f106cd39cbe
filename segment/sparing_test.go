package segment

import (
	"bytes"
	"testing"

	"ashlar"
	"ashlar/internal/diskstate"
)

// suspecting skips a range that is intact.
type suspecting struct {
	Device
	extent
}

func (d suspecting) Suspicions() uint64 { return 1 }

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
		d.log.Close()
		var err error
		if d.log, err = Open(d.Context(), suspecting{d.worn, extent{at, at + 1}}, d.opt); err != nil {
			d.Fatal(err)
		}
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
