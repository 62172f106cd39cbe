package segment

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/seedtest"
	"ashlar/segment/simdev"
)

// denseCopy is a file without holes, on a file system with free space.
type denseCopy struct {
	Device
	discarded atomic.Int64
}

func (f *denseCopy) Free() (pieces, compaction int64) { return ashlar.GiB, ashlar.GiB }
func (f *denseCopy) Prepare(int64)                    {}
func (f *denseCopy) Stored() int64                    { return f.Bytes() }

func (f *denseCopy) Discard(off, length int64) error {
	f.discarded.Add(length)
	_, err := f.WriteAt(aligned(int(length), f.BlockBytes()), off)
	return err
}

func TestACopyGetsItsHolesBack(t *testing.T) {
	dev := &denseCopy{Device: simdev.New(4*ashlar.MiB, 512, 1)}
	if err := dev.Discard(0, dev.Bytes()); err != nil { // a new device has noise
		t.Fatal(err)
	}
	opt := Options{
		Disk: ashlar.DiskID{1}, IndexDir: "index", SegmentBytes: 256 * ashlar.KiB, Space: dev,
		CompactBytesPerSecond: -1, IOTimeout: time.Minute, hooks: hooks{fs: vfs.NewMem()},
	}
	var records []*Record
	for n := range 6 {
		opt.Rebuild, opt.CopiedInUse = Rebuild(n%2), n == 4
		dev.discarded.Store(0)
		l, err := Open(t.Context(), dev, opt)
		if err != nil {
			t.Fatal(err)
		}
		if left := dev.Bytes() - dev.discarded.Load(); left > opt.SegmentBytes {
			t.Errorf("opening %d leaves %d bytes", n, left)
		}
		for _, rec := range records {
			got := make([]byte, len(rec.Data))
			if err := l.ReadAt(t.Context(), rec.Key, got, 0); err != nil || !bytes.Equal(got, rec.Data) {
				t.Errorf("opening %d: %v", n, err)
			}
		}
		records = append(records, &Record{Key: Key{Stripe: ashlar.StripeID{byte(n)}}, Data: bytes.Repeat([]byte{1, byte(n)}, 3000)})
		if err := l.Append(t.Context(), records[n]); err != nil {
			t.Error(err)
		}
		l.Close()
	}
}

func TestACopyListsOnlyThePiecesThatItHas(t *testing.T) {
	r := seedtest.Rand(t)
	for range 4 {
		dev := simdev.New(2*ashlar.MiB, 512, 1)
		opt := Options{
			Disk: ashlar.DiskID{1}, IndexDir: "index", SegmentBytes: 256 * ashlar.KiB, Writers: 1,
			CompactBytesPerSecond: -1, IOTimeout: time.Minute, hooks: hooks{fs: vfs.NewMem()},
		}
		eachKey := func(fn func(*Log, Key) error) {
			l, err := Open(t.Context(), dev, opt)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			for n := range byte(12) {
				if err := fn(l, Key{Stripe: ashlar.StripeID{n}}); err != nil {
					t.Errorf("piece %d: %v", n, err)
				}
			}
		}
		data := bytes.Repeat([]byte{7}, 70_000)
		eachKey(func(l *Log, key Key) error { return l.Append(t.Context(), &Record{Key: key, Data: data}) })
		for range 4 {
			if _, err := dev.WriteAt(aligned(4096, 512), 4096*r.Int64N(256)); err != nil {
				t.Fatal(err)
			}
		}
		for n := range 3 { // the copy's first opening, one with its index, and one from its footers
			opt.CopiedInUse, opt.Rebuild = n == 0, Rebuild(n/2)
			listed := 0
			eachKey(func(l *Log, key Key) error {
				if !l.Has(key) {
					return nil
				}
				listed++
				return l.ReadAt(t.Context(), key, make([]byte, len(data)), 0)
			})
			if listed < 4 { // each hole touches at most two
				t.Errorf("opening %d lists %d pieces", n, listed)
			}
		}
	}
}
