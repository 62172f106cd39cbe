package segment

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/race/racetest"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
	"ashlar/tools/inspect"
)

const (
	readerBytes  = 2*format.EndBytes + 32*format.SegmentBytesMin
	readerKeys   = 12
	readerRounds = 15
)

// TestReaderFindsWhatVerifyPassed damages devices at random. What the log takes for stored
// after it verified all segments, and got back what was bad, must be found by a reader that
// has the device only: that is all there is when the index is lost.
func TestReaderFindsWhatVerifyPassed(t *testing.T) {
	t.Parallel()
	for seed := range racetest.Scaled[uint64](8, 1) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			d := &damagedDisk{rng: rand.New(rand.NewPCG(seed, 3))}
			d.disk = &disk{T: t, dev: simdev.New(readerBytes, 512, seed), fs: vfs.NewMem()}
			d.opt = crashOptions(d.fs, plant{})
			d.reopen()
			defer func() { d.log.Close() }()
			for range readerRounds {
				d.work()
				var what []string
				for range 1 + d.rng.IntN(3) {
					what = append(what, d.harm())
					d.work()
				}
				d.dev.Clear()
				d.repair()
				d.compare(what)
			}
		})
	}
}

type damagedDisk struct {
	*disk
	rng     *rand.Rand
	version uint64
}

func (d *damagedDisk) next(key uint8, bytes int) *Record {
	d.version++
	return crashRecord(key, d.version, bytes)
}

// work appends and deletes; the device may fail.
func (d *damagedDisk) work() {
	for range 5 + d.rng.IntN(60) {
		r := d.next(uint8(d.rng.IntN(readerKeys)), 1+d.rng.IntN(20_000))
		if d.rng.IntN(4) == 0 {
			_ = d.log.Delete(d.Context(), r.Key)
		} else if d.log.Append(d.Context(), r) != nil {
			_ = d.log.Compact(d.Context())
		}
	}
}

func (d *damagedDisk) harm() string {
	r := simdev.Rule{Ops: simdev.Write, From: format.EndBytes, To: readerBytes - format.EndBytes}
	switch d.rng.IntN(7) {
	case 0:
		r.Fault, r.PerMille = simdev.Lost, 300
		d.dev.Inject(r)
		return "lost writes"
	case 1:
		r.Fault, r.Count, r.Shift = simdev.Misdirected, 2, 512*(1+d.rng.Int64N(2000))
		d.dev.Inject(r)
		return "misdirected writes"
	case 2:
		d.dev.Inject(simdev.Rule{Ops: simdev.Flush, Fault: simdev.Lie})
		return "flushes that lie"
	case 3:
		d.dev.DieAfter(0)
		d.restart(func() { d.dev = d.dev.Reboot(d.rng.IntN(101)) })
		return "a power cut"
	case 4:
		past := d.dev.Medium()
		d.work()
		d.dev.DieAfter(0)
		d.restart(func() { d.dev = simdev.FromMedium(past, 512, d.rng.Uint64()) })
		return "set back"
	case 5:
		for range 10 {
			d.dev.Rot(format.EndBytes+d.rng.Int64N((readerBytes-2*format.EndBytes)/512)*512, 512, d.rng.IntN(2) == 0)
		}
		return "rot"
	}
	d.restart(func() {})
	return "a restart"
}

// restart opens the log again, half of the time while reads fail now and then.
func (d *damagedDisk) restart(between func()) {
	d.log.Close()
	d.log = nil
	between()
	if d.rng.IntN(2) == 0 {
		d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, PerMille: 200, From: format.EndBytes, To: readerBytes - format.EndBytes})
	}
	d.reopen()
}

// repair appends what is lost or bad again, as a host does, until nothing is.
func (d *damagedDisk) repair() {
	d.Helper()
	again := func(k Key) {
		r := d.next(k.Piece, 1000)
		if d.log.Append(d.Context(), r) == nil {
			return
		}
		if err := d.log.Compact(d.Context()); err != nil {
			d.Fatal(err)
		}
		if err := d.log.Append(d.Context(), r); err != nil {
			d.Fatal(err)
		}
	}
	for _, x := range d.log.Lost() {
		again(x.Key)
	}
	for bad := 1; bad > 0; {
		bad = 0
		for i := range d.log.Usage().SegmentsTotal {
			rep, err := d.log.Verify(d.Context(), i)
			if err != nil {
				d.Fatal(err)
			}
			bad += len(rep.Bad)
			for _, k := range rep.Bad {
				again(k)
			}
		}
	}
}

func (d *damagedDisk) compare(what []string) {
	d.Helper()
	if err := d.dev.Flush(); err != nil {
		d.Fatal(err)
	}
	medium := d.dev.Medium()
	reader, err := inspect.OpenLog(bytes.NewReader(medium), int64(len(medium)))
	if err != nil {
		d.Fatal(err)
	}
	pieces, err := reader.Pieces()
	if err != nil {
		d.Fatal(err)
	}
	sound := map[uint8]bool{}
	for _, r := range pieces {
		sound[r.Piece] = r.Sound
	}
	for k := range uint8(readerKeys) {
		x, err := d.log.lookup("compare", crashRecord(k, 0, 0).Key)
		if err != nil || x.Type != format.Piece || sound[k] || d.supersededInSetAside(reader, &x) {
			continue
		}
		s, err := reader.Segment(int(x.segment))
		d.Fatalf("after %v: piece %d in segment %d, generation %d, is not found: the reader has the segment for %s, generation %d (%v)",
			what, k, x.segment, x.generation, s.State, s.Generation, err)
	}
}

// supersededInSetAside reports whether the reader finds x intact, but also a later record of its key in
// a segment that Open has set aside. The log cannot know that one, and must count as set back instead.
func (d *damagedDisk) supersededInSetAside(reader *inspect.Log, x *row) bool {
	var intact, superseded bool
	for i := range d.log.table {
		s, err := reader.Segment(i)
		if err != nil {
			d.Fatal(err)
		}
		filling := slices.ContainsFunc(d.log.writers, func(w *writer) bool { return int(w.filling.Load()) == i+1 })
		aside := d.log.table[i].wasSetAside() && !filling
		for _, r := range s.Records {
			if r.Piece == x.Piece {
				intact = intact || r.Sequence == x.Sequence && r.Sound
				superseded = superseded || r.Sequence > x.Sequence && aside
			}
		}
	}
	return intact && superseded && d.log.SetBackFrom() > d.log.Sequence()
}

func TestReaderFindsADeleteThatOpenCouldNotRead(t *testing.T) {
	d := &damagedDisk{disk: newDisk(t)}
	r := d.put(1, 1, 5000)
	d.reopen()
	d.drop(r)
	d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: segmentAt(1) + 1024, To: segmentAt(2)})
	d.loseIndex()
	d.dev.Clear()
	d.repair()
	d.want(r)
	d.compare([]string{"failed reads"})
	d.reopen()
	d.wantKind(ashlar.NotFound, r)
}
