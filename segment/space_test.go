package segment

import (
	"encoding/binary"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/segment/simdev"
)

// sparseFile is on a file system that has space or none at all.
type sparseFile struct {
	Device
	free atomic.Int64
}

func (f *sparseFile) Free() (pieces, compaction int64) { return f.free.Load(), f.free.Load() }
func (f *sparseFile) Prepare(int64)                    {}

func (f *sparseFile) WriteAt(p []byte, off int64) (int, error) {
	if f.free.Load() == 0 {
		return 0, ashlar.E("write", "", ashlar.Full, syscall.ENOSPC)
	}
	return f.Device.WriteAt(p, off)
}

// crowdedFile is on a file system that has only a reserve left.
type crowdedFile struct {
	Device
	reserve atomic.Int64
}

func (f *crowdedFile) Free() (pieces, compaction int64) { return 0, f.reserve.Load() }
func (f *crowdedFile) Prepare(int64)                    {}

func (f *crowdedFile) WriteAt(p []byte, off int64) (int, error) {
	f.reserve.Add(-int64(len(p)))
	return f.Device.WriteAt(p, off)
}

func TestTheJournalLeavesSpaceForDeletes(t *testing.T) {
	dev := &crowdedFile{Device: simdev.New(32*ashlar.MiB, 512, 1)}
	l, err := Open(t.Context(), dev, Options{Disk: ashlar.DiskID{1}, IndexDir: "index", SegmentBytes: ashlar.MiB, Space: dev, hooks: hooks{fs: vfs.NewMem()}})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dev.reserve.Store(3 * ashlar.MiB)
	var last Key
	for n := 0; err == nil && dev.reserve.Load() > 0; n++ {
		rec := &Record{Key: Key{Stripe: ashlar.StripeID{byte(n)}}, Data: make([]byte, 50_000)}
		binary.BigEndian.PutUint64(rec.Stripe[8:], uint64(ashlar.JournalWrite))
		if err = l.Append(t.Context(), rec); err == nil {
			last = rec.Key
		}
	}
	if left := dev.reserve.Load(); !ashlar.Is(err, ashlar.Full) || left < forTombstones || left > 2*ashlar.MiB {
		t.Fatalf("the journal ends with %v, and %d bytes are left", err, left)
	}
	if !l.Has(last) || l.Delete(t.Context(), last) != nil {
		t.Error("its last record cannot be deleted")
	}
}

func TestALogWithoutAnySpaceIsNotFenced(t *testing.T) {
	dev, opt := &sparseFile{Device: simdev.New(crashBytes, 512, 1)}, crashOptions(vfs.NewMem(), plant{})
	dev.free.Store(ashlar.GiB)
	opt.Space, opt.IOTimeout = dev, time.Minute
	l, err := Open(t.Context(), dev, opt)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	first, second := crashRecord(1, 1, 100), crashRecord(2, 1, 100)
	if err := l.Append(t.Context(), first); err != nil {
		t.Fatal(err)
	}
	dev.free.Store(0)
	deleted := make(chan error, 1)
	go func() { deleted <- l.Delete(t.Context(), first.Key) }()
	for l.space.left.Load() > 0 && len(deleted) == 0 {
		time.Sleep(time.Millisecond)
	}
	if err := l.Append(t.Context(), second); !ashlar.Is(err, ashlar.Full) || l.Usage().SegmentsWritable > 0 {
		t.Errorf("an append: %v, with %+v", err, l.Usage())
	}
	if err := l.ReadAt(t.Context(), first.Key, make([]byte, 100), 0); err != nil {
		t.Error(err)
	}
	dev.free.Store(ashlar.GiB)
	if err := <-deleted; err != nil || l.Has(first.Key) || l.Append(t.Context(), second) != nil {
		t.Errorf("with space again: %v, %v", err, l.Err())
	}
}
