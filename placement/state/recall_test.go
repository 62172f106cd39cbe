package state

import (
	"slices"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

// TestForgetfulQuorum: the quorum continues from yesterday's map. What it gave out since is not given
// out again: epochs, the id of a host, those of replicas.
func TestForgetfulQuorum(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 4, 3)
	old := c.m.Current()
	newer := Heartbeat{Name: "newer", Zone: "z1", Boot: ashlar.BootID{1}, Full: true}
	newer.Host = c.beat(newer).Host
	for boot := range 5 {
		c.beats[0].Boot = ashlar.BootID{9, byte(boot)}
		c.beat(c.beats[0])
	}
	seen := c.m.Current().Epoch

	c.m = New(c.m.cfg, old, c.now)
	stranger := Heartbeat{Name: "stranger", Zone: "z1", Boot: ashlar.BootID{1}, Full: true, Host: 1 << 30, Cluster: old.Cluster}
	if _, err := c.m.Heartbeat(c.now, stranger); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("an id that nobody gave: %v", err)
	}
	newer.Cluster, newer.Seen, newer.Generation = old.Cluster, seen, 7
	if a := c.beat(newer); a.Host != newer.Host {
		t.Errorf("the forgotten host %v has become %v", newer.Host, a.Host)
	}
	if got := c.m.Current().Generation; got != 7 {
		t.Errorf("generation %d, a host has seen 7", got)
	}
	if got := c.m.Current().Epoch; got <= seen {
		t.Errorf("epoch %d again, a host has seen %d", got, seen)
	}
	if a := c.beat(Heartbeat{Name: "newest", Zone: "z1", Boot: ashlar.BootID{1}, Full: true}); a.Host <= newer.Host {
		t.Errorf("id %v was given out again", a.Host)
	}
	if !slices.IsSortedFunc(c.m.Current().Hosts, func(a, b topology.Host) int { return int(a.ID) - int(b.ID) }) {
		t.Errorf("hosts out of order: %+v", c.m.Current().Hosts)
	}

	// A replica of shard 1 is lost. Its successor must not get the id of one that the
	// leader of shard 0 names, and that this map never gave out.
	of := func(r topology.Replica) *Heartbeat { return &c.beats[r.Host-1] }
	for i := range 2 {
		r := old.Shards[i].Replicas
		report := ShardReport{Shard: ashlar.ShardID(i), Index: 7, Leader: r[0].ID, Voters: []ashlar.ReplicaID{r[0].ID, r[1].ID, r[2].ID}}
		if i == 0 {
			report.Voters[2] = old.NextReplica
		}
		of(r[0]).Shards = append(of(r[0]).Shards, report)
	}
	lost := old.Shards[1].Replicas[1]
	of(lost).Lost = []ashlar.ReplicaID{lost.ID}
	for _, hb := range c.beats {
		c.beat(hb)
	}
	c.m.Tick(c.now)
	c.write()
	if got := c.m.Current().NextReplica; got != old.NextReplica || !c.m.Facts().Outdated {
		t.Errorf("replica %d was given out again, outdated %v", old.NextReplica, c.m.Facts().Outdated)
	}
}
