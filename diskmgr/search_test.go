package diskmgr_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/internal/diskstate"
)

// retrying is a device that takes seconds to fail on its bad sectors.
type retrying struct {
	blockdev.IO
	unreadable  map[int64]bool
	failedReads atomic.Int64
}

func (r *retrying) ReadAt(p []byte, off int64) (int, error) {
	if !touches(r.unreadable, off, len(p)) {
		return r.IO.ReadAt(p, off)
	}
	r.failedReads.Add(1)
	time.Sleep(7 * time.Second)
	return 0, unix.EIO
}

func TestReadersShareTheSearchForABadBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		drive, o := &retrying{}, options()
		o.Engine = blockdev.EnginePread
		o.Wrap = func(under blockdev.IO) blockdev.IO {
			drive.IO = under
			return drive
		}
		d := claim(t, blankFile(t), o)
		drive.unreadable = map[int64]bool{label.AreaBytes + 40*sector: true}
		var readers sync.WaitGroup
		for range 10 {
			readers.Go(func() {
				if _, err := d.Device().ReadAt(blockdev.Aligned(64*sector), 0); !errors.Is(err, diskstate.ErrBadBlock) {
					t.Errorf("a read of the bad block returns %v", err)
				}
			})
			time.Sleep(2 * time.Second)
		}
		readers.Wait()
		if n := drive.failedReads.Load(); n != 4+2 {
			t.Errorf("%d reads have failed, want the four that began before the first failure, and two of one search", n)
		}
	})
}
