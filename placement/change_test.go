package placement

import (
	"context"
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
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
// bytes that the store is given, and reads them back as a follower and as the next leader.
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

	if _, have := claimOf(t, m, term+2); have.Epoch != next.Epoch || len(have.Groups[1600].Fills) != 1 {
		t.Fatalf("the next scheduler begins at epoch %d, not %d", have.Epoch, next.Epoch)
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
