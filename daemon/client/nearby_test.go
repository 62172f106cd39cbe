package client

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// zonedHosts are three hosts in the zones z1 to z3. Host 1 leads, and the others serve reads that allow it.
type zonedHosts struct {
	tm    *topology.Map
	fails map[ashlar.HostID]func(context.Context) error
	asked []ashlar.HostID
}

type zonedHost struct {
	wire.Shards
	c  *zonedHosts
	id ashlar.HostID
}

func (h zonedHost) respond(ctx context.Context, anyReplica bool) error {
	h.c.asked = append(h.c.asked, h.id)
	if fail := h.c.fails[h.id]; fail != nil {
		return fail(ctx)
	}
	if h.id != 1 && !anyReplica {
		return &wire.NotLeader{Hint: 1}
	}
	return nil
}

func (h zonedHost) Get(ctx context.Context, _ ashlar.ShardID, _ []byte) (meta.Row, error) {
	return meta.Row{}, h.respond(ctx, meta.OptionsOf(ctx).AnyReplica)
}

func (h zonedHost) Scan(ctx context.Context, _ ashlar.ShardID, _ meta.ScanRequest) (meta.ScanPage, error) {
	return meta.ScanPage{}, h.respond(ctx, meta.OptionsOf(ctx).AnyReplica)
}

func (h zonedHost) GetAt(ctx context.Context, _ ashlar.ShardID, _ []byte, _ meta.At) (meta.Row, meta.Seen, error) {
	return meta.Row{}, meta.Seen{}, h.respond(ctx, true)
}

func newZonedHosts(zone string) (*zonedHosts, *Meta) {
	c := &zonedHosts{tm: metaMap(), fails: map[ashlar.HostID]func(context.Context) error{}}
	c.tm.Level = topology.Level6
	for i := range c.tm.Hosts {
		c.tm.Hosts[i].Zone = fmt.Sprint("z", i+1)
	}
	maps := func() *topology.Map { return c.tm }
	dial := func(id ashlar.HostID) (wire.Shards, error) { return zonedHost{c: c, id: id}, nil }
	return c, NewMeta(maps, dial).Over(NewHosts(maps).InZone(zone))
}

func (c *zonedHosts) wantAsked(t *testing.T, when string, want ...ashlar.HostID) {
	t.Helper()
	if !slices.Equal(c.asked, want) {
		t.Errorf("%s: asked %v, want %v", when, c.asked, want)
	}
	c.asked = nil
}

func TestWhomALinearizableReadAsks(t *testing.T) {
	for name, test := range map[string]struct {
		zone string
		opts meta.Options
		edit func(*topology.Map)
		want ashlar.HostID
	}{
		"beside a follower":       {zone: "z2", want: 2},
		"beside the leader":       {zone: "z1", want: 1},
		"without a zone":          {want: 1},
		"beside no replica":       {zone: "z4", want: 1},
		"beside both":             {zone: "z2", edit: func(m *topology.Map) { m.Hosts[0].Zone = "z2" }, want: 1},
		"the follower is offline": {zone: "z2", edit: func(m *topology.Map) { m.Hosts[1].State = topology.HostDown }, want: 1},
		"two replicas":            {zone: "z2", edit: func(m *topology.Map) { m.Shards[0].Replicas = m.Shards[0].Replicas[:2] }, want: 1},
		"journaled":               {zone: "z2", opts: meta.Options{Journaled: true}, want: 1},
		"fenced":                  {zone: "z2", opts: meta.Options{Generation: new(uint64)}, want: 1},
		"an import":               {zone: "z2", opts: meta.Options{Import: ashlar.ID{1}}, want: 1},
	} {
		c, m := newZonedHosts(test.zone)
		if test.edit != nil {
			test.edit(c.tm)
		}
		_, _ = meta.Bind(m, test.opts).Get(t.Context(), 0, []byte("k"))
		_, _ = meta.Bind(m, test.opts).Scan(t.Context(), 0, meta.ScanRequest{})
		c.wantAsked(t, name, test.want, test.want)
	}
}

func TestTheLeaderRespondsForAFollowerThatDoesNot(t *testing.T) {
	failWith := func(err error) func(context.Context) error { return func(context.Context) error { return err } }
	for name, test := range map[string]struct {
		fail    func(context.Context) error
		avoided bool
	}{
		"it refers to the leader": {fail: failWith(&wire.NotLeader{Hint: 1})},
		"its store is damaged":    {fail: failWith(ashlar.E("meta", "", ashlar.Corrupt, nil)), avoided: true},
		"it hangs":                {fail: func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }, avoided: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, m := newZonedHosts("z2")
			c.fails[2] = test.fail
			get := func(want ...ashlar.HostID) {
				t.Helper()
				if _, err := m.Get(t.Context(), 0, []byte("k")); err != nil {
					t.Errorf("%s: %v", name, err)
				}
				c.wantAsked(t, name, want...)
			}
			get(2, 1)
			delete(c.fails, 2)
			if test.avoided {
				get(1)
				time.Sleep(avoidFor)
			}
			get(2)
		})
	}
}

func TestARecentReadAsksTheNearestReplicaThatResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, m := newZonedHosts("z3")
		for range 20 {
			_, _, _ = m.GetAt(t.Context(), 0, []byte("k"), meta.At{MaxAge: time.Second})
			c.wantAsked(t, "all respond", 3)
		}
		c.fails[3] = func(context.Context) error { return ashlar.E("meta", "", ashlar.Unavailable, nil) }
		for range 20 {
			if _, _, err := m.GetAt(t.Context(), 0, []byte("k"), meta.At{MaxAge: time.Second}); err != nil {
				t.Error(err)
			}
		}
		if len(c.asked) != 21 || c.asked[0] != 3 {
			t.Errorf("asked %v, want the failing replica only at first", c.asked)
		}
	})
}

// On the minority side of a partition, the nearest replica has no recent state, and the others do not respond.
func TestAReadAtAnyAgeAsksTheNearestReplicaAfterItHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, m := newZonedHosts("z3")
		for id := range ashlar.HostID(3) {
			c.fails[id+1] = func(context.Context) error { return ashlar.E("meta", "", ashlar.Unavailable, nil) }
		}
		if _, _, err := m.GetAt(t.Context(), 0, []byte("k"), meta.At{MaxAge: time.Second}); err == nil {
			t.Fatal("a recent state is shown")
		}
		delete(c.fails, 3)
		c.asked = nil
		for range 20 {
			_, _, _ = m.GetAt(t.Context(), 0, []byte("k"), meta.At{})
			c.wantAsked(t, "at any age", 3)
		}
	})
}

func TestAFencedReadPrefersTheLeaderAtTheSameDistance(t *testing.T) {
	for zone, want := range map[string]ashlar.HostID{"": 1, "z1": 1, "z2": 2, "z4": 1} {
		c, m := newZonedHosts(zone)
		for range 20 {
			_, _, _ = meta.BindFollowers(m, meta.Options{Generation: new(uint64)}).GetAt(t.Context(), 0, []byte("k"), meta.At{})
			c.wantAsked(t, "in the zone "+zone, want)
		}
	}
}

func TestAnyReplicaTravels(t *testing.T) {
	host := &optionHost{arrivals: make(arrivals, 1)}
	if _, err := meta.Bind(overGRPC(t, host), meta.Options{AnyReplica: true}).Get(t.Context(), 0, []byte("k")); err != nil {
		t.Fatal(err)
	}
	if got := <-host.arrivals; !got.argument.AnyReplica {
		t.Errorf("the host has got %+v", got.argument)
	}
}
