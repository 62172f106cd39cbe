package census

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// objects is a rig with rows on three shards. Host 1 leads shard 0.
type objects struct {
	*rig
	store meta.Store

	// Under rig.mu.
	rows     map[string]ashlar.Extent
	deleted  map[string]bool // after the rows were read
	down     bool            // shard 1
	lookups  int
	queued   []stripe.Missed
	orphaned []ashlar.StripeID
}

func newObjects(t *testing.T) *objects {
	o := &objects{rig: newRig(t), store: metatest.NewModel(), rows: map[string]ashlar.Extent{}, deleted: map[string]bool{}}
	o.m.Shards = make([]topology.Shard, 3)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(func() { cancel(); wg.Wait() })
	for id, h := range o.hosts {
		cfg := h.(member).cfg
		cfg.Store, cfg.Rows, cfg.Refers = o.store, o.each, o.refers
		cfg.Self, cfg.Leads = func() ashlar.HostID { return id }, func() bool { return id == 1 }
		cfg.Status = func(context.Context) (health.Status, error) { return health.Status{}, nil }
		cfg.Whose = func(context.Context, topology.Seat, wire.PieceID) (string, bool, error) { return "", false, nil }
		cfg.Missing = func(m stripe.Missed) bool {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.queued = append(o.queued, m)
			return true
		}
		cfg.Orphans = func(_ context.Context, all []rollcall.Held) {
			o.mu.Lock()
			defer o.mu.Unlock()
			for _, h := range all {
				o.orphaned = append(o.orphaned, h.Stripe)
			}
		}
		c := New(cfg)
		o.hosts[id] = member{Census: c, r: o.rig, id: id}
		wg.Go(func() { c.Run(ctx) })
	}
	o.publish()
	synctest.Wait()
	return o
}

func (o *objects) each(_ context.Context, shards []ashlar.ShardID, fn func(ashlar.BucketID, string, []ashlar.Extent) error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.down && slices.Contains(shards, 1) {
		return errors.New("shard 1 is down")
	}
	for key, x := range o.rows {
		if slices.Contains(shards, ashlar.ShardID(x.Write%3)) {
			if err := fn(ashlar.BucketID{}, key, []ashlar.Extent{x}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (o *objects) refers(_ context.Context, id ashlar.StripeID, owner ashlar.Owner) (string, bool, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lookups++
	return "b/" + owner.Key, o.rows[owner.Key].Write == id.Write() && !o.deleted[owner.Key], nil
}

// locked lets a test use the fields under rig.mu while a check may be running.
func (o *objects) locked(fn func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	fn()
}

// repairs returns the pieces that have been queued for repair.
func (o *objects) repairs() (all []stripe.Missed) {
	o.locked(func() { all = slices.Clone(o.queued) })
	return all
}

// orphans returns the stripes that have been reported as orphans.
func (o *objects) orphans() (all []ashlar.StripeID) {
	o.locked(func() { all = slices.Clone(o.orphaned) })
	return all
}

// add stores an object of one 4+2 stripe without some of its pieces.
func (o *objects) add(key string, without ...int) ashlar.StripeID {
	x := ashlar.Extent{Write: ashlar.WriteID(len(o.rows) + 1), Bytes: 100, StripeBytes: 100, Large: ashlar.Code{K: 4, M: 2}}
	o.rows[key] = x
	id := x.Stripe(ashlar.BucketID{}, key, 0).ID
	_, g := o.m.Group(id)
	for i := range x.Large.Pieces() {
		if !slices.Contains(without, i) {
			o.put(id, x.Large, i, g.Disks[i], time.Time{})
		}
	}
	return id
}

var everyPiece = []int{0, 1, 2, 3, 4, 5}

// heartbeats publishes the layout, lets the leader of shard 0 send some, and returns its last report.
func (o *objects) heartbeats(n int, wanted *health.CheckRequest) (r *health.Check) {
	o.sort()
	o.publish()
	for range n {
		r = o.hosts[1].(member).Report(wanted)
		time.Sleep(time.Second)
	}
	return r
}

func TestRowsAreMergedWithTheDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		o.m.Settings.GroupBits, o.m.Groups = 0, o.m.Groups[:1] // many pages in one range
		const intact = 5 * listMax
		for n := range intact {
			o.add(fmt.Sprint("intact", n))
		}
		o.add("lost", everyPiece...)
		o.add("deleted", everyPiece...)
		o.deleted["deleted"] = true
		short, handedOff, orphan := o.add("short", 2), o.add("handed off", 4), o.add("orphan", 1)
		o.put(handedOff, ashlar.Code{K: 4, M: 2}, 4, 1, time.Time{})
		o.add("in the trash", 0)
		put, err := trash.Row(trash.Entry{Key: "in the trash", Extents: []ashlar.Extent{o.rows["in the trash"]}})
		if err == nil {
			err = o.store.Commit(t.Context(), 2, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{put}})
		}
		if err != nil {
			t.Fatal(err)
		}
		delete(o.rows, "orphan")
		delete(o.rows, "in the trash")
		o.sort()

		c := o.count(t, 3)
		if !c.RowsChecked || c.Stripes != intact+3 || c.Lost != 1 || c.Lacking != 2 || c.Leftover != 2 || c.Codes[0].Have[0] != 1 ||
			len(c.Objects) != 1 || c.Objects[0].Object != "b/lost" {
			t.Errorf("%+v", c)
		}
		if o.lookups != 2 || !slices.Equal(o.orphaned, []ashlar.StripeID{orphan}) {
			t.Errorf("%d lookups for 2 stripes without pieces; orphans %v", o.lookups, o.orphaned)
		}
		slices.SortFunc(o.queued, func(a, b stripe.Missed) int { return int(a.Index) - int(b.Index) })
		if q := o.queued; len(q) != 3 || q[0].Stripe != orphan || q[1].PieceID != (wire.PieceID{Stripe: short, Index: 2}) ||
			q[1].Owner.Key != "short" || q[2].PieceID != (wire.PieceID{Stripe: handedOff, Index: 4}) {
			t.Fatalf("queued for repair: %+v", q)
		}
		if disk, _ := o.queued[2].HandedOff.Disk(4); disk == (ashlar.DiskID{}) || disk == o.m.Seat(handedOff, 4).Disk || o.queued[1].HandedOff != "" {
			t.Errorf("repair is not told where the pieces are: %+v", o.queued)
		}
		if r := o.heartbeats(2, nil); !r.Leads || r.Epoch != 1 || r.Unreadable != 1 || !slices.Equal(r.Objects, []string{"b/lost"}) {
			t.Errorf("the heartbeat has %+v", r)
		}
		for id, h := range o.hosts {
			c := h.(member)
			c.mu.Lock()
			lists := len(c.mu.tables)
			c.mu.Unlock()
			if lists > 0 || !c.Swept() {
				t.Errorf("host %v keeps %d lists; it looked for orphans: %v", id, lists, c.Swept())
			}
		}
	})
}

func TestOnlyPositionsWithEveryPieceAreConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		o.add("intact")
		id := o.add("short", 2)
		group, g := o.m.Group(id)
		g.Fills = []topology.Fill{{Position: 1, From: g.Disks[1] ^ 1, Since: 1}, {Position: 2, From: g.Disks[2] ^ 1, Since: 1}}
		o.m.Disks[g.Fills[1].From].State = topology.DiskOut
		fills := []health.Filled{{Group: group, Position: 1, Since: 1}, {Group: group, Position: 2, Since: 1}}

		if r := o.heartbeats(3, &health.CheckRequest{Epoch: 2}); r.Epoch != 0 {
			t.Fatalf("a check began with a map that is too old: %+v", r)
		}
		if r := o.heartbeats(3, &health.CheckRequest{Epoch: 1}); !slices.Equal(r.Filled, fills[:1]) || len(o.repairs()) > 0 {
			t.Fatalf("during the rebuild: %+v, queued %v", r, o.repairs())
		}
		o.heartbeats(3, &health.CheckRequest{Epoch: 1, Filled: fills[1:]})
		if q := o.repairs(); len(q) == 0 || q[0].PieceID != (wire.PieceID{Stripe: id, Index: 2}) {
			t.Fatalf("the rebuild has missed a piece: queued %v", q)
		}
		o.put(id, ashlar.Code{K: 4, M: 2}, 2, g.Disks[2], time.Time{})
		if r := o.heartbeats(10, &health.CheckRequest{Epoch: 1, Filled: fills[1:]}); !slices.Equal(r.Filled, fills) {
			t.Fatalf("after its repair: %+v", r)
		}
	})
}

func TestAPieceThatAMoveCannotBringIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		id := o.add("moving", 1, 2)
		_, g := o.m.Group(id)
		g.Fills = []topology.Fill{{Position: 1, From: g.Disks[1] ^ 1, Since: 1}, {Position: 2, From: g.Disks[2] ^ 1, Since: 1}}
		o.put(id, ashlar.Code{K: 4, M: 2}, 1, g.Fills[0].From, time.Time{})
		o.sort()
		o.count(t, 1)
		if len(o.queued) != 1 || o.queued[0].PieceID != (wire.PieceID{Stripe: id, Index: 2}) {
			t.Errorf("queued %v, want the piece that neither disk has", o.queued)
		}
	})
}

func TestOnlyACheckThatSawEverythingIsComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		o.add("intact")
		third := o.hosts[3]
		for _, c := range []struct {
			name      string
			third     wire.Pieces
			shardDown bool
			want      bool
		}{
			{"all respond", third, false, true},
			{"a shard is down", third, true, false},
			{"a host is silent", gone{err: ashlar.E("test", "", ashlar.Unavailable, nil)}, false, false},
		} {
			o.hosts[3] = c.third
			o.locked(func() { o.down = c.shardDown })
			count := o.count(t, 1)
			if got := o.hosts[2].(member).LastComplete(t.Context()); got.Equal(count.Ended) != c.want || !c.want && !got.IsZero() {
				t.Errorf("%s: the last complete check ended at %v", c.name, got)
			}
		}
	})
}

func TestAnIncompleteCheckProvesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		o.add("lost", everyPiece...) // on shard 1
		for n := range 30 {
			o.add(fmt.Sprint("intact", n))
		}
		o.heartbeats(3, &health.CheckRequest{Epoch: 1})

		o.locked(func() { o.down = true })
		o.m.Epoch = 2
		o.m.Groups[0].Fills = []topology.Fill{{From: 1, Since: 2}}
		r := o.heartbeats(3, &health.CheckRequest{Epoch: 2})
		if r.Error == "" || r.Epoch != 1 || r.Unreadable != 1 || len(r.Filled) > 0 || len(o.orphans()) > 0 {
			t.Fatalf("without shard 1: %+v, orphans %v", r, o.orphans())
		}

		o.locked(func() { o.down, o.deleted["lost"] = false, true })
		third := o.hosts[3]
		o.hosts[3] = gone{err: ashlar.E("test", "", ashlar.Unavailable, nil)}
		if r := o.heartbeats(10, &health.CheckRequest{Epoch: 2}); r.Error != "no response from h3" || r.Epoch != 1 {
			t.Fatalf("with a silent host: %+v", r)
		}

		o.hosts[3] = third
		if r := o.heartbeats(40, &health.CheckRequest{Epoch: 2}); r.Error != "" || r.Epoch != 2 || r.Unreadable != 0 || len(r.Filled) != 1 {
			t.Fatalf("with all hosts: %+v", r)
		}
	})
}

func TestADiskThatListsOutOfOrderMakesTheCheckIncomplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		o.m.Settings.GroupBits, o.m.Groups = 0, o.m.Groups[:1]
		o.add("orphan")
		o.add("short", 2)
		delete(o.rows, "orphan")
		o.sort()
		slices.Reverse(o.disks[o.m.Disks[0].ID])
		c := o.count(t, 1)
		if c.RowsChecked || !strings.Contains(c.RowsError, "invariant violated") || len(o.orphaned)+len(o.queued) > 0 {
			t.Errorf("%+v; orphans %v, queued %v", c, o.orphaned, o.queued)
		}
	})
}

func TestACheckMustCoverEveryRange(t *testing.T) {
	for _, c := range []struct {
		count wire.Count
		valid bool
	}{
		{wire.Count{Done: 4, Ranges: 4, Stripes: 2, Lacking: 1, Lost: 1}, true},
		{wire.Count{Done: 3, Ranges: 4}, false},
		{wire.Count{Done: 3, Ranges: 3}, false},
		{wire.Count{Done: 4, Ranges: 4, Stripes: 2, Lost: 1}, false},
	} {
		if err := (&tally{own: c.count}).check(); (err == nil) != c.valid {
			t.Errorf("%+v: %v", c.count, err)
		}
	}
}

func TestAHostWithoutSpaceToSortIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		o.add("key")
		c := o.hosts[2].(member).Census
		c.cfg.TempDir, c.cfg.TempSpace = t.TempDir(), func() error { return errors.New("full") }
		c.cfg.Rows = func(_ context.Context, _ []ashlar.ShardID, fn func(ashlar.BucketID, string, []ashlar.Extent) error) error {
			return fn(ashlar.BucketID{}, "key", slices.Repeat([]ashlar.Extent{o.rows["key"]}, 300_000))
		}
		r, err := c.await(t.Context(), 2, request{Sort: []ashlar.ShardID{0}}, func(r reply) bool { return r.Sorted.Done })
		if err != nil || !strings.HasPrefix(r.Sorted.Error, "the stripes cannot be sorted on h2: ") {
			t.Errorf("%+v, %v", r.Sorted, err)
		}
	})
}
