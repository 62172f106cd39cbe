package census

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestACountIsTheSumOfItsParts(t *testing.T) {
	part := func(n int, host string, code ashlar.Code) wire.Count {
		u := uint64(n)
		return wire.Count{
			Done: n, Ranges: 2 * n, Stripes: 3 * u, Lacking: 4 * u, AtRisk: 5 * u, Lost: 6 * u, Unknown: 7 * u, Leftover: 8 * u, Young: 9 * u,
			Unnamed: 10 * u, UnnamedBytes: 11 * u, Pieces: 12 * u, Displaced: 13 * u,
			Silent: []string{host}, UnnamedStripes: []string{fmt.Sprint(n)},
			Codes: []wire.CodeCount{{Code: code.String(), Have: []uint64{u, 2 * u}}}, Objects: []wire.CountObject{{Object: host, Pieces: -n}},
		}
	}
	narrow := ashlar.Code{K: 1, M: 2}
	sum := &tally{own: part(1, "b", wide)}
	sum.share(2)
	sum.tell(0, part(5, "outdated", wide))
	sum.tell(0, part(10, "a", narrow))
	sum.tell(1, part(100, "b", wide))

	want := part(111, "", wide)
	want.Silent, want.UnnamedStripes = []string{"a", "b"}, []string{"1", "10", "100"}
	want.Codes = []wire.CodeCount{{Code: "1+2", Have: []uint64{10, 20}}, {Code: "4+2", Have: []uint64{101, 202}}}
	want.Objects = []wire.CountObject{{Object: "b", Pieces: -100}, {Object: "a", Pieces: -10}, {Object: "b", Pieces: -1}}
	for range 2 { // counting changes nothing
		if got := sum.count(); !reflect.DeepEqual(got, want) {
			t.Errorf("\n got %+v\nwant %+v", got, want)
		}
	}
}

func TestFindingsAddUp(t *testing.T) {
	names := func(from, to int) (all []string) {
		for n := from; n < to; n++ {
			all = append(all, fmt.Sprintf("b/%02d", n))
		}
		return all
	}
	var got findings
	got.add(findings{Unreadable: 1, Objects: names(4, 20), Unfilled: map[ashlar.GroupID]uint64{1: 1}, Stored: []health.Stored{{Code: wide, Stripes: 1}}, Overflow: true})
	got.add(findings{Unreadable: 2, Objects: names(0, 6), Unfilled: map[ashlar.GroupID]uint64{1: 4, 2: 1}, Stored: []health.Stored{{Code: wide, Stripes: 2}}, Error: "first"})
	got.add(findings{Error: "second"})
	want := findings{
		Unreadable: 3, Objects: names(0, namesMax), Unfilled: map[ashlar.GroupID]uint64{1: 5, 2: 1},
		Stored: []health.Stored{{Code: wide, Stripes: 3}}, Overflow: true, Error: "first",
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("\n got %+v\nwant %+v", got, want)
	}
}

func TestACheckThatViolatesAnInvariantIsIncomplete(t *testing.T) {
	count := &tally{own: wire.Count{Done: 1, Ranges: 1, Stripes: 1, Lacking: 2}}
	if !New(Config{}).violated(count, count.check()) || count.findings().Error == "" || count.check() != nil {
		t.Errorf("%+v", count.findings())
	}
}

func storedCheck(t *testing.T, rows meta.Store) health.Check {
	t.Helper()
	var r checkRow
	if _, err := readRow(t.Context(), rows, checkKey(), &r, &r.Version); err != nil {
		t.Fatal(err)
	}
	return r.Check
}

func TestAnIncompleteCheckKeepsWhatTheLastCompleteOneSaid(t *testing.T) {
	rows, m := metatest.NewModel(), &topology.Map{}
	c, at := New(Config{Store: rows}), func(s int64) time.Time { return time.Unix(s, 0).UTC() }
	stored := []health.Stored{{Code: wide, Stripes: 7}}
	conclude := func(epoch ashlar.Epoch, count wire.Count, f findings) health.Check {
		if err := c.conclude(t.Context(), m, epoch, count, f); err != nil {
			t.Fatal(err)
		}
		return storedCheck(t, rows)
	}
	conclude(1, wire.Count{Began: at(10), Ended: at(12)}, findings{Unreadable: 2, Objects: []string{"b/old"}, Stored: stored})
	want := health.Check{Epoch: 1, Unreadable: 2, Objects: []string{"b/old"}, Stored: stored, Began: at(10), Took: 2 * time.Second, Error: "no response from h3"}
	// The silent host may have the pieces.
	if got := conclude(2, wire.Count{Began: at(20), Ended: at(25), Silent: []string{"h3"}}, findings{Unreadable: 9, Objects: []string{"b/new"}}); !reflect.DeepEqual(got, want) {
		t.Errorf("with a silent host:\n got %+v\nwant %+v", got, want)
	}
	want.Objects, want.Error = []string{"b/new"}, "a shard is down"
	if got := conclude(3, wire.Count{Began: at(30), Ended: at(35)}, findings{Unreadable: 2, Objects: want.Objects, Error: want.Error}); !reflect.DeepEqual(got, want) {
		t.Errorf("with as many unreadable stripes:\n got %+v\nwant %+v", got, want)
	}
}

func TestACheckThatFoundNothingDoesNotRenewALoss(t *testing.T) {
	at := func(s int64) time.Time { return time.Unix(s, 0) }
	r := checkRow{}.with(health.Check{Began: at(1), Unreadable: 3}, at(5))
	r = r.with(health.Check{Began: at(6), Error: "incomplete"}, at(20))
	if r = r.with(health.Check{Began: at(10)}, at(30)); r.Check.Unreadable != 0 {
		t.Errorf("after a complete check that began after the loss was seen: %+v", r)
	}
}

func TestConfirmedPositionsFitARow(t *testing.T) {
	rows := metatest.NewModel()
	m := &topology.Map{Groups: slices.Repeat([]topology.Group{{Fills: []topology.Fill{{}}}}, filledMax+1)}
	if err := New(Config{Store: rows}).conclude(t.Context(), m, 1, wire.Count{}, findings{}); err != nil || len(storedCheck(t, rows).Filled) != filledMax {
		t.Errorf("%d positions are confirmed: %v", len(storedCheck(t, rows).Filled), err)
	}
}

func TestOnlyACompleteCheckReplacesAResultThatCannotBeRead(t *testing.T) {
	rows := &failingStore{Store: metatest.NewModel()}
	c, now := New(Config{Store: rows}), time.Now()
	newer := checkRow{Version: rowVersion + 1, Check: health.Check{Unreadable: 5, Began: now.Add(time.Hour)}}
	if err := writeRow(t.Context(), rows, checkKey(), newer); err != nil {
		t.Fatal(err)
	}
	if err := c.storeResult(t.Context(), health.Check{Error: "incomplete"}, now); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("an incomplete check: %v", err)
	}
	rows.gets.Store(true)
	if err := c.storeResult(t.Context(), health.Check{}, now); err != errStopped {
		t.Errorf("while the shard is down: %v", err)
	}
	rows.gets.Store(false)
	if err := c.storeResult(t.Context(), health.Check{Epoch: 3, Began: now}, now); err != nil || storedCheck(t, rows).Unreadable != 0 {
		t.Errorf("a complete check: %+v, %v", storedCheck(t, rows), err)
	}
}

func TestAResultIsNotStoredAfterItsDeadline(t *testing.T) {
	rows := &overtaking{Store: metatest.NewModel()}
	c := New(Config{Store: rows})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	rows.first = func() {
		if err := c.storeResult(t.Context(), health.Check{Epoch: 1}, time.Now()); err != nil {
			t.Error(err)
		}
		stop()
	}
	if err := c.storeResult(ctx, health.Check{Epoch: 2}, time.Now()); err == nil || storedCheck(t, rows).Epoch != 1 {
		t.Errorf("%+v, %v", storedCheck(t, rows), err)
	}
}
