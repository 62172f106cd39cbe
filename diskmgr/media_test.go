package diskmgr_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/health"
	"ashlar/diskmgr/label"
	"ashlar/internal/diskstate"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
)

const sector = 4096

// worn is a device with bad sectors, for one goroutine.
type worn struct {
	blockdev.IO
	unreadable, unwritable map[int64]bool // by offset on the device
	heals                  bool           // a write makes a sector readable
	failedReads            int
	now                    time.Time
}

func mark(sectors map[int64]bool, off, bytes int64) {
	for at := off; at < off+bytes; at += sector {
		sectors[at] = true
	}
}

func touches(sectors map[int64]bool, off int64, bytes int) bool {
	for at := off; at < off+int64(bytes); at += sector {
		if sectors[at] {
			return true
		}
	}
	return false
}

func (w *worn) ReadAt(p []byte, off int64) (int, error) {
	if touches(w.unreadable, off, len(p)) {
		w.failedReads++
		clear(p)
		return 0, unix.ENODATA // what Linux makes of a medium error
	}
	return w.IO.ReadAt(p, off)
}

func (w *worn) WriteAt(p []byte, off int64) (int, error) {
	if touches(w.unwritable, off, len(p)) {
		return 0, unix.EIO
	}
	for at := off; w.heals && at < off+int64(len(p)); at += sector {
		delete(w.unreadable, at)
	}
	return w.IO.WriteAt(p, off)
}

// Flush spares the tests the wait for the file system.
func (w *worn) Flush() error { return nil }

func (w *worn) options() diskmgr.ClaimOptions {
	o := options()
	o.Now = func() time.Time { return w.now }
	o.Wrap = func(under blockdev.IO) blockdev.IO {
		w.IO = under
		return w
	}
	return o
}

func wornDisk(t *testing.T) (*diskmgr.Disk, *worn) {
	w := &worn{unreadable: map[int64]bool{}, unwritable: map[int64]bool{}, now: time.Unix(1e9, 0)}
	return claim(t, blankFile(t), w.options()), w
}

func wantState(t *testing.T, d *diskmgr.Disk, want health.State) {
	t.Helper()
	if state, why, _ := d.Health(); state != want {
		t.Fatalf("the disk is %v (%s), want %v", state, why, want)
	}
}

// Bursts of bad sectors, random reads and writes: exactly the reads that touch one fail.
func TestBadSectorsCostOnlyTheirReads(t *testing.T) {
	const sectors = 512
	for seed := range racetest.Scaled(integrationtest.Scaled[uint64](t, 6, 2), 2) {
		random, source := rand.New(rand.NewPCG(seed, 0)), rand.NewChaCha8([32]byte{byte(seed)})
		d, w := wornDisk(t)
		w.heals = seed%2 == 0
		content, buf := blockdev.Aligned(sectors*sector), blockdev.Aligned(sectors*sector)
		spoiled := 0
		for step := range 400 {
			length := (1 + random.IntN(1<<random.IntN(8))) * sector
			off := int64(random.IntN(sectors-length/sector)) * sector
			want, failedBefore := content[off:][:length], w.failedReads
			switch {
			case step%50 == 0:
				burst := min(length, 16*sector)
				mark(w.unreadable, label.AreaBytes+off, int64(burst))
				spoiled += burst / sector
			case step%5 == 0:
				source.Read(want)
				_, err := d.Device().WriteAt(want, off)
				if err != nil && !touches(w.unreadable, label.AreaBytes+off, length) {
					t.Fatalf("seed %d: a write to good sectors: %v", seed, err)
				}
				w.failedReads = failedBefore
			default:
				n, err := d.Device().ReadAt(buf[:length], off)
				bad := touches(w.unreadable, label.AreaBytes+off, length)
				if bad != errors.Is(err, diskstate.ErrBadBlock) || bad == (n == length) || !bytes.Equal(buf[:n], want[:n]) {
					t.Fatalf("seed %d: read %d of %d bytes, bad: %v, error: %v", seed, n, length, bad, err)
				}
				failedOnce := w.failedReads
				d.Device().ReadAt(buf[:length], off)
				if failedOnce > failedBefore+3 || w.failedReads != failedOnce {
					t.Fatalf("seed %d: a read cost %d failures, its repetition %d", seed, failedOnce-failedBefore, w.failedReads-failedOnce)
				}
			}
		}
		if w.failedReads == 0 || w.failedReads > 3*spoiled {
			t.Errorf("seed %d: %d failed reads for %d bad sectors", seed, w.failedReads, spoiled)
		}
		wantState(t, d, health.Good)
	}
}

func TestABadBlockIsTriedLessAndLessOften(t *testing.T) {
	d, w := wornDisk(t)
	mark(w.unreadable, label.AreaBytes, sector)
	buf := blockdev.Aligned(sector)
	for range 24 * 60 {
		d.Device().ReadAt(buf, 0)
		w.now = w.now.Add(time.Minute)
	}
	if w.failedReads != 6 { // twice at first, and after 1, 8, 64 and 512 minutes
		t.Errorf("%d tries in a day", w.failedReads)
	}
	if _, err := d.Device().WriteAt(buf, 0); !errors.Is(err, diskstate.ErrBadBlock) {
		t.Errorf("a write that cannot be read back: %v", err)
	}
	clear(w.unreadable)
	w.now = w.now.Add(72 * time.Hour)
	if _, err := d.Device().ReadAt(buf, 0); err != nil || len(d.BadBlocks()) != 0 {
		t.Errorf("a block that has recovered: %v, %v", err, d.BadBlocks())
	}
}

func TestTheExtentOfAFaultDecidesTheState(t *testing.T) {
	const data = diskBytes - 2*label.AreaBytes
	for name, c := range map[string]struct {
		writes     bool
		off, bytes int64
		want       health.State
	}{
		"reads in one half":       {false, 0, diskBytes / 2, health.Good},
		"reads of the data area":  {false, label.AreaBytes, data, health.Fenced},
		"all reads":               {false, 0, diskBytes, health.Failed},
		"writes in one area":      {true, 0, label.AreaBytes + 40*sector, health.Good},
		"writes to the data area": {true, label.AreaBytes, data, health.Fenced},
		"all writes":              {true, 0, diskBytes, health.Fenced},
	} {
		t.Run(name, func(t *testing.T) {
			d, w := wornDisk(t)
			faulty, call := w.unreadable, d.Device().ReadAt
			if c.writes {
				faulty, call = w.unwritable, d.Device().WriteAt
			}
			mark(faulty, c.off, c.bytes)
			for i := range int64(100) {
				call(blockdev.Aligned(sector), i*sector)
			}
			wantState(t, d, c.want)
			if got := d.MostlyUnreadable(); got != (!c.writes && c.want == health.Fenced) {
				t.Errorf("mostly unreadable: %v", got)
			}
		})
	}
}

func TestFailedTrialsDoNotFenceADisk(t *testing.T) {
	d, w := wornDisk(t)
	mark(w.unwritable, label.AreaBytes, 100*sector)
	dev := d.Device().(interface {
		TryWriteAt([]byte, int64) (int, error)
	})
	for i := range int64(100) {
		if _, err := dev.TryWriteAt(blockdev.Aligned(sector), i*sector); !errors.Is(err, diskstate.ErrBadBlock) {
			t.Fatalf("trial %d: %v", i, err)
		}
	}
	wantState(t, d, health.Good)
}

func TestACopyThatMissedAnUpdateIsNoOtherOwner(t *testing.T) {
	d, w := wornDisk(t)
	places := d.Label().Places()
	d.Close()
	w.unwritable[places[0]] = true
	d, err := diskmgr.Open(d.Path(), w.options().OpenOptions)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for _, off := range places[1:] {
		w.unreadable[off] = true
	}
	if err := d.CheckOwner(); err != nil {
		t.Error(err)
	}
	wantState(t, d, health.Good)
}
