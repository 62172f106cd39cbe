package census

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// restarting is a host that can be restarted. Listing range n takes it 4n seconds.
type restarting struct {
	member
	cfg     Config // of the next start
	running atomic.Pointer[Census]
	stop    func()
	lists   [4]atomic.Int64 // by range
	pages   atomic.Int64
	cutOff  atomic.Bool // its lists time out
}

var errStopped = ashlar.E("test", "", ashlar.Unavailable, nil)

func (h *restarting) start(t *testing.T) {
	cfg := h.cfg
	cfg.Leads = func() bool { return h.r.leader.Load() == uint32(h.id) }
	c := New(cfg)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { c.Run(ctx) })
	h.stop = func() { h.running.Store(nil); cancel(); wg.Wait() }
	t.Cleanup(h.stop)
	synctest.Wait()
	h.running.Store(c)
}

func (h *restarting) ListPieces(ctx context.Context, req wire.ListRequest) ([]wire.DiskList, error) {
	if h.cutOff.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	c := h.running.Load()
	n := req.From.Group(2)
	if req.Max > 1 {
		h.lists[n].Add(1)
		_ = ashlar.Sleep(ctx, time.Duration(n)*4*time.Second)
	}
	if c == nil || c != h.running.Load() {
		return nil, errStopped
	}
	return h.member.ListPieces(ctx, req)
}

func (h *restarting) CheckStripes(ctx context.Context, b []byte) ([]byte, error) {
	var req request
	c := h.running.Load()
	if c == nil || json.Unmarshal(b, &req) != nil {
		return nil, errStopped
	}
	if req.Page != nil {
		h.pages.Add(1)
	}
	return c.CheckStripes(ctx, b)
}

// newRestarting has some intact objects and twenty without any piece.
func newRestarting(t *testing.T, intact int) (o *objects, hosts []*restarting) {
	o = newObjects(t)
	for n := range intact {
		o.add(fmt.Sprint("intact", n))
	}
	for n := range 20 {
		o.add(fmt.Sprint("lost", n), everyPiece...)
	}
	o.sort()
	o.leader.Store(1)
	for id := range ashlar.HostID(hostsOfRig) {
		m := o.hosts[id+1].(member)
		h := &restarting{member: m, cfg: m.cfg}
		h.start(t)
		o.hosts[id+1], hosts = h, append(hosts, h)
	}
	o.publish()
	return o, hosts
}

// result sends heartbeats until a check has ended.
func (h *restarting) result(t *testing.T) *health.Check {
	t.Helper()
	for range 300 {
		if r := h.running.Load().Report(nil); r.Epoch > 0 || r.Error != "" {
			return r
		}
		time.Sleep(time.Second)
	}
	t.Fatal("no check has ended")
	return nil
}

func TestARestartRepeatsOnlyUnfinishedRanges(t *testing.T) {
	for restarted := range hostsOfRig {
		synctest.Test(t, func(t *testing.T) {
			o, hosts := newRestarting(t, 100)
			began, leader := time.Now(), hosts[0]
			leader.running.Load().Report(&health.CheckRequest{Epoch: 1})
			time.Sleep(5 * time.Second)
			first := hosts[0].lists[0].Load()
			hosts[restarted].stop()
			time.Sleep(10 * time.Second)
			hosts[restarted].start(t)
			if restarted == 0 {
				leader = hosts[1]
				o.leader.Store(2)
			}
			r := leader.result(t)
			c, err := Last(t.Context(), o.store)
			if err != nil || r.Error != "" || r.Unreadable != 20 || !r.Began.Equal(began) || c.Stripes != 120 || c.Lacking != 20 || len(o.orphans()) > 0 {
				t.Errorf("host %d: %+v, %+v, %v", restarted+1, r, c, err)
			}
			if again := hosts[0].lists[0].Load() - first; first == 0 || again > 0 {
				t.Errorf("host %d: the finished range was listed %d times, then %d", restarted+1, first, again)
			}
		})
	}
}

func TestTimeoutsDoNotDelayTheNextCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, hosts := newRestarting(t, 100)
		leader, wanted := hosts[0], &health.CheckRequest{Epoch: 1}
		hosts[1].cutOff.Store(true)
		leader.running.Load().Report(wanted)
		if r := leader.result(t); r.Error == "" {
			t.Fatalf("complete without a host: %+v", r)
		}
		hosts[1].cutOff.Store(false)
		back := time.Now()
		for hosts[1].lists[0].Load() == 0 && time.Since(back) < time.Hour {
			leader.running.Load().Report(wanted)
			time.Sleep(time.Second)
		}
		if waited := time.Since(back); waited > repeatBackoff.Max {
			t.Errorf("the next check began after %v", waited)
		}
	})
}

func TestAContinuedCheckIsAsOldAsItsOldestPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, hosts := newRestarting(t, 100)
		hosts[0].running.Load().Report(&health.CheckRequest{Epoch: 1})
		time.Sleep(5 * time.Second)
		hosts[0].stop()
		next := *o.m
		next.Epoch, next.Groups = 2, slices.Clone(next.Groups)
		next.Groups[0].Fills = []topology.Fill{{From: 1, Since: 2}}
		hosts[0].cfg.Maps = func() *topology.Map { return &next }

		doubled, restored := next, next
		doubled.Settings.GroupBits, restored.Restore.Created = 3, time.Now()
		continues := func(m *topology.Map) bool { return hosts[0].loadPosition(t.Context(), m).Count.Done > 0 }
		if !continues(&next) || continues(&doubled) || continues(&restored) {
			t.Error("the position must hold under a newer map, but not for other groups or rows")
		}
		hosts[0].start(t)
		if r := hosts[0].result(t); r.Error != "" || r.Epoch != 1 || len(r.Filled) > 0 || continues(&next) {
			t.Errorf("%+v; the position still holds: %t", r, continues(&next))
		}
	})
}

func TestASourceIsAskedOnceForManyPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stripes = 1000
		_, hosts := newRestarting(t, stripes-20)
		if _, err := hosts[1].running.Load().sortRows(request{Table: tableID{}, Sort: []ashlar.ShardID{0, 1, 2}}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		for sources, calls := range map[int]int64{128: 1, 256: 2} {
			s := &share{c: hosts[0].Census, merge: &merge{Sources: slices.Repeat([]source{{Host: 2}}, sources)}}
			var ahead readAhead
			var from, none ashlar.StripeID
			seen, pages := 0, 0
			for ; pages == 0 || from != none; pages++ {
				var rows []row
				rows, from = s.rows(t.Context(), &ahead, from, none)
				seen += len(slices.DeleteFunc(rows, func(r row) bool { return !before(r.ID, from) }))
			}
			if got := hosts[1].pages.Swap(0); seen != stripes*sources || pages < 10 || got != calls*int64(sources) {
				t.Errorf("%d sources: %d stripes in %d pages with %d calls", sources, seen, pages, got)
			}
		}
	})
}

func TestAnOlderCheckClearsNothingOfANewerOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, hosts := newRestarting(t, 0)
		for _, step := range []struct {
			age         time.Duration
			found, want uint64
		}{{time.Minute, 3, 3}, {time.Hour, 0, 3}, {0, 0, 0}} {
			count := wire.Count{Began: time.Now().Add(-step.age), Ended: time.Now()}
			if err := hosts[0].conclude(t.Context(), o.m, o.m.Epoch, count, findings{Unreadable: step.found}); err != nil {
				t.Fatal(err)
			}
			var r checkRow
			if _, err := readRow(t.Context(), o.store, checkKey(), &r, &r.Version); err != nil || r.Check.Unreadable != step.want {
				t.Errorf("after a check that began %v ago: %d unreadable, want %d: %v", step.age, r.Check.Unreadable, step.want, err)
			}
		}
	})
}

// Reading rows takes a minute without any timeout: most have no stripe. Some objects are lost.
func TestRowScansCountAsWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, hosts := newRestarting(t, 100)
		var scanning atomic.Int64
		for _, h := range hosts {
			h.stop()
			h.cfg.Rows = func(ctx context.Context, s []ashlar.ShardID, fn func(ashlar.BucketID, string, []ashlar.Extent) error) error {
				scanning.Add(1)
				defer scanning.Add(-1)
				_ = ashlar.Sleep(ctx, time.Minute)
				return o.each(ctx, s, fn)
			}
			h.start(t)
		}
		const seconds = 1800
		busy := 0
		for range seconds {
			hosts[0].running.Load().Report(&health.CheckRequest{Epoch: 1})
			time.Sleep(time.Second)
			if scanning.Load() > 0 {
				busy++
			}
		}
		if busy == 0 || busy > seconds/4 {
			t.Errorf("rows were scanned in %d of %d seconds, want about a fifth", busy, seconds)
		}
	})
}
