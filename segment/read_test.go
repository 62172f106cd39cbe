package segment

import (
	"bytes"
	"errors"
	"hash/crc32"
	"testing"
	"time"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

func TestLongReadsAreSummedAndVerifiedCellByCell(t *testing.T) {
	const cell, size = format.CellBytes, 8*format.CellBytes + 100
	dev := simdev.New(64*ashlar.MiB, 4096, 1)
	log, err := Open(t.Context(), dev, Options{Disk: ashlar.DiskID{1}, IndexDir: t.TempDir(), SegmentBytes: 4 * ashlar.MiB, IOTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	rec := &Record{Key: Key{Stripe: ashlar.StripeID{1}}, Code: ashlar.Code{K: 1, M: 2}, StripeBytes: size, Data: make([]byte, size)}
	for i := range rec.Data {
		rec.Data[i] = byte(i % 251)
	}
	if err := log.Append(t.Context(), rec); err != nil {
		t.Fatal(err)
	}
	edges := []int{0, 1, cell - 1, cell, 3*cell - 1, 3 * cell, 4*cell + 1, 6 * cell, 8 * cell, size}
	for i, from := range edges {
		for _, to := range edges[i:] {
			got, want := make([]byte, to-from), rec.Data[from:to]
			sum, err := log.ReadSummed(t.Context(), rec.Key, got, int64(from))
			if err != nil || !bytes.Equal(got, want) || sum != crc32.Checksum(want, castagnoli) {
				t.Errorf("bytes %d to %d: wrong ones, a wrong checksum, or %v", from, to, err)
			}
		}
	}
	r, err := log.lookup("test", rec.Key)
	if err != nil {
		t.Fatal(err)
	}
	for n := int64(8); n >= 0; n-- { // the first damaged cell is reported
		at := log.offset(int(r.segment)) + int64(r.Offset) + int64(r.HeadBytes) + n*codedCell
		dev.Rot(at+8, 64, false)
		var where *CorruptError
		err := log.ReadAt(t.Context(), rec.Key, make([]byte, size), 0)
		if !ashlar.Is(err, ashlar.Corrupt) || !errors.As(err, &where) || where.Offset != at {
			t.Errorf("damage in cell %d: %v", n, err)
		}
	}
}
