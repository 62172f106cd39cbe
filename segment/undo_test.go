package segment

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// interrupted returns a log without a free segment. Segment 0 has records that take several reads,
// and segment 1 has their current copies.
func interrupted(t *testing.T) (*disk, []*Record) {
	const segmentBytes = 2 * copyBytes
	d := newDisk(t)
	d.log.Close()
	d.dev, d.opt.SegmentBytes = simdev.New(2*format.EndBytes+5*segmentBytes, 4096, 1), segmentBytes
	d.opt.IOTimeout = time.Hour
	d.loseIndex()
	all := []*Record{d.put(1, 1, 600_000), d.put(2, 1, 600_000), d.put(3, 1, 100)}
	d.reopen()
	c := &d.log.compact
	entries, err := d.log.entries(t.Context(), 0)
	if err == nil {
		err = c.eachGroup(0, entries, func(group []row) error { _, err := c.copy(t.Context(), group); return err })
	}
	if err != nil {
		t.Fatal(err)
	}
	d.log.mu.free = nil
	return d, all
}

func TestUndoReinstatesEveryOriginalOrKeepsTheCopies(t *testing.T) {
	unreadable := func(n int) func(*disk, []*Record) {
		return func(d *disk, _ []*Record) {
			at := format.EndBytes + int64(n)*610_000 + 20_000
			d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: at, To: at + 1})
		}
	}
	for name, c := range map[string]struct {
		damage func(*disk, []*Record)
		cause  string
	}{
		"intact":            {func(*disk, []*Record) {}, ""},
		"the first read":    {unreadable(0), syscall.EIO.Error()},
		"the last read":     {unreadable(1), syscall.EIO.Error()},
		"a row":             {func(d *disk, all []*Record) { d.damageRow(all[2].Key) }, "index row"},
		"the seal":          {func(d *disk, _ []*Record) { d.dev.Inject(simdev.Rule{Ops: simdev.Flush, Fault: simdev.EIO}) }, syscall.EIO.Error()},
		"the entire source": {func(d *disk, _ []*Record) { d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO}) }, "no intact original"},
	} {
		t.Run(name, func(t *testing.T) {
			d, all := interrupted(t)
			c.damage(d, all)
			used := d.log.Usage().Used
			freed, err := d.log.compact.undo(t.Context())
			if freed != (c.cause == "") || freed != (err == nil) || err != nil && !strings.Contains(err.Error(), c.cause) {
				t.Errorf("freed %t: %v", freed, err)
			}
			if u := d.log.Usage(); (u.SegmentsFree == 1) != freed || u.Used != used || freed && d.rows() != len(all) {
				t.Errorf("%+v", u)
			}
			if !freed && d.log.Err() == nil {
				reads := d.log.Stats().Reads
				if again, err := d.log.compact.undo(t.Context()); again || err != nil || d.log.Stats().Reads != reads {
					t.Errorf("it is tried again, although nothing has changed: %v", err)
				}
			}
			d.dev.Clear()
			d.reopen()
			for _, r := range all {
				d.want(r)
			}
		})
	}
}

func TestUndoWithAnIndexThatCannotBeWrittenFencesTheLog(t *testing.T) {
	d, all := interrupted(t)
	if err := d.log.compact.seal(t.Context(), d.log.shared()); err != nil {
		t.Fatal(err)
	}
	d.freezeIndex()
	if _, err := d.log.compact.undo(t.Context()); !errors.Is(err, pebble.ErrReadOnly) || !ashlar.Is(d.log.Err(), ashlar.Unavailable) {
		t.Errorf("%v; fenced: %v", err, d.log.Err())
	}
	d.want(all[0])
}

func TestAMostlyDeadOpenSegmentIsSealedOnlyWhenSpaceIsShort(t *testing.T) {
	for _, c := range []struct {
		dead, free int
		sealed     bool
	}{{20_000, 3, true}, {20_000, 4, false}, {10_000, 3, false}} { // a quarter is 16 KiB, and the reserve 3
		withFakeClock(t, func(t *testing.T) {
			d := newDisk(t)
			d.drop(d.put(1, 1, c.dead))
			synctest.Wait()
			d.log.mu.free = d.log.mu.free[:c.free]
			if sealed, err := d.log.compact.sealDead(t.Context()); err != nil || sealed != c.sealed || d.log.table[0].is(segSealed) != c.sealed {
				t.Errorf("%+v: %t, %v", c, sealed, err)
			}
		})
	}
}

func TestADeleteMakesMovesThatHaveFailedWorthAnotherTry(t *testing.T) {
	l := newSketch(2)
	s := l.seal(1000, ashlar.MiB/2)
	s.stuck.Store(1000)
	for _, isDelete := range []bool{false, true} {
		if worked, err := l.compact.force(t.Context(), 100, isDelete); worked || err != nil || (s.stuck.Load() == -1) != isDelete {
			t.Errorf("for a delete %t: %t, %v", isDelete, worked, err)
		}
	}
}
