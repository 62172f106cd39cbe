package segment

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/seedtest"
	"ashlar/segment/simdev"
)

func prefillOptions() Options {
	return Options{
		Disk: ashlar.DiskID{1}, IndexDir: "index", SegmentBytes: ashlar.MiB, Prefill: true,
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
		prefill             bool
		space               Space
		records, size, want int
	}{
		"short batches":       {true, nil, 100, 3000, 2},
		"a few batches":       {true, nil, 20, 3000, 0},
		"long batches":        {true, nil, 10, prefillBytesMax / 4, 0},
		"a device":            {false, nil, 100, 3000, 0},
		"a tight file system": {true, tight, 100, 3000, 0},
	} {
		dev, opt := simdev.New(16*ashlar.MiB, 4096, 1), prefillOptions()
		opt.Prefill, opt.Space = c.prefill, c.space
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

func TestAFailedWriteOfZerosFailsNoRecord(t *testing.T) {
	for _, fault := range []simdev.Fault{simdev.EIO, simdev.NoSpace} {
		dev := simdev.New(16*ashlar.MiB, 4096, 1)
		l, err := Open(t.Context(), dev, prefillOptions())
		if err != nil {
			t.Fatal(err)
		}
		var end int64
		dev.Trace(func(_ simdev.Op, off int64, p []byte) {
			if len(p) == prefillBytesMax {
				t.Errorf("fault %d: the zeros were written", fault)
			} else if len(p) > 0 {
				end = off + int64(len(p))
			}
		})
		for n := range 40 {
			if n == 10 { // only the zeros get that far
				dev.Inject(simdev.Rule{Ops: simdev.Write, Fault: fault, From: end + prefillBytesMax, To: end + 2*prefillBytesMax})
			}
			if err := l.Append(t.Context(), numberedRecord(n, 3000)); err != nil {
				t.Fatalf("fault %d: %v", fault, err)
			}
		}
		l.Close()
	}
}

// Concurrent callers fill several segments with short and long batches, until the power is cut.
func TestZerosAheadDestroyNoRecord(t *testing.T) {
	r := seedtest.Rand(t)
	for round := range 12 {
		dev, opt := simdev.New(64*ashlar.MiB, 4096, r.Uint64()), prefillOptions()
		opt.Writers = 1 + round%2
		l, err := Open(t.Context(), dev, opt)
		if err != nil {
			t.Fatal(err)
		}
		dev.DieAfter(40 + r.IntN(400))
		var stored [3][]*Record // by caller
		var callers sync.WaitGroup
		for c := range stored {
			r := rand.New(rand.NewPCG(r.Uint64(), 0))
			callers.Go(func() {
				for n := c; ; n += len(stored) {
					size := 1 + r.IntN(20_000)
					if r.IntN(50) == 0 {
						size = longBytes
					}
					rec := numberedRecord(n, size)
					if l.Append(t.Context(), rec) != nil {
						return
					}
					stored[c] = append(stored[c], rec)
				}
			})
		}
		callers.Wait()
		l.Close()
		opt.Damaged = func(d Damage) { t.Errorf("round %d: damage %+v", round, d) }
		opt.Rebuild = Rebuild(round % 3)
		if l, err = Open(t.Context(), dev.Reboot(r.IntN(101)), opt); err != nil {
			t.Fatal(err)
		}
		for _, rec := range slices.Concat(stored[:]...) {
			got := make([]byte, len(rec.Data))
			if err := l.ReadAt(t.Context(), rec.Key, got, 0); err != nil || !bytes.Equal(got, rec.Data) {
				t.Fatalf("round %d: %v: %v", round, rec.Key, err)
			}
		}
		l.Close()
	}
}
