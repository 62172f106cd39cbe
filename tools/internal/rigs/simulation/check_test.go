//go:build integration

package simulation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/segment"
)

func TestSurvives(t *testing.T) {
	a, b, c := &disk{name: "a"}, &disk{name: "b"}, &disk{name: "c"}
	for _, tc := range []struct {
		holders holders
		k, most int
	}{
		{holders{{a}, {b}, {c}}, 1, 2},
		{holders{{a}, {b}, {c}}, 2, 1},
		{holders{{a}, {a}, {c}}, 2, 0},
		{holders{{a}, {b}, nil}, 2, 0},
		{holders{{a, c}, {b, c}, nil}, 2, 1},
		{holders{{a}, nil, nil}, 2, -1},
	} {
		for n := range 4 {
			if got := tc.holders.survives(tc.k, n, (*disk).String); got != (n <= tc.most) {
				t.Errorf("%v with k = %d survives %d losses: %t", tc.holders, tc.k, n, got)
			}
		}
	}
}

// Each case does behind the cluster's back what a fault in it would do.
func TestCheckerNotices(t *testing.T) {
	first := func(w *world) (*disk, segment.Key) {
		for _, d := range w.disks {
			for key := range d.pieces {
				if !key.Stripe.IsJournal() {
					return d, key
				}
			}
		}
		panic("no disk has a piece")
	}
	for _, tc := range []struct {
		name string
		want Property
		do   func(*world)
	}{
		{"a piece is deleted", SafeDelete, func(w *world) {
			d, key := first(w)
			_ = d.log.Delete(w.ctx, key)
		}},
		{"a piece vanishes", HonestStatus, func(w *world) {
			d, key := first(w)
			w.change(func() { d.drop(key) })
		}},
		{"a row vanishes", HonestLoss, func(w *world) {
			o := *w.model.objects[0]
			o.stripes = nil
			_ = w.delete(&o)
			w.checkReads(len(w.model.objects))
		}},
		{"an object reads back other bytes", Readable, func(w *world) {
			w.change(func() {
				for _, d := range w.disks {
					for _, r := range d.pieces {
						r.Data = make([]byte, len(r.Data))
					}
				}
			})
			w.checkReads(len(w.model.objects))
		}},
		{"pieces without a version stay", Recovery, func(w *world) {
			w.change(func() { clear(w.model.stripes) })
			w.awaitCleanDisks()
		}},
		{"a disk with data is called safe", SafeToPull, func(w *world) {
			for range 2*searchLag/time.Minute + 1 {
				d, _ := first(w)
				w.age(w.doubtPull([]*disk{d}))
				time.Sleep(time.Minute)
			}
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			shape := Shape{Hosts: 3, Zones: 3, Disks: 1, Large: ashlar.Code{K: 2, M: 1}, Small: ashlar.Code{K: 1, M: 2}, Groups: 2, Shards: 1, Objects: 3, Fill: 2}
			r := run(t, Scenario{Shape: shape}, nil, func(w *world) {
				w.populate()
				w.pass(time.Minute)
				if w.failed() {
					t.Error("it failed too early")
				}
				w.disturb()
				w.read = true // a read would find a missing piece, and have it rebuilt
				tc.do(w)
				w.pass(3 * searchLag)
			})
			if r.Failure == nil || r.Failure.Property != tc.want {
				t.Errorf("want a violation of %q:\n%s", tc.want, strings.Join(r.History, "\n"))
			}
		})
	}
}

func TestShrinkKeepsWhatMatters(t *testing.T) {
	var s Scenario
	for _, kind := range []Kind{"a", "x", "b", "c", "d", "y", "e"} {
		s.Events = append(s.Events, Event{Kind: kind, After: time.Minute, Count: 3, Requests: 4})
	}
	// It fails if y comes at least three minutes after an x with several targets.
	got := Shrink(s, func(s Scenario) bool {
		x := slices.IndexFunc(s.Events, func(e Event) bool { return e.Kind == "x" && e.Count > 1 })
		y := slices.IndexFunc(s.Events, func(e Event) bool { return e.Kind == "y" })
		if x < 0 || y < x {
			return false
		}
		var between time.Duration
		for _, e := range s.Events[x+1 : y+1] {
			between += e.After
		}
		return between >= 3*time.Minute
	})
	want := []Event{{Kind: "x", After: time.Minute, Count: 3}, {Kind: "y", After: 3 * time.Minute, Count: 1}}
	if !slices.Equal(got.Events, want) {
		t.Errorf("shrunk to %+v, want %+v", got.Events, want)
	}
}
