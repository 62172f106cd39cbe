package segment

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/seedtest"
	"ashlar/segment/simdev"
)

func prefillOptions() Options {
	return Options{
		Disk: ashlar.DiskID{1}, IndexDir: "index", SegmentBytes: ashlar.MiB, Sparse: true,
		CompactBytesPerSecond: -1, IOTimeout: time.Minute, hooks: hooks{fs: vfs.NewMem()},
	}
}

func numberedRecord(n, size int) *Record {
	return &Record{Key: Key{Stripe: ashlar.StripeID{byte(n), byte(n >> 8)}}, Data: bytes.Repeat([]byte{byte(n) | 1}, size)}
}

func TestWhenZerosAreWrittenAhead(t *testing.T) {
	tight := &sparseFile{}
	tight.free.Store(prefillSpaceMin - 1)
	for name, c := range map[string]struct {
		sparse              bool
		space               Space
		records, size, want int
	}{
		"short batches":       {true, nil, 100, 3000, 2},
		"an idle store":       {true, nil, 20, 3000, 0},
		"long batches":        {true, nil, 10, prefillBytesMax / 4, 0},
		"a device":            {false, nil, 100, 3000, 0},
		"a tight file system": {true, tight, 100, 3000, 0},
	} {
		dev, opt := simdev.New(16*ashlar.MiB, 4096, 1), prefillOptions()
		opt.Sparse, opt.Space = c.sparse, c.space
		l, err := Open(t.Context(), dev, opt)
		if err != nil {
			t.Fatal(err)
		}
		fills := 0
		dev.Trace(func(_ simdev.Op, _ int64, p []byte) {
			if len(p) == prefillBytesMax && slices.Max(p) == 0 {
				fills++
			}
		})
		for n := range c.records {
			if err := l.Append(t.Context(), numberedRecord(n, c.size)); err != nil {
				t.Fatal(err)
			}
		}
		l.Close()
		if fills != c.want {
			t.Errorf("%s: zeros were written %d times, want %d", name, fills, c.want)
		}
	}
}

// Several writers fill several segments with short and long batches, until the power is cut.
func TestZerosAheadDestroyNoRecord(t *testing.T) {
	r := seedtest.Rand(t)
	for round := range 12 {
		dev, opt := simdev.New(32*ashlar.MiB, 4096, r.Uint64()), prefillOptions()
		opt.Writers = 1 + round%2
		l, err := Open(t.Context(), dev, opt)
		if err != nil {
			t.Fatal(err)
		}
		dev.DieAfter(40 + r.IntN(600))
		var stored []*Record
		for {
			size := 1 + r.IntN(20_000)
			if r.IntN(50) == 0 {
				size = 600_000
			}
			rec := numberedRecord(len(stored), size)
			if l.Append(t.Context(), rec) != nil {
				break
			}
			stored = append(stored, rec)
		}
		l.Close()
		opt.Damaged = func(d Damage) { t.Errorf("round %d: damage %+v", round, d) }
		opt.Rebuild = Rebuild(round % 3)
		if l, err = Open(t.Context(), dev.Reboot(r.IntN(101)), opt); err != nil {
			t.Fatal(err)
		}
		for n, rec := range stored {
			got := make([]byte, len(rec.Data))
			if err := l.ReadAt(t.Context(), rec.Key, got, 0); err != nil || !bytes.Equal(got, rec.Data) {
				t.Fatalf("round %d: record %d of %d: %v", round, n, len(stored), err)
			}
		}
		l.Close()
	}
}
