package census

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

var wide = ashlar.Code{K: 4, M: 2}

// newShare returns a share with all rows, outside of any check.
func newShare(cfg Config) *share {
	return &share{
		c: New(cfg), tally: newTally(ashlar.ID{}), merge: &merge{Complete: true},
		failed: map[source]bool{}, lookups: map[ashlar.WriteID]lookup{}, awaited: map[ashlar.GroupID]uint64{},
	}
}

// withRow returns a live stripe of an upload, with a bit for each piece at its position.
func withRow(write byte, pieces uint64) *found {
	f := &found{row: &row{}, owner: &ashlar.Owner{Key: "k"}, pieces: pieces, positioned: pieces, mapped: pieces}
	f.Stripe[15], f.Code = write, wide
	return f
}

const (
	justReadable = 0b001111
	tooFewPieces = 0b000111
)

func TestRowsAreReadAgainOnlyWhereThatMatters(t *testing.T) {
	var errs []error
	lookups, refer := 0, true
	var last context.Context
	s := newShare(Config{Refers: func(ctx context.Context, _ ashlar.StripeID, _ ashlar.Owner) (_ string, _ bool, err error) {
		last = ctx
		lookups++
		if len(errs) > 0 {
			err, errs = errs[0], errs[1:]
		}
		return "b/k", refer && err == nil, err
	}})
	want := func(when string, f *found, calls int, refers, known bool) {
		t.Helper()
		lookups = 0
		if _, r, k := s.confirm(t.Context(), f); lookups != calls || r != refers || k != known || last.Err() == nil {
			t.Errorf("%s: refers %t, known %t after %d lookups", when, r, k, lookups)
		}
	}
	want("the first stripe of an upload", withRow(1, justReadable), 1, true, true)
	want("its next stripe", withRow(1, justReadable), 0, true, true)
	refer = false
	want("an unreadable one", withRow(1, tooFewPieces), 1, false, true)
	want("another of the deleted object", withRow(1, tooFewPieces), 0, false, true)

	refer, errs = true, []error{ashlar.E("test", "", ashlar.Busy, nil)}
	want("while a version is deleted", withRow(2, justReadable), 2, true, true)
	ownerless := withRow(3, tooFewPieces)
	ownerless.owner = &ashlar.Owner{}
	want("without an owner", ownerless, 0, true, false)

	s.whose = whoseMax - 1
	want("the last lookup", withRow(4, justReadable), 1, true, true)
	want("beyond that", withRow(5, justReadable), 0, true, false)
	for n := len(s.lookups); n < lookupsMax; n++ {
		s.lookups[ashlar.WriteID(1000+n)] = lookup{}
	}
	want("an unreadable one beyond that", withRow(6, tooFewPieces), 1, true, true)
	if len(s.lookups) != 1 {
		t.Errorf("%d results are remembered", len(s.lookups))
	}

	errs = []error{errStopped}
	want("a lookup that fails", withRow(7, tooFewPieces), 1, true, false)
	want("after that", withRow(8, tooFewPieces), 0, true, false)
	if got := s.tally.findings().Error; !strings.Contains(got, "cannot be looked up") {
		t.Errorf("the check counts as complete: %q", got)
	}
}

func TestAnAwaitedPositionIsRepairedIfItsStripeIsReadable(t *testing.T) {
	for pieces, want := range map[uint64]int{justReadable: 1, tooFewPieces: 0} {
		queued := 0
		s, f := newShare(Config{Missing: func(stripe.Missed) bool { queued++; return true }}), withRow(1, pieces)
		f.m, s.awaited[0] = &topology.Map{Groups: make([]topology.Group, 1)}, 1<<5
		s.compare(t.Context(), f)
		if queued != want {
			t.Errorf("with pieces %06b, %d are queued", pieces, queued)
		}
	}
}

// The groups were doubled after the coordinator's map.
func TestUnfilledPositionsHaveTheCoordinatorsGroupNumbers(t *testing.T) {
	s, f := newShare(Config{}), withRow(1, justReadable)
	f.m = &topology.Map{Groups: make([]topology.Group, 4), Disks: make([]topology.Disk, 1), Settings: topology.Settings{GroupBits: 2}}
	f.Stripe[0], f.m.Groups[3].Fills, s.merge.GroupBits = 0xff, []topology.Fill{{Position: 5}}, 1
	s.compare(t.Context(), f)
	if !maps.Equal(s.tally.findings().Unfilled, map[ashlar.GroupID]uint64{1: 1 << 5}) {
		t.Errorf("%+v", s.tally.findings())
	}
}

func TestHostsOfAGroupAreAskedEvenIfTheyHadNoPiece(t *testing.T) {
	m := memdisks.New(5, []topology.DiskNum{0}, []topology.DiskNum{1}).Map()
	m.Groups[1].Fills = []topology.Fill{{From: 2}}
	wanted := asked(m, ashlar.StripeID{0x80}, map[ashlar.HostID]bool{5: true})
	for i, want := range []bool{false, true, true, false, true} {
		if wanted(ashlar.HostID(i+1)) != want {
			t.Errorf("host %d is asked: %t", i+1, !want)
		}
	}
}

func TestOnlyAnOldStripeWithoutAnyRowMayBeAnOrphan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, change := range map[string]func(*share, *found){
			"":                  func(*share, *found) {},
			"an upload":         func(_ *share, f *found) { f.Written = f.Written.Add(1) },
			"a row":             func(_ *share, f *found) { f.row = &row{} },
			"a restore":         func(_ *share, f *found) { f.m.Restore.Created = topology.KeepAll },
			"missing shards":    func(s *share, _ *found) { s.merge.Complete = false },
			"a source has gone": func(s *share, _ *found) { s.drop(source{}, errStopped) },
		} {
			s, f := newShare(Config{}), &found{m: &topology.Map{}}
			f.Written = time.Now().Add(-uploadMax - 1)
			change(s, f)
			if s.mayBeOrphan(f) != (name == "") {
				t.Errorf("%q: %t", name, name != "")
			}
		}
	})
}

func TestASourceIsAskedTwiceAndThenDropped(t *testing.T) {
	for failures := range 3 {
		h := &scripted{errs: slices.Repeat([]error{errStopped}, failures)}
		s := newShare(Config{
			Rows: new(objects).each, Self: func() ashlar.HostID { return 1 }, Dial: func(ashlar.HostID) (wire.Pieces, error) { return h, nil },
		})
		_, first := s.fetch(t.Context(), source{Host: 2}, request{})
		_, second := s.fetch(t.Context(), source{Host: 2}, request{})
		if ok := failures < 2; first != ok || second != ok || s.complete() != ok || (s.tally.findings().Error == "") != ok || !ok && h.calls != 2 {
			t.Errorf("%d failures: %t and %t after %d calls, %+v", failures, first, second, h.calls, s.tally.findings())
		}
		f := withRow(1, 0)
		f.owner, f.row.source = nil, source{Host: 2}
		if s.owner(t.Context(), f) != (ashlar.Owner{}) {
			t.Errorf("%d failures: an owner that nobody has named", failures)
		}
	}
}

func TestAFullRepairQueueMakesTheCheckIncomplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		o.add("short", 2)
		for _, h := range o.hosts {
			h.(member).cfg.Missing = func(stripe.Missed) bool { return false }
		}
		if r := o.heartbeats(5, &health.CheckRequest{Epoch: 1}); r.Epoch != 0 || !strings.Contains(r.Error, "repair queues") {
			t.Errorf("%+v", r)
		}
	})
}

func TestStripesWithoutARowAreOnlyCountedAfterARestore(t *testing.T) {
	for _, unnamed := range []int{3, objectsMax + 1} {
		synctest.Test(t, func(t *testing.T) {
			o := newObjects(t)
			o.m.Settings.GroupBits, o.m.Groups = 0, o.m.Groups[:1]
			o.m.Restore = topology.Restore{Created: time.Now().Add(-2 * time.Hour), Adopted: time.Now()}
			store := func(id ashlar.StripeID, age time.Duration) {
				for i, disk := range o.m.Groups[0].Disks {
					o.put(id, wide, i, disk, time.Now().Add(-age))
					list := o.disks[o.m.Disks[disk].ID]
					list[len(list)-1].Bytes = 10
				}
			}
			var want []string
			for n := range unnamed {
				id := ashlar.StripeID{1, byte(n)}
				store(id, time.Hour)
				want = append(want, id.String())
			}
			store(ashlar.StripeID{2}, 3*time.Hour) // garbage from before the backup
			store(ashlar.NewStripeID(ashlar.JournalBucket(), "k", 0, 0, ashlar.JournalWrite), time.Hour)
			store(o.add("has a row", everyPiece...), time.Hour)
			o.sort()
			c := o.count(t, 1)
			other := func(id string) bool { return !slices.Contains(want, id) }
			if int(c.Unnamed) != unnamed || int(c.UnnamedBytes) != 10*unnamed || len(c.UnnamedStripes) != min(unnamed, objectsMax) ||
				slices.ContainsFunc(c.UnnamedStripes, other) || len(o.orphaned) > 0 {
				t.Errorf("%d of %d, %d bytes, %v; orphans %v", c.Unnamed, unnamed, c.UnnamedBytes, c.UnnamedStripes, o.orphaned)
			}
		})
	}
}

func TestASweepCountsForAPeriodAndAQuarter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		cfg := o.hosts[2].(member).cfg
		for _, c := range []struct {
			period, age time.Duration
			want        bool
		}{{time.Hour, 0, true}, {time.Hour, 75*time.Minute - 1, true}, {time.Hour, 75 * time.Minute, false}, {periodMin, 0, true}, {periodMin - 1, 0, false}} {
			if err := writeRow(t.Context(), o.store, []byte{KindCount}, countRow{rowVersion, wire.Count{Ended: time.Now().Add(-c.age), RowsChecked: true}}); err != nil {
				t.Fatal(err)
			}
			cfg.Period = c.period
			if New(cfg).SweptAnywhere(t.Context()) != c.want {
				t.Errorf("%+v", c)
			}
		}
	})
}

// participant is a host that counts the requests to merge.
type participant struct {
	member
	steps *atomic.Int64
}

func (h participant) CheckStripes(ctx context.Context, b []byte) ([]byte, error) {
	var req request
	if json.Unmarshal(b, &req) == nil && req.Merge != nil {
		h.steps.Add(1)
	}
	return h.member.CheckStripes(ctx, b)
}

func TestOtherHostsShareTheMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		for n := range 20 {
			o.add(fmt.Sprint(n))
		}
		o.sort()
		var merges atomic.Int64
		for id := ashlar.HostID(2); id <= hostsOfRig; id++ {
			o.hosts[id] = participant{o.hosts[id].(member), &merges}
		}
		if c := o.count(t, 1); !c.RowsChecked || c.Stripes != 20 || merges.Load() == 0 {
			t.Errorf("%d requests to others: %+v", merges.Load(), c)
		}
	})
}
