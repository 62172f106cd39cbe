package placement

import (
	"context"
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// plannedMap has 400 hosts, 7,500 disks and 65,536 groups.
func plannedMap(epoch ashlar.Epoch) *topology.Map {
	m := &topology.Map{
		Cluster: ashlar.ClusterID{1}, Name: "planned", Epoch: epoch, NextHost: 401, NextReplica: 10,
		Settings: NewCluster{Groups: 1 << 16}.withDefaults().settings(),
		Groups:   make([]topology.Group, 1<<16), Shards: make([]topology.Shard, 1),
	}
	for h := range 400 {
		m.Hosts = append(m.Hosts, topology.Host{ID: ashlar.HostID(h + 1), Name: fmt.Sprint("host", h), Zone: "z", Boot: ashlar.BootID{byte(h)}})
	}
	for d := range 7500 {
		m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{1, byte(d), byte(d >> 8)}, Host: ashlar.HostID(d%400 + 1), Name: "host/d01", Bytes: 20e12})
	}
	for g := range m.Groups {
		for i := range 12 {
			m.Groups[g].Disks = append(m.Groups[g].Disks, topology.DiskNum((g+i*625)%7500))
		}
	}
	return m
}

// claimOf takes the claim from the member's scheduler in a later term.
func claimOf(t *testing.T, m *Member, term uint64) (*claim, *topology.Map) {
	t.Helper()
	c, have, err := takeClaim(t.Context(), m.cli, "p1", term)
	if err != nil {
		t.Fatal(err)
	}
	return c, have
}

// TestOnePositionWritesLittle changes one position after the other at the planned size, counts the
// bytes that the store is given, and reads them back as every kind of member would.
func TestOnePositionWritesLittle(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	m := lead(t, alone(t))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	term := m.etcd.Server.Term()
	c, _ := claimOf(t, m, term+1)
	next := plannedMap(1000)
	if err := c.write(ctx, next, nil); err != nil {
		t.Fatal(err)
	}
	c.wholeMax = wholeBytesMax
	positions := racetest.Scaled(40, 3)
	for n := range positions {
		next.Epoch++
		g := &next.Groups[n*1600]
		g.Fills = []topology.Fill{{Position: 3, From: g.Disks[3], Since: next.Epoch}}
		g.Disks[3], g.Moved = 17, next.Epoch
		if err := c.write(ctx, next, nil); err != nil {
			t.Fatal(err)
		}
	}
	each := c.changed / positions
	t.Logf("the map has %d bytes; %d changes of one seat wrote %d bytes each", len(c.encoded), positions, each)
	if each == 0 || each > 5000 || c.changeRev == 0 {
		t.Error("want at most 5000 bytes")
	}
	eventually := time.Now().Add(20 * time.Second)
	for m.Map().Epoch != next.Epoch {
		if time.Now().After(eventually) {
			t.Fatalf("the member follows to epoch %d, not to %d", m.Map().Epoch, next.Epoch)
		}
		time.Sleep(10 * time.Millisecond)
	}

	// A member of the first release cannot claim it: it would lead on the previous map.
	text, err := m.cli.Get(ctx, keyScheduler)
	if err != nil {
		t.Fatal(err)
	}
	var other uint64
	if _, err := fmt.Sscanf(string(text.Kvs[0].Value), "%d", &other); err == nil {
		t.Errorf("the first release reads the claim %q as term %d", text.Kvs[0].Value, other)
	}

	// The next scheduler has everything, and writes the full map for older members.
	c, have := claimOf(t, m, term+2)
	if have.Epoch != next.Epoch || len(have.Groups[1600].Fills) != 1 {
		t.Fatalf("the next scheduler begins at epoch %d, not %d", have.Epoch, next.Epoch)
	}
	if err := c.put(ctx, c.encoded, nil); err != nil {
		t.Fatal(err)
	}
	all, err := m.cli.Get(ctx, "ashlar/", clientv3.WithPrefix())
	if err != nil || len(all.Kvs) != 2 || string(all.Kvs[0].Key) != keyMap {
		t.Fatalf("%d keys, %v", len(all.Kvs), err)
	}
	if got, err := wire.Decode(all.Kvs[0].Value); err != nil || got.Epoch != next.Epoch {
		t.Errorf("the whole map is %v", err)
	}
	if _, err := fmt.Sscanf(string(all.Kvs[1].Value), "%d", &other); err != nil || other != term+2 {
		t.Errorf("the first release cannot read the claim %q", all.Kvs[1].Value)
	}
}

// TestChangesAddUp: the map is written in full again when its changes amount to one.
func TestChangesAddUp(t *testing.T) {
	t.Parallel()
	cfg := alone(t)
	cfg.wholeMax = 1
	m := lead(t, cfg)
	wholes, last := 0, int64(0)
	for n := range 60 {
		label(t, m, 300, n)
		got, err := m.cli.Get(t.Context(), keyMap)
		if err != nil {
			t.Fatal(err)
		}
		if rev := got.Kvs[0].ModRevision; rev != last {
			wholes, last = wholes+1, rev
		}
	}
	if wholes < 5 || wholes > 55 {
		t.Errorf("60 maps were written whole %d times", wholes)
	}
}
