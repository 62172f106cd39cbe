package segment

import (
	"math/rand/v2"
	"testing"

	"ashlar"
	"ashlar/segment/format"
)

// churned is a log of 120 segments that is compacted after each change, as in the background.
type churned struct {
	*disk
	records []*Record
	written uint64
}

const churnedBytes = 3900

// newChurned fills a share of a log. With free bytes, that is a file on a file system which always has so many.
func newChurned(t *testing.T, share float64, free int64) *churned {
	c := &churned{disk: newDiskOf(t, 120, format.SegmentBytesMin, 512)}
	if free > 0 {
		file := &sparseFile{}
		file.free.Store(free)
		c.opt.Space = file
		c.reopen()
	}
	for u := c.log.Usage(); float64(u.Used) < share*float64(u.Capacity); u = c.log.Usage() {
		c.records = append(c.records, c.add())
	}
	return c
}

func (c *churned) next() *Record {
	c.written++
	r := crashRecord(0, 40*c.written, churnedBytes)
	r.Stripe = ashlar.StripeID{byte(c.written), byte(c.written >> 8)}
	return r
}

func (c *churned) add() *Record {
	r := c.next()
	if err := c.log.Append(c.Context(), r); err != nil {
		c.Fatal(err)
	}
	c.settle()
	return r
}

func (c *churned) settle() {
	for worked, err := true, error(nil); worked; {
		if worked, err = c.log.compact.step(c.Context(), true); err != nil {
			c.Fatal(err)
		}
	}
}

// overwrite replaces random records, as many as there are for each round.
func (c *churned) overwrite(rounds int) {
	random := rand.New(rand.NewPCG(c.written, 1))
	for range rounds * len(c.records) {
		i := random.IntN(len(c.records))
		c.drop(c.records[i])
		c.records[i] = c.add()
	}
}

func TestOverwritesOnAHalfFullLogCopyLittle(t *testing.T) {
	for name, free := range map[string]int64{"a device": 0, "a file": ashlar.GiB} {
		withFakeClock(t, func(t *testing.T) {
			c := newChurned(t, 0.5, free)
			c.overwrite(2)
			before := c.log.Stats()
			c.overwrite(2)
			after := c.log.Stats()
			copied := float64(after.BytesCompacted-before.BytesCompacted) / float64(after.BytesAppended-before.BytesAppended)
			t.Logf("%s: %.2f bytes copied for each byte", name, copied)
			if copied > 0.7 {
				t.Errorf("%s: %.2f bytes copied for each byte", name, copied)
			}
			for _, r := range c.records {
				c.want(r)
			}
		})
	}
}

func TestDeferredSegmentsCanBeWritten(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		c := newChurned(t, 0.5, 0)
		c.overwrite(2)
		u := c.log.Usage()
		promised := int64(u.SegmentsWritable+u.SegmentsDeferred) * u.SegmentRoom
		if u.SegmentsDeferred == 0 || promised < u.Capacity/4 {
			t.Errorf("half of the log is live, but only %d bytes count as free: %+v", promised, u)
		}
		for c.log.Usage().Used < u.Used+promised {
			c.add()
		}
	})
}

func TestOnlyAFileGivesBackWhatNoWriteNeeds(t *testing.T) {
	for name, free := range map[string]int64{"a device": 0, "a file": ashlar.GiB} {
		withFakeClock(t, func(t *testing.T) {
			c := newChurned(t, 0.6, free)
			before := c.log.writtenBytes()
			for i := 0; i < len(c.records); i += 3 {
				c.drop(c.records[i])
			}
			c.settle()
			if after := c.log.writtenBytes(); (after < before/10*9) != (free > 0) {
				t.Errorf("%s: %d bytes before a third was deleted, %d after", name, before, after)
			}
		})
	}
}

func TestWhenAFileWantsSpace(t *testing.T) {
	const full = ashlar.MiB - 1024
	for name, c := range map[string]struct {
		live, free int64
		wants      bool
	}{
		"overwritten":                {6 * full, ashlar.GiB, false},
		"twice as long as its data":  {5*full - 1, ashlar.GiB, true},
		"its file system is crowded": {6 * full, ashlar.MiB, true},
	} {
		l := newSketch(30)
		l.opt.Space, l.compact.peak = &sparseFile{}, peak{known: true, bytes: c.live}
		for range 10 {
			l.seal(c.live/10, full)
		}
		l.live.Store(c.live)
		l.space.pieces.Store(c.free)
		if l.compact.wantsSpace() != c.wants {
			t.Errorf("%s: the opposite", name)
		}
	}
}

func TestACheapSegmentDoesNotWaitBehindOlderOnes(t *testing.T) {
	l := newSketch(30)
	l.seal(sketchSpace/4+1, ashlar.MiB-1024)
	if got, _ := l.compact.pick(false); got >= 0 {
		t.Errorf("segment %d is not cheap", got)
	}
	l.seal(sketchSpace/4, ashlar.MiB-1024)
	if got, _ := l.compact.pick(false); got != 1 {
		t.Errorf("segment %d", got)
	}
}
