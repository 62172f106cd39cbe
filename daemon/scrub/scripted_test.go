package scrub

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/segment"
	"ashlar/segment/segmenttest"
)

const scriptedSegments, scriptedBytes = 4, 1000

var (
	errRot      = ashlar.E("log", "", ashlar.Corrupt, nil)
	errDeleted  = ashlar.E("log", "", ashlar.NotFound, nil)
	errNoAnswer = errors.New("the disk does not respond")
)

// scripted is a log whose results the test sets. Its pieces are in segment 1, and have two chunks.
type scripted struct {
	bad []segment.Key
	// fail returns the error of a call: verify, stat, describe, read 0 or read 1.
	fail     func(call string, key segment.Key) error
	mu       sync.Mutex // guards verified while a Scrubber runs
	verified []int
	unwell   bool
	reports  []stripe.Missed
}

func (s *scripted) Usage() segment.Usage {
	return segment.Usage{SegmentsTotal: scriptedSegments, Used: scriptedSegments * scriptedBytes}
}

func (s *scripted) VerifyPaced(_ context.Context, i int, pace func(int)) (segment.Report, error) {
	s.mu.Lock()
	s.verified = append(s.verified, i)
	s.mu.Unlock()
	pace(scriptedBytes)
	if i != 1 {
		return segment.Report{Bytes: scriptedBytes}, nil
	}
	return segment.Report{Bytes: scriptedBytes, Bad: s.bad}, s.fail("verify", segment.Key{})
}

func (s *scripted) verifiedSoFar() []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.verified)
}

func (s *scripted) Stat(key segment.Key) (segment.Info, error) {
	return segment.Info{Bytes: 2 * chunkBytes, StripeBytes: 5}, s.fail("stat", key)
}

func (s *scripted) Describe(_ context.Context, key segment.Key) (segment.Record, error) {
	return segment.Record{StripeBytes: 5, Owner: ashlar.Owner{Key: "owner"}}, s.fail("describe", key)
}

func (s *scripted) ReadAt(_ context.Context, key segment.Key, dst []byte, off int64) error {
	if len(dst) != chunkBytes {
		return errors.New("the read is not one chunk")
	}
	return s.fail([]string{"read 0", "read 1"}[off/chunkBytes], key)
}

// failing makes one kind of call fail.
func (s *scripted) failing(call string, err error) {
	s.fail = func(c string, _ segment.Key) error {
		if c == call {
			return err
		}
		return nil
	}
}

func newScripted(t *testing.T, pieces int) (*scripted, *disk) {
	s := &scripted{}
	s.failing("", nil)
	for i := range pieces {
		s.bad = append(s.bad, segment.Key{Stripe: ashlar.StripeID{9}, Piece: uint8(i)})
	}
	cfg := New(Config{Dir: segmenttest.MemoryDir(t), Period: time.Hour, clock: &hands{noon}, Report: func(m stripe.Missed) { s.reports = append(s.reports, m) }}).cfg
	return s, newDisk(&cfg, Disk{Log: s, Well: func() bool { return !s.unwell }})
}

func finishPass(t *testing.T, d *disk) Status {
	t.Helper()
	for last, n := d.pos.Last, 0; d.pos.Last.Equal(last); n++ {
		if n > 1000 {
			t.Fatalf("the pass does not end: %+v", d.status.Load())
		}
		d.cfg.clock.wait(t.Context(), d.step(t.Context()))
	}
	return *d.status.Load()
}

func TestWhatAFailedCallMeansForAPiece(t *testing.T) {
	for _, c := range []struct {
		call     string
		err      error
		want     tally
		reported bool
		owner    string
	}{
		{want: tally{Flips: 1}},
		{call: "verify", err: errNoAnswer, want: tally{Unread: 1}},
		{call: "stat", err: errNoAnswer, want: tally{Unread: 1}},
		{call: "describe", err: errNoAnswer, want: tally{Unread: 1}},
		{call: "read 1", err: errNoAnswer, want: tally{Unread: 1}},
		{call: "stat", err: errDeleted},
		{call: "read 0", err: errDeleted},
		{call: "describe", err: errRot, reported: true},
		{call: "read 0", err: syscall.EIO, reported: true, owner: "owner"},
		{call: "read 1", err: errRot, reported: true, owner: "owner"},
	} {
		s, d := newScripted(t, 1)
		s.failing(c.call, c.err)
		st := finishPass(t, d)
		if d.pos.Before != c.want || st.Unread != c.want.Unread || (st.Waiting == 1) != c.reported || (len(s.reports) > 0) != c.reported {
			t.Errorf("%s, %v: %+v, %+v, %d reports", c.call, c.err, d.pos.Before, st, len(s.reports))
		}
		for _, m := range s.reports {
			if m.Stripe != s.bad[0].Stripe || m.StripeBytes != 5 || m.Owner.Key != c.owner {
				t.Fatalf("%s, %v: reported %+v", c.call, c.err, m)
			}
		}
		// An unread segment is tried equally often in each pass, and its part of the disk stays old.
		want := []int{0, 1, 2, 3}
		if c.want.Unread > 0 {
			want = slices.Concat([]int{0}, slices.Repeat([]int{1}, triesMax), []int{2, 3})
		}
		st = finishPass(t, d)
		if !slices.Equal(s.verified, slices.Repeat(want, 2)) || st.Oldest.After(noon) != (c.want.Unread == 0) || st.Bytes != 2*(scriptedSegments-c.want.Unread)*scriptedBytes {
			t.Errorf("%s, %v: two passes read %v: %+v", c.call, c.err, s.verified, st)
		}
	}
}

func TestADiskThatFailsDuringASegmentIsNotBlamed(t *testing.T) {
	for _, call := range []string{"verify", "stat", "describe", "read 1"} {
		s, d := newScripted(t, 1)
		s.fail = func(c string, _ segment.Key) error {
			s.unwell = s.unwell || c == call
			if s.unwell {
				return errNoAnswer
			}
			return nil
		}
		for range 2 * triesMax {
			s.unwell = false
			if d.segment(t.Context(), 1) {
				t.Fatalf("%s: the segment counts as done", call)
			}
		}
		if d.pos.Now != (tally{}) || d.pos.Hole || d.pos.Bytes != 0 {
			t.Errorf("%s: %+v", call, d.pos.Now)
		}
	}
}

// pacedLog reads a segment in many steps, until its context ends.
type pacedLog struct {
	*scripted
	steps int
}

func (l *pacedLog) VerifyPaced(ctx context.Context, _ int, pace func(int)) (segment.Report, error) {
	for ; l.steps < 9 && ctx.Err() == nil; l.steps++ {
		l.unwell = l.steps >= 2
		pace(scriptedBytes)
	}
	return segment.Report{}, ctx.Err()
}

func TestReadingStopsWithinASegmentWhenTheDiskFails(t *testing.T) {
	s, d := newScripted(t, 0)
	log := &pacedLog{scripted: s}
	d.disk.Log = log
	if d.segment(t.Context(), 0) || log.steps != 3 {
		t.Errorf("%d steps, want 3 and an unfinished segment", log.steps)
	}
}

func TestAPieceWaitsUntilItIsRightOrDeleted(t *testing.T) {
	const pieces = looksMax + 4
	s, d := newScripted(t, pieces)
	s.failing("read 0", errRot)
	d.segment(t.Context(), 1)
	wantWaiting := func(when string, want []segment.Key) {
		t.Helper()
		var got []segment.Key
		for _, w := range newDisk(d.cfg, d.disk).pos.Waiting { // as after a restart
			got = append(got, w.key())
		}
		if !slices.Equal(got, want) || d.status.Load().Waiting != uint64(len(want)) {
			t.Fatalf("%s: %v wait, want %v; %+v", when, got, want, d.status.Load())
		}
	}

	s.fail = func(_ string, key segment.Key) error {
		s.unwell = s.unwell || key.Piece == 0
		return errDeleted
	}
	d.lookAgain(t.Context())
	queue := slices.Concat(s.bad[looksMax:], s.bad[:looksMax])
	wantWaiting("after a failure of the disk", queue)

	s.unwell, s.reports = false, nil
	s.fail = func(call string, key segment.Key) error {
		if call != "read 1" {
			return nil
		}
		return []error{nil, errDeleted, errRot, errNoAnswer}[key.Piece%4]
	}
	d.lookAgain(t.Context())
	left := slices.DeleteFunc(slices.Clone(queue[:looksMax]), func(key segment.Key) bool { return key.Piece%4 < 2 })
	wantWaiting("after one look", slices.Concat(queue[looksMax:], left))
	if want := (tally{Repaired: looksMax / 4, Gone: looksMax / 4}); d.pos.Now != want || len(s.reports) != looksMax/4 {
		t.Errorf("%+v and %d reports, want %+v", d.pos.Now, len(s.reports), want)
	}
}

func TestAWaitingPieceIsReportedOncePerRest(t *testing.T) {
	s, d := newScripted(t, 1)
	s.failing("read 0", errRot)
	d.cfg.clock.wait(t.Context(), d.step(t.Context()))
	d.step(t.Context()) // segment 1
	for want := 2; want < 6; want++ {
		before := d.cfg.clock.now()
		next := d.step(t.Context())
		if len(s.reports) != want || next.Sub(before) < d.rest() || next.Sub(before) > 2*d.rest() || !d.step(t.Context()).Equal(next) || len(s.reports) != want {
			t.Fatalf("%d reports, want %d; the next step is in %v", len(s.reports), want, next.Sub(before))
		}
		d.cfg.clock.wait(t.Context(), next)
	}
}

func TestAScrubberRunsOneScrubPerDiskUntilItIsClosed(t *testing.T) {
	dir := segmenttest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		var logs [3]scripted
		s := New(Config{Dir: dir, Period: scriptedSegments * time.Hour})
		defer s.Close()
		for i := range logs {
			logs[i].failing("", nil)
			if i == 2 {
				s.Close()
			}
			s.Add(Disk{Log: &logs[i]})
			time.Sleep(90 * time.Minute)
			synctest.Wait()
			if st, ok := s.Status(ashlar.DiskID{}); ok != (i < 2) || ok && st.Bytes < 2*scriptedBytes {
				t.Errorf("log %d: %+v, %t", i, st, ok)
			}
			time.Sleep(time.Minute)
		}
		for i, want := range [][]int{{0, 1}, {2, 3}, nil} {
			if !slices.Equal(logs[i].verified, want) {
				t.Errorf("log %d was asked for %v, want %v", i, logs[i].verified, want)
			}
		}
	})
}

func TestACrashLosesAtMostOneSaveGapOfAPass(t *testing.T) {
	_, d := newScripted(t, 0)
	wantSaved := func(want int) {
		t.Helper()
		d.step(t.Context())
		if newDisk(d.cfg, d.disk).pos.Next != want {
			t.Fatalf("segment %d is next, and %d after a crash; want %d", d.pos.Next, newDisk(d.cfg, d.disk).pos.Next, want)
		}
	}
	d.cfg.clock.wait(t.Context(), d.pos.due(1, d.cfg.Period))
	wantSaved(1)
	wantSaved(1) // segment 1 follows at once
	d.cfg.clock.wait(t.Context(), d.saved.Add(saveGap))
	wantSaved(2) // nothing is due
}

func TestAZeroConfigScrubsWithTheDefaults(t *testing.T) {
	if cfg := New(Config{}).cfg; cfg.Period != DefaultPeriod || cfg.BytesPerSecond != DefaultBytesPerSecond {
		t.Errorf("%+v", cfg)
	}
}

func TestEachReadWaitsForTheBudgetAndTheEndOfAPassIsSaved(t *testing.T) {
	_, d := newScripted(t, 0)
	d.cfg.AtOnce, d.cfg.BytesPerSecond = true, scriptedBytes
	for i := range scriptedSegments {
		d.step(t.Context())
		if d.cfg.clock.now().Sub(noon) != time.Duration(i)*time.Second {
			t.Errorf("segment %d was read after %v", i, d.cfg.clock.now().Sub(noon))
		}
	}
	if st := finishPass(t, d); !newDisk(d.cfg, d.disk).pos.Last.Equal(st.Last) {
		t.Errorf("the end of the pass at %v is not saved", st.Last)
	}
}

func TestAStopEndsALookAndKeepsWhatWaits(t *testing.T) {
	s, d := newScripted(t, 3)
	s.failing("read 0", errRot)
	d.segment(t.Context(), 1)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	calls := 0
	s.fail = func(string, segment.Key) error {
		calls++
		stop()
		return errRot
	}
	d.lookAgain(ctx)
	if calls != 1 || len(d.pos.Waiting) != 3 {
		t.Errorf("%d calls, and %d pieces wait", calls, len(d.pos.Waiting))
	}
}

func TestDamageIsLoggedOnceWithItsPlace(t *testing.T) {
	s, d := newScripted(t, 1)
	var log strings.Builder
	d.log = slog.New(slog.NewTextHandler(&log, nil))
	s.failing("read 0", ashlar.E("log", "", ashlar.Corrupt, &segment.CorruptError{Segment: 3, Offset: 4096}))
	finishPass(t, d)
	if text := log.String(); strings.Count(text, "not what was written") != 1 || !strings.Contains(text, "segment=3 offset=4096") {
		t.Error(text)
	}
}

type grownLog struct{ *scripted }

func (grownLog) Usage() segment.Usage { return segment.Usage{SegmentsTotal: scriptedSegments + 1} }

func TestAGrownDiskKeepsItsHistory(t *testing.T) {
	s, d := newScripted(t, 1)
	s.failing("read 0", errRot)
	before := finishPass(t, d)
	d = newDisk(d.cfg, Disk{Log: grownLog{s}})
	if after := *d.status.Load(); after != before {
		t.Errorf("%+v has become %+v", before, after)
	}
	finishPass(t, d)
	if !slices.Contains(s.verified, scriptedSegments) {
		t.Errorf("the added segment is not among %v", s.verified)
	}
}
