package placement

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestRecentStatus(t *testing.T) {
	for name, c := range map[string]struct {
		groups      int
		age, takes  time.Duration
		epoch       ashlar.Epoch
		waits       time.Duration
		getsTheNext bool
	}{
		"a small cluster":             {quickGroupsMax, time.Second, 20 * time.Millisecond, 1, 20 * time.Millisecond, true},
		"the same map":                {1 << 16, 20 * time.Second, 1300 * time.Millisecond, 1, 0, false},
		"a new map, a recent result":  {1 << 16, 4 * time.Second, 1300 * time.Millisecond, 2, 0, false},
		"a new map, an old result":    {1 << 16, 6 * time.Second, 500 * time.Millisecond, 2, 0, false},
		"the same map, an old result": {1 << 16, time.Minute, 500 * time.Millisecond, 1, 0, false},
		"the next takes too long":     {1 << 16, 40 * time.Second, time.Minute, 2, 0, false},
		"the last is too old":         {1 << 16, time.Hour, time.Minute, 1, time.Minute, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				result := func(epoch ashlar.Epoch) *judged {
					return &judged{view: view{&topology.Map{Epoch: epoch, Groups: make([]topology.Group, c.groups)}, health.Facts{Now: time.Now()}}}
				}
				var v verdict
				var computed atomic.Int64
				evaluate := func() (*judged, error) {
					computed.Add(1)
					j := result(c.epoch)
					time.Sleep(c.takes)
					v.last.Store(j)
					return j, nil
				}
				last := result(1)
				v.last.Store(last)
				time.Sleep(c.age)
				began := time.Now()
				got, err := v.recent(evaluate)
				if err != nil || time.Since(began) != c.waits || (got != last) != c.getsTheNext {
					t.Fatalf("after %v: the next result %t, %v", time.Since(began), got != last, err)
				}
				if c.getsTheNext {
					return
				}
				var st health.Status
				var text strings.Builder
				reply, err := got.aged()
				if err != nil || json.Unmarshal(reply.GetStatus(), &st) != nil || st.Render(&text) != nil {
					t.Fatal(reply, err)
				}
				if age := time.Duration(st.AgeSeconds) * time.Second; age != c.age+c.waits || !strings.Contains(text.String(), "seconds ago") {
					t.Errorf("the age is %v in\n%s", age, &text)
				}
				if _, err := v.recent(evaluate); err != nil {
					t.Error(err)
				}
				time.Sleep(2 * c.takes)
				if computed.Load() != 1 || v.last.Load() == last {
					t.Errorf("two requests began %d computations", computed.Load())
				}
			})
		})
	}
}

func TestALargeClustersStatusIsRenewedUnasked(t *testing.T) {
	for disks, want := range map[int][]int{quickDisksMax: nil, quickDisksMax + 1: {0, 3, 23}} {
		synctest.Test(t, func(t *testing.T) {
			var v verdict
			var got []int
			began := time.Now()
			current := func() *topology.Map { // it changes after three seconds
				return &topology.Map{Epoch: ashlar.Epoch(min(time.Since(began)/(3*time.Second), 1)), Disks: make([]topology.Disk, disks)}
			}
			err := v.renewFor(t.Context(), 30*time.Second, current, func() (*judged, error) {
				got = append(got, int(time.Since(began).Seconds()))
				v.last.Store(&judged{view: view{current(), health.Facts{Now: time.Now()}}})
				return v.last.Load(), nil
			})
			if err != nil || !slices.Equal(got, want) || time.Since(began) != 30*time.Second {
				t.Errorf("%d disks: computed at %v of %v: %v", disks, got, time.Since(began), err)
			}
		})
	}
}

func TestACachedStatusAdvisesNoRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		last := &judged{view: view{&topology.Map{Disks: make([]topology.Disk, quickDisksMax+1)}, health.Facts{Now: time.Now()}}}
		codes := []health.Code{
			{Code: health.DiskReplace, Summary: "d1 (host a): it is emptied; safe to pull.", Next: "ashlar disk replace d1"},
			{Code: health.HostOut, Next: "ashlar host remove b, if it does not come back"},
		}
		last.status.Codes = slices.Clone(codes)
		last.reply, _ = encodeStatus(last.status)
		var v verdict
		v.last.Store(last)
		for range 2 { // without an age, and with one
			got, err := v.recent(func() (*judged, error) { return last, nil })
			if err != nil {
				t.Fatal(err)
			}
			reply, err := got.aged()
			if text := string(reply.GetStatus()); err != nil || strings.Contains(text, "safe to pull") || strings.Count(text, "status --check") != 2 {
				t.Errorf("%+v, %v", got.status.Codes, err)
			}
			time.Sleep(renewAge)
		}
		if !slices.Equal(last.status.Codes, codes) {
			t.Errorf("the shared result was changed: %+v", last.status.Codes)
		}
	})
}

func TestAStatusIsSharedUntilTheNextMayBeComputed(t *testing.T) {
	s := newCommanded(t).sched
	s.view.Store(&view{m: &topology.Map{}})
	first, err := s.judge()
	if err != nil || s.verdict.last.Load() != first || s.verdict.until.Before(first.facts.Now) {
		t.Fatalf("%+v is shared until %v: %v", s.verdict.last.Load(), s.verdict.until, err)
	}
	for until, shared := range map[time.Time]bool{time.Now().Add(time.Hour): true, {}: false} {
		s.verdict.until, first = until, s.verdict.last.Load()
		if got, err := s.judge(); err != nil || (got == first) != shared {
			t.Errorf("until %v: shared is %t: %v", until, got == first, err)
		}
	}
}

func TestRenewingTheStatusEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var v verdict
	large, computed := &topology.Map{Disks: make([]topology.Disk, quickDisksMax+1)}, 0
	err := v.renewFor(ctx, time.Hour, func() *topology.Map { return large }, func() (*judged, error) {
		computed++
		if computed > 1 {
			t.Fatal("the status is computed again")
		}
		return nil, nil
	})
	if err != context.Canceled {
		t.Error(err)
	}
}
