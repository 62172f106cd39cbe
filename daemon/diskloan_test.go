package daemon

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/internal/diskloan"
	"ashlar/internal/diskstate"
	"ashlar/internal/seedtest"
	"ashlar/segment/format"
)

func (w *watched) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// borrow takes the disk as a command does.
func (w *watched) borrow() (*diskloan.Loan, *blockdev.Device) {
	s := w.slots[0]
	loan, err := diskloan.Borrow(w.cfg.Dir, s.id.String())
	w.must(err)
	w.followLoan(w.t.Context(), s)
	if r := w.report()[0]; !r.Failed || !r.Indexing || w.open(w.t.Context(), s) == nil {
		w.t.Fatalf("a borrowed disk is in service, or may be marked out: %+v", r)
	}
	dev, err := blockdev.OpenWith(s.path, blockdev.Options{Engine: blockdev.EnginePread})
	w.must(err)
	return loan, dev
}

// cutDevice loses its power at one flush, and keeps some of the writes since the last one.
type cutDevice struct {
	blockdev.IO
	flushesLeft int
	rand        *rand.Rand
}

func (c *cutDevice) WriteAt(p []byte, off int64) (int, error) {
	if c.flushesLeft == 0 && c.rand.IntN(2) == 0 {
		return len(p), nil
	}
	return c.IO.WriteAt(p, off)
}

func (c *cutDevice) Flush() error {
	if c.flushesLeft == 0 {
		return os.ErrClosed
	}
	c.flushesLeft--
	return nil
}

func TestGrowthAgainstPowerCutsRestartsAndLostIndexes(t *testing.T) {
	r := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	w, size := newWatched(t), int64(testDiskBytes)
	foreign := blockdev.Aligned(blockdev.BlockBytesMin)
	(&format.Anchor{Disk: ashlar.DiskID{9}, Count: 1, BlockBytes: 4096, SegmentBytes: 4 * ashlar.MiB, Segments: 9}).Encode(foreign)
	for round := range 20 {
		id, before := w.slots[0].id, w.report()[0].CapacityBytes
		size += (8 + r.Int64N(4)) * ashlar.MiB
		w.must(os.Truncate(w.cfg.Disks[0], size))
		loan, dev := w.borrow()
		l, _, err := label.Read(dev)
		w.must(err)
		g, err := diskmgr.GeometryFor(size, l.Geometry.SegmentBytes)
		w.must(err)
		_, err = dev.WriteAt(foreign, g.DataOffset+g.Data-format.EndBytes)
		w.must(err)
		cut := diskmgr.Grow(&cutDevice{dev, round % 5, r}, l)
		w.must(dev.Close())
		loan.End()
		if r.IntN(4) == 0 {
			w.must(os.RemoveAll(w.indexDir(id)))
		}
		if r.IntN(2) == 0 {
			w.restart()
		}
		w.followLoan(t.Context(), w.slots[0])
		w.look(diskstate.Healthy, false, false)
		if now := w.report()[0]; now.CapacityBytes < before || cut == nil && now.CapacityBytes == before || now.Pieces != uint64(21+round) {
			t.Fatalf("round %d, after %v: %d bytes have become %+v", round, cut, before, now)
		}
		w.must(w.put(byte(100 + round)))
	}
}

func (w *watched) growTo(size int64) {
	w.must(os.Truncate(w.cfg.Disks[0], size))
	loan, dev := w.borrow()
	l, _, err := label.Read(dev)
	w.must(err)
	w.must(diskmgr.Grow(dev, l))
	w.must(dev.Close())
	loan.End()
	w.followLoan(w.t.Context(), w.slots[0])
}

// The pieces overwrite the labels and anchors of the old end.
func TestAddedSpaceIsReportedAndKeepsPieces(t *testing.T) {
	w := newWatched(t)
	w.growTo(300 * ashlar.MiB)
	before := w.report()[0].CapacityBytes
	w.growTo(304 * ashlar.MiB)
	if w.report()[0].CapacityBytes <= before {
		t.Error("a small growth is not reported")
	}
	const pieces = testDiskBytes / ashlar.MiB
	p := aPiece(w.slots[0].id)
	p.Data, p.StripeBytes = bytes.Repeat([]byte{7}, ashlar.MiB), ashlar.MiB
	for i := range byte(pieces) {
		p.Stripe[0] = 100 + i
		w.must(w.pieces.PutPiece(t.Context(), p))
	}
	w.close()
	w.must(os.RemoveAll(w.indexDir(p.Disk)))
	w.restart()
	got := make([]byte, len(p.Data))
	for i := range byte(pieces) {
		p.Stripe[0] = 100 + i
		if err := w.pieces.GetPiece(t.Context(), wire.PieceRange{PieceID: p.PieceID, Disk: p.Disk}, got); err != nil || !bytes.Equal(got, p.Data) {
			t.Fatalf("piece %d is wrong: %v", i, err)
		}
	}
	w.look(diskstate.Healthy, false, false)
}

func TestAReleasedDiskLeavesNothingBehind(t *testing.T) {
	w := newWatched(t)
	id := w.slots[0].id
	loan, dev := w.borrow()
	w.must(label.Wipe(dev))
	w.must(loan.Release())
	w.must(dev.Close())
	loan.End()
	w.followLoan(t.Context(), w.slots[0])
	w.seekNew(t.Context())
	files, _ := filepath.Glob(filepath.Join(w.cfg.Dir, "*"+id.String()+"*"))
	if _, err := os.Stat(w.indexDir(id)); err == nil || len(files)+len(w.report())+len(w.unused()) > 0 {
		t.Errorf("index: %v, files %q, reports %+v, unused %q", err, files, w.report(), w.unused())
	}
}

func TestTheListOfDisksChangesWhileTheHostRuns(t *testing.T) {
	w := newWatched(t)
	gone, added := filepath.Join(w.cfg.Dir, "gone"), filepath.Join(w.cfg.Dir, "added")
	w.cfg.Disks = append(w.cfg.Disks, gone)
	w.restart()
	w.must(blockdev.Create(added, testDiskBytes, true))
	disk, err := diskmgr.Claim(t.Context(), added, diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: w.cluster}})
	w.must(err)
	w.must(disk.Close())
	for _, want := range [][2]int{{1, 1}, {2, 0}} {
		w.seek(t.Context(), w.slots[1], seekEvery)
		w.seekNew(t.Context())
		if got := [2]int{len(w.report()), len(w.unused())}; got != want {
			t.Errorf("disks and unused devices: %v, want %v", got, want)
		}
		w.configured = func() []string { return []string{w.cfg.Disks[0], gone + "*", added} }
	}
}
