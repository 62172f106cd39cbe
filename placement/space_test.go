package placement

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/internal/memorytest"
	"ashlar/internal/race/racetest"
	"ashlar/placement/client"
	"ashlar/placement/state"
	"ashlar/placement/topology"
)

// alone is the configuration of a quorum of one on loopback.
func alone(t *testing.T) Config {
	t.Helper()
	addrs := make([]string, 2)
	for i := range addrs {
		addr, release, err := HoldPort()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(release)
		addrs[i] = addr
	}
	return Config{
		Name: "p1", Dir: memorytest.Dir(t), Cluster: "test", SharePorts: true,
		Peers: map[string]string{"p1": "http://" + addrs[0]}, RPC: map[string]string{"p1": addrs[1]},
	}
}

// lead starts the member and waits until it schedules.
func lead(t *testing.T, cfg Config) *Member {
	t.Helper()
	m, err := Start(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Stop)
	for deadline := time.Now().Add(20 * time.Second); !m.Leads(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("nobody schedules")
		}
	}
	return m
}

// label makes the map larger by so many bytes, other ones each time.
func label(t *testing.T, m *Member, bytes, n int) {
	t.Helper()
	hb := state.Heartbeat{Name: "b1", Zone: "z", Rack: strings.Repeat("r", bytes) + fmt.Sprint(n), Boot: ashlar.BootID{1}}
	if _, err := m.sched.Load().obey(t.Context(), func(s *state.Machine) error {
		_, err := s.Heartbeat(time.Now(), hb)
		return err
	}); err != nil {
		t.Fatalf("map %d: %v", n, err)
	}
}

// TestStoreDoesNotFill writes many times its quota in maps.
func TestStoreDoesNotFill(t *testing.T) {
	t.Parallel()
	cfg := alone(t)
	cfg.quota = 8 << 20
	m := lead(t, cfg)
	for n := range 100 {
		label(t, m, 256<<10, n)
	}
	if file, _ := m.store(); file > cfg.quota/2 {
		t.Errorf("100 maps of 256 KiB left a file of %d bytes", file)
	}
}

// TestLargeBackupComesBack restores a map as large as the configuration allows.
func TestLargeBackupComesBack(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	m := lead(t, alone(t))
	c, err := client.New(client.Config{Members: []string{m.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	bits := racetest.Scaled[uint8](18, 13) // under the detector the largest map misses the deadline of a write
	groups := 1 << bits
	large := &topology.Map{
		Cluster: ashlar.ClusterID{1}, Name: "large", Epoch: 1000, NextHost: 401, NextReplica: 10,
		Settings: NewCluster{}.withDefaults().settings(),
		Groups:   make([]topology.Group, groups), Shards: make([]topology.Shard, 1),
	}
	large.Settings.GroupBits = bits
	for h := range 400 {
		large.Hosts = append(large.Hosts, topology.Host{ID: ashlar.HostID(h + 1), Name: fmt.Sprint("host", h), Zone: "z"})
	}
	for d := range 7600 {
		large.Disks = append(large.Disks, topology.Disk{ID: ashlar.DiskID{1, byte(d), byte(d >> 8)}, Host: ashlar.HostID(d/19 + 1), Name: "host/d01"})
	}
	for g := range large.Groups {
		for i := range 12 {
			large.Groups[g].Disks = append(large.Groups[g].Disks, topology.DiskNum((g+i*633)%7600))
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := c.Restore(ctx, ashlar.NewID(), ashlar.NewID(), time.Now(), large); err != nil {
		t.Fatal(err)
	}
	if got := m.Map(); len(got.Groups) != groups || !got.Restore.Importing {
		t.Errorf("the quorum has %d groups", len(got.Groups))
	}
}
