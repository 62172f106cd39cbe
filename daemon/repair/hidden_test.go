package repair

import (
	"bytes"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/clocktest"
	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
	"ashlar/segment"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// scratched has a bad area with a readable range in it.
type scratched struct {
	segment.Device
	bad [2][2]int64
}

func (d scratched) ReadAt(p []byte, off int64) (int, error) {
	for _, area := range d.bad {
		if off < area[1] && area[0] < off+int64(len(p)) {
			return 0, diskstate.ErrBadBlock
		}
	}
	return d.Device.ReadAt(p, off)
}

// hide gives disk 0 a real log, whose rebuild has skipped piece 0.
func (s *scene) hide() *segment.Log {
	const segmentBytes, block = 8 * ashlar.MiB, 4096
	dev := simdev.New(2*format.EndBytes+8*segmentBytes, block, 1)
	open := func(dev segment.Device) *segment.Log {
		log, err := segment.Open(s.t.Context(), dev, segment.Options{Disk: s.Disks[0].ID, IndexDir: "index", IndexFS: vfs.NewMem(), SegmentBytes: segmentBytes})
		if err != nil {
			s.t.Fatal(err)
		}
		return log
	}
	log := open(dev)
	var at []int64
	for _, r := range []segment.Record{
		{Stripe: ashlar.StripeID{8}, Data: make([]byte, 3*ashlar.MiB)},
		{Key: s.x.Key(0), Code: s.x.Code, StripeBytes: s.x.Bytes, Owner: s.x.Owner, Written: s.x.Written, Data: s.x.Pieces()[0]},
		{Stripe: ashlar.StripeID{9}, Data: make([]byte, 3*ashlar.MiB)},
	} {
		if err := log.Append(s.t.Context(), &r); err != nil {
			s.t.Fatal(err)
		}
		at = append(at, log.Position(r.Key)&^(block-1))
	}
	log.Close()
	log = open(scratched{dev, [2][2]int64{{at[0], at[1]}, {at[2], format.SegmentOffset(1, segmentBytes)}}})
	if log.Has(s.x.Key(0)) {
		s.t.Fatal("the rebuild has found the piece")
	}
	s.Stores[0].Add(s.Disks[0].ID, log)
	return log
}

func TestAStripeIsRepairedFromAPieceThatAnOpeningHasSkipped(t *testing.T) {
	repairFromHidden(t, topology.Level6)
	repairFromHidden(t, topology.Level7)
}

func repairFromHidden(t *testing.T, level topology.Level) {
	for _, code := range []ashlar.Code{{K: 1, M: 2}, {K: 4, M: 2}} {
		for _, size := range []uint32{pieceBytes, 2 * format.CellBytes} {
			clocktest.WithFakeClock(t, inScene(disks, func(t *testing.T, s *scene) {
				t.Log(level, code, size)
				s.Map().Level = level
				s.x.Code, s.x.Bytes, s.cfg.Refers = code, uint32(code.K)*size, rows(true, nil)
				s.Store(s.x, []int{-1, -1, -1, 3, 4, 5}[:code.Pieces()]...)
				log := s.hide()
				defer log.Close()
				s.open()
				for i := range 3 {
					miss := s.owned(i)
					miss.Written = time.Time{} // as a GET reports it
					s.q.Add(miss)
				}
				sleep(5 * time.Minute)
				s.wantPiece(1)
				s.wantPiece(2)
				got := make([]byte, size)
				if err := log.ReadAt(t.Context(), s.x.Key(0), got, 0); err != nil || !log.Has(s.x.Key(0)) || !bytes.Equal(got, s.x.Pieces()[0]) {
					t.Errorf("piece 0 is not stored again: %v", err)
				}
				if stats := s.q.Stats(); stats.Queued+stats.Unreadable > 0 {
					t.Errorf("%+v", stats)
				}
			}))
		}
	}
}
