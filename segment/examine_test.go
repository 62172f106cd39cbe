package segment

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"hash/maphash"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/internal/sched"
	"ashlar/segment/simdev"
)

// Tests of what Open concludes from the device alone.

// newRecovery returns the beginning of an Open that has no index, and enters nothing.
func newRecovery(ctx context.Context, dev Device, opt Options) *recovery {
	opt = opt.withDefaults()
	l := &Log{dev: dev, opt: opt, block: dev.BlockBytes(), hash: maphash.MakeSeed(), queue: sched.New(false, opt.ReadsMax)}
	return &recovery{log: l, ctx: ctx, sink: func(int, format.Life, []format.Entry, *segRow) error { return nil }}
}

// crafted is a device on which a test writes single structures.
type crafted struct {
	*testing.T
	*simdev.Device
	segmentBytes int64
}

func newCrafted(t *testing.T, segments, segmentBytes int64) crafted {
	return crafted{t, simdev.New(2*format.EndBytes+segments*segmentBytes, 512, 1), segmentBytes}
}

func (c crafted) write(segment int, off int64, bytes int, encode func(p []byte)) {
	p := aligned(bytes, 512)
	encode(p)
	if _, err := c.WriteAt(p, format.SegmentOffset(segment, c.segmentBytes)+off); err != nil {
		c.Fatal(err)
	}
}

func lifeOf(generation uint64) format.Life {
	return format.Life{Disk: crashDisk, Generation: generation, Salt: 7}
}

// header writes one of the two copies.
func (c crafted) header(segment int, second int64, life format.Life, state format.State) {
	h := format.Header{Life: life, BlockBytes: 512, Segment: uint32(segment), State: state, SegmentBytes: uint64(c.segmentBytes)}
	c.write(segment, 512*second, 512, h.Encode)
}

func (c crafted) trailer(segment int, life format.Life) {
	c.write(segment, c.segmentBytes-512, 512, func(p []byte) {
		format.EncodeFooter(p, &format.Trailer{Life: life, Segment: uint32(segment), End: 1024}, nil, c.segmentBytes, 512)
	})
}

// batch writes the header of a first batch, by which a search knows the segment's life.
func (c crafted) batch(segment int, generation uint64) {
	b := format.Batch{Generation: generation, Salt: 7, Records: 1, Offset: 1024, Bytes: 200}
	c.write(segment, 1024, 512, func(p []byte) { b.Encode(p, crashDisk) })
}

// ofAnotherVersion gives the structure at off a version that is not known, and a valid checksum.
func (c crafted) ofAnotherVersion(segment int, off int64) {
	c.write(segment, off, 512, func(p []byte) {
		if _, err := c.ReadAt(p, format.SegmentOffset(segment, c.segmentBytes)+off); err != nil {
			c.Fatal(err)
		}
		p[4]++
		binary.LittleEndian.PutUint32(p[8:], crc32.Checksum(slices.Concat(p[:8], p[12:format.HeaderBytes]), castagnoli))
	})
}

func (c crafted) unreadable(segment int, off int64) {
	at := format.SegmentOffset(segment, c.segmentBytes) + off
	c.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: at, To: at + 1})
}

// recovery returns one that knows the geometry.
func (c crafted) recovery(ctx context.Context) *recovery {
	r := newRecovery(ctx, c.Device, crashOptions(nil, plant{}))
	n, _ := format.Segments(c.Bytes(), c.segmentBytes, 512)
	r.log.segBytes, r.anchor.Segments = c.segmentBytes, uint32(n)
	r.reset()
	return r
}

func TestTheGreatestGenerationSaysWhatASegmentIs(t *testing.T) {
	const last = format.SegmentBytesMin - 512
	open := func(c crafted) { c.header(0, 0, lifeOf(5), format.Open) }
	free := func(c crafted) { c.header(0, 0, lifeOf(5), format.Free) }
	foreign := format.Life{Disk: ashlar.DiskID{1}, Generation: 6}
	for name, c := range map[string]struct {
		write      func(crafted)
		state      segState
		generation uint64
		unreadable int
		err        error
	}{
		"blank":                    {func(crafted) {}, segLost, 0, 0, nil},
		"a later second header":    {func(c crafted) { open(c); c.header(0, 1, lifeOf(6), format.Free) }, segFree, 6, 0, nil},
		"an earlier second header": {func(c crafted) { open(c); c.header(0, 1, lifeOf(4), format.Free) }, segOpen, 5, 0, nil},
		"sealed":                   {func(c crafted) { open(c); c.trailer(0, lifeOf(5)) }, segSealed, 5, 0, nil},
		"an earlier trailer":       {func(c crafted) { open(c); c.trailer(0, lifeOf(4)) }, segOpen, 5, 0, nil},
		"a later trailer":          {func(c crafted) { free(c); c.trailer(0, lifeOf(6)) }, segSealed, 6, 0, nil},
		"a trailer of a free life": {func(c crafted) { free(c); c.trailer(0, lifeOf(5)) }, segFree, 5, 0, nil},
		"those of another disk":    {func(c crafted) { c.header(0, 0, foreign, format.Open); c.trailer(0, foreign) }, segLost, 0, 0, nil},
		"an unreadable header":     {func(c crafted) { open(c); c.unreadable(0, 512) }, segOpen, 5, 1, nil},
		"a header of the future":   {func(c crafted) { open(c); c.ofAnotherVersion(0, 0) }, segLost, 0, 0, format.ErrVersion},
		"a trailer of the future":  {func(c crafted) { c.trailer(0, lifeOf(5)); c.ofAnotherVersion(0, last) }, segLost, 0, 0, format.ErrVersion},
		"a header with no state":   {func(c crafted) { c.header(0, 0, lifeOf(5), 0) }, segLost, 0, 0, format.ErrField},
		"a trailer with no life":   {func(c crafted) { c.trailer(0, lifeOf(0)) }, segLost, 0, 0, format.ErrField},
	} {
		dev := newCrafted(t, 1, format.SegmentBytesMin)
		c.write(dev)
		v, err := dev.recovery(t.Context()).examine(t.Context(), 0)
		if v.state != c.state || v.life.Generation != c.generation || v.unreadable != c.unreadable || !errors.Is(err, c.err) || err != nil && !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("%s: %+v, %v", name, v, err)
		}
	}
}

func TestWithoutAnchorsAHeaderGivesTheGeometry(t *testing.T) {
	for name, c := range map[string]struct {
		segmentBytes, second int64
		segment              int
		found                bool
	}{
		"the largest segments":    {format.SegmentBytesMax, 0, 0, true},
		"only its second copy":    {ashlar.MiB, 1, 0, true},
		"the last that is probed": {ashlar.MiB, 0, probeSegments - 1, true},
		"a later one":             {ashlar.MiB, 0, probeSegments, false},
	} {
		dev := newCrafted(t, 7+int64(c.segment), c.segmentBytes)
		dev.header(c.segment, c.second, lifeOf(1), format.Open)
		r := newRecovery(t.Context(), dev.Device, crashOptions(nil, plant{}))
		if err := r.findAnchor(); err != nil || (r.log.segBytes == c.segmentBytes) != c.found {
			t.Errorf("%s: segments of %d bytes: %v", name, r.log.segBytes, err)
		}
	}
}

func TestUnreadableAnchorsAreNoOutage(t *testing.T) {
	first, second := format.AnchorOffsets(0, crashBytes, 512), format.AnchorOffsets(1, crashBytes, 512)
	for _, anchors := range [][]int64{first[:1], slices.Concat(first[:], second[:])} {
		d := newDisk(t)
		r := d.put(1, 1, 100)
		d.failReadsAt(anchors...)
		d.reopen()
		d.want(r)
	}
}

func TestOpenFailsOrReadsAgainIfAnAnchorWasUnreadable(t *testing.T) {
	d := newDisk(t)
	d.reopen()
	d.log.Close()
	hide := func(reads int) {
		for _, at := range format.AnchorOffsets(0, crashBytes, 512) { // those of the second run
			d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: at, To: at + 1, Count: reads})
		}
	}
	hide(1)
	d.reopen()
	if d.anchorAt(format.SlotBytes).Count != 3 {
		t.Errorf("the third run has the anchor %+v", d.anchorAt(format.SlotBytes))
	}
	d.log.Close()
	// The outage begins after the first anchor, and ends after the read that detects it.
	_, err := Open(t.Context(), &outage{Device: d.dev, first: 1, last: 4}, d.opt)
	if !ashlar.Is(err, ashlar.Unavailable) || !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), "anchor at") {
		t.Errorf("during an outage: %v", err)
	}
}

func TestASegmentIsReadAgainUnlessItsReaderIsGone(t *testing.T) {
	for _, c := range []struct {
		failures, checks int
		cancelled, fails bool
	}{{1, 1, false, false}, {readTries, readTries, false, true}, {readTries, 0, true, true}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			dev, checks := newCrafted(t, 1, format.SegmentBytesMin), 0
			dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, Count: c.failures})
			l := dev.recovery(ctx).log
			l.checkOutage = func(context.Context) { checks++ }
			if c.cancelled {
				l.dev = observed{dev.Device, func(simdev.Op, []byte, int64) { cancel() }}
			}
			err := l.segmentReader(ctx, 0)(make([]byte, 512), 0)
			synctest.Wait()
			if (err != nil) != c.fails || checks != c.checks || dev.Counts().Faults != max(1, c.checks) {
				t.Errorf("%+v: %d checks for an outage, %d failed reads: %v", c, checks, dev.Counts().Faults, err)
			}
		})
	}
}

// A cancelled read looks like an unreadable block.
func TestNoStepOfRecoveryConcludesAnythingOnceItIsCancelled(t *testing.T) {
	sealed := verdict{state: segSealed, trailer: format.Trailer{Entries: 8, EntriesOffset: format.SegmentBytesMin - 1024}}
	for name, step := range map[string]func(*recovery) error{
		"examine":  func(r *recovery) error { _, err := r.examine(r.ctx, 0); return err },
		"a search": func(r *recovery) error { return r.salvage(0, verdict{}) },
		"a scan":   func(r *recovery) error { return r.replay(0, verdict{state: segOpen}) },
		"a footer": func(r *recovery) error { return r.replay(0, sealed) },
		"a sample": (*recovery).collectAll,
		"the comparison of an empty segment": func(r *recovery) error {
			r.log.table[0].generation.Store(2)
			return r.compare(0, verdict{state: segOpen, life: lifeOf(1)})
		},
		"the comparison of suspects": (*recovery).compareSuspects,
	} {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		dev := newCrafted(t, sampleFrom, format.SegmentBytesMin)
		dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO})
		r := dev.recovery(ctx)
		log := listen(&r.log.opt)
		if err := step(r); !ashlar.Is(err, ashlar.Unavailable) || len(r.aside) > 0 || len(log.of("damaged footer, scanning")) > 0 {
			t.Errorf("%s: %v; set aside: %v", name, err, r.aside)
		}
	}
}

// Segment 0 has a header. Each of the others has a batch, and nothing else.
func TestHowFarARebuildSearchesForSegmentsWithoutHeaders(t *testing.T) {
	for name, c := range map[string]struct {
		unreadable []int
		unused     bool
		want       []int
	}{
		"a few behind the last used one": {nil, false, []int{1, 2, 3, 4}},
		"even on an unused device":       {nil, true, []int{1, 2, 3, 4}},
		"and behind an unreadable one":   {[]int{7}, false, []int{1, 2, 3, 4, 7, 8, 9, 10, 11}},
	} {
		dev := newCrafted(t, crashSegments, format.SegmentBytesMin)
		dev.header(0, 0, lifeOf(1), format.Free)
		for i := 1; i < crashSegments; i++ {
			dev.batch(i, 2)
		}
		for _, i := range c.unreadable {
			dev.unreadable(i, 0)
		}
		r := dev.recovery(t.Context())
		r.log.opt.Unused = c.unused
		err := r.collectAll()
		var got []int
		for i := range r.log.table {
			if r.log.life(i) == lifeOf(2) {
				got = append(got, i)
			}
		}
		if err != nil || !slices.Equal(got, c.want) || !slices.Equal(r.aside, c.unreadable) || r.log.generation.Load() != 2 {
			t.Errorf("%s: found %v, set aside %v: %v", name, got, r.aside, err)
		}
	}
}

func TestARebuildStopsAtTheFirstError(t *testing.T) {
	const segments = 10 * aheadMax
	future := func(c crafted) {
		c.header(1, 0, lifeOf(1), format.Open)
		c.header(1, 1, lifeOf(1), format.Open)
		c.ofAnotherVersion(1, 512)
	}
	for name, c := range map[string]struct {
		write func(crafted)
		want  error
	}{
		"a segment cannot be examined": {future, format.ErrVersion},
		"it cannot be entered":         {func(c crafted) { c.header(1, 0, lifeOf(1), format.Free) }, errBroken},
	} {
		for _, direct := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) { // which also fails if a goroutine stays behind
				dev := newCrafted(t, segments, format.SegmentBytesMin)
				c.write(dev)
				r := dev.recovery(context.WithoutCancel(t.Context()))
				r.log.opt.hooks.direct = direct
				r.sink = func(int, format.Life, []format.Entry, *segRow) error { return errBroken }
				r.log.dev = observed{dev.Device, func(_ simdev.Op, _ []byte, off int64) {
					if off > segmentAt(segments/2) {
						t.Errorf("%s, direct %t: the rebuild continues", name, direct)
					}
				}}
				if err := r.collectAll(); !errors.Is(err, c.want) {
					t.Errorf("%s, direct %t: %v", name, direct, err)
				}
			})
		}
	}
}

func TestARebuildScansSeveralSegmentsAtOnceUnlessTheDiskSeeks(t *testing.T) {
	for writers, want := range map[int]int{1: 1, 2: scannersMax} {
		synctest.Test(t, func(t *testing.T) {
			const segments = 2 * scannersMax
			dev := newCrafted(t, segments, format.SegmentBytesMin)
			for i := range segments {
				dev.header(i, 0, lifeOf(1), format.Open)
				dev.header(i, 1, lifeOf(1), format.Open)
			}
			r, began := dev.recovery(t.Context()), time.Now()
			r.log.opt.Writers = writers
			r.log.dev = observed{dev.Device, func(_ simdev.Op, p []byte, _ int64) {
				if len(p) > format.SegmentBytesMin/2 {
					time.Sleep(time.Second)
				}
			}}
			const searches = 4 // of the free segments that were next in line
			if err := r.collectAll(); err != nil || time.Since(began) != time.Duration(segments/want+searches)*time.Second {
				t.Errorf("%d writers: %d scans of a second take %v: %v", writers, segments, time.Since(began), err)
			}
		})
	}
}

func TestAScanReadsNoByteTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev := newCrafted(t, 1, 2*windowBytes)
		r := dev.recovery(t.Context())
		var bytes atomic.Int64
		r.log.dev = observed{dev.Device, func(_ simdev.Op, p []byte, _ int64) { bytes.Add(int64(len(p))) }}
		if err := r.replay(0, verdict{state: segOpen}); err != nil || bytes.Load() != 2*windowBytes-1024 {
			t.Errorf("%d bytes were read, want each behind the headers once: %v", bytes.Load(), err)
		}
	})
}

func TestASegmentWithAnOldHeaderIsASnapshotOnlyIfItHasRecords(t *testing.T) {
	d := newDisk(t)
	d.put(1, 1, 100)
	d.kill()
	dev := crafted{t, d.dev, format.SegmentBytesMin}
	dev.header(1, 0, lifeOf(1), format.Open)
	for _, state := range []segState{segFree, segOpen} {
		for i, want := range []error{errDeviceOlder, nil} {
			r := dev.recovery(t.Context())
			r.log.table[i].state.Store(uint32(state))
			r.log.table[i].generation.Store(100)
			v, err := r.examine(t.Context(), i)
			if got := r.compare(i, v); err != nil || got != want {
				t.Errorf("segment %d, which the index has in state %d: %v, %v", i, state, got, err)
			}
		}
	}
}

func TestAFooterMustFitItsSegment(t *testing.T) {
	const offset = format.SegmentBytesMin - 512
	dev := newCrafted(t, 1, format.SegmentBytesMin)
	dev.unreadable(0, offset-1)
	l := dev.recovery(t.Context()).log
	for trailer, want := range map[format.Trailer]error{
		{EntriesOffset: offset, End: offset}:                    nil,
		{EntriesOffset: offset, End: offset + 1}:                format.ErrField,
		{EntriesOffset: offset, Entries: 1}:                     format.ErrField,
		{EntriesOffset: offset - format.EntryBytes, Entries: 1}: syscall.EIO,
	} {
		if _, err := l.footer(t.Context(), 0, &trailer); !errors.Is(err, want) {
			t.Errorf("%+v: %v", trailer, err)
		}
	}
}

func TestADeviceWithAnUnreadableHeaderIsNotTakenForANewOne(t *testing.T) {
	dev := newCrafted(t, crashSegments, format.SegmentBytesMin)
	dev.unreadable(3, 0)
	if err := dev.recovery(t.Context()).findAnchor(); !errors.Is(err, syscall.EIO) {
		t.Error(err)
	}
}

// A batch of a later life may be among the blocks that the search has left out.
func TestASearchThatGivesUpDoesNotTrustTheLifeThatItHasFound(t *testing.T) {
	dev := newCrafted(t, 1, longSegment)
	dev.batch(0, 2)
	dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: format.EndBytes + 2048})
	r := dev.recovery(t.Context())
	if err := r.salvage(0, verdict{}); err != nil || !r.log.table[0].is(segLost) {
		t.Errorf("its state is %d: %v", r.log.table[0].state.Load(), err)
	}
}

func TestAScanThatIsCancelledAfterItsSearchEntersNothing(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	dev := newCrafted(t, 1, format.SegmentBytesMin)
	dev.batch(0, 2)
	r := dev.recovery(ctx)
	r.log.dev = observed{dev.Device, func(simdev.Op, []byte, int64) {
		if dev.Counts().Reads > 0 {
			cancel()
		}
	}}
	if err := r.salvage(0, verdict{}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestASegmentWithAnUnreadableBlockHasNoSum(t *testing.T) {
	dev := newCrafted(t, 1, format.SegmentBytesMin)
	dev.unreadable(0, 512)
	if _, err := segmentSum(dev.recovery(t.Context()).log.window(t.Context(), 0), 1024); !errors.Is(err, syscall.EIO) {
		t.Error(err)
	}
}

func TestTheGenerationOfAFreeSegmentIsNotUsedAgain(t *testing.T) {
	dev := newCrafted(t, 1, format.SegmentBytesMin)
	dev.header(0, 0, lifeOf(9), format.Free)
	r := dev.recovery(t.Context())
	log := listen(&r.log.opt)
	if err := r.collectAll(); err != nil || r.log.generation.Load() != 9 {
		t.Errorf("generation %d: %v", r.log.generation.Load(), err)
	}
	if len(log.all) > 0 {
		t.Errorf("a device without an anchor had no index to lose, and the log says %v", log.all)
	}
}

func TestWithoutAnchorsTheExpectedSegmentsAreProbedFirst(t *testing.T) {
	dev := newCrafted(t, 8, ashlar.MiB)
	dev.header(1, 0, lifeOf(1), format.Open)
	opt := crashOptions(nil, plant{})
	opt.SegmentBytes = ashlar.MiB
	err := newRecovery(t.Context(), dev.Device, opt).findAnchor()
	const anchors, headers = 2 * 4, 2 + 1 // an anchor with a wrong checksum is read twice
	if reads := dev.Counts().Reads; err != nil || reads < headers || reads > anchors+headers {
		t.Errorf("after %d reads: %v", reads, err)
	}
}
