package state

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// TestHostIsRemoved loses a host permanently, and takes it out of the map, once nobody needs it.
func TestHostIsRemoved(t *testing.T) {
	c := newCrew(t)
	lost := slices.IndexFunc(c.beats, func(hb Heartbeat) bool {
		return !slices.ContainsFunc(c.m().Shards[0].Replicas, func(r topology.Replica) bool { return c.m().Host(r.Host).Name == hb.Name })
	})
	name, id := c.beats[lost].Name, c.s.hostNamed(c.beats[lost].Name).ID
	wantRejected := func(why string) {
		t.Helper()
		if err := c.s.RemoveHost(name); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), why) {
			t.Fatalf("%v, want %q in it", err, why)
		}
	}
	wantRejected("it is online")
	c.offline[lost] = true
	c.pass(10 * time.Second)
	wantRejected("positions in placement groups")
	c.pass(100 * time.Second)
	wantRejected("lack data")
	c.fill(slices.DeleteFunc([]int{0, 1, 2, 3, 4, 5}, func(h int) bool { return h == lost })...)
	c.pass(time.Second)
	for range 2 { // the second time there is nothing to do
		if err := c.s.RemoveHost(name); err != nil {
			t.Fatal(err)
		}
	}
	c.pass(time.Second)
	if m := c.m(); len(m.Hosts) != 5 || m.Host(id) != nil || len(m.Disks) != 18 {
		t.Fatalf("%d hosts and %d disks are left", len(m.Hosts), len(m.Disks))
	}
}

// TestHostWithMetadataStays: a host that is down may be the one that a shard needs.
func TestHostWithMetadataStays(t *testing.T) {
	m := &topology.Map{Hosts: []topology.Host{{ID: 1, Name: "a", State: topology.HostOut}}, Shards: []topology.Shard{{Leaving: []topology.Replica{{ID: 1, Host: 1}}}}}
	s := New(Config{}, m, time.Unix(2e9, 0))
	if err := s.RemoveHost("a"); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "replica on it (1)") {
		t.Error(err)
	}
}

// TestWhatComesBackAfterRemoval covers a host with the name of one that was removed, a disk of
// that one on another host, and the one itself.
func TestWhatComesBackAfterRemoval(t *testing.T) {
	c := newCrew(t)
	spare := Heartbeat{Name: "g", Zone: "x", Boot: ashlar.BootID{99}, Full: true, Moves: c.beats[0].Moves,
		Disks: []Disk{{ID: ashlar.DiskID{99}, Name: "g0", Bytes: 1 << 40, Sequence: 1}, {ID: ashlar.DiskID{98}, Name: "g1", Bytes: 1 << 40, Sequence: 1}}}
	c.beats = append(c.beats, spare)
	c.pass(time.Second)
	id := c.s.hostNamed("g").ID
	c.offline[6] = true
	c.pass(10 * time.Second)
	if err := c.s.RemoveHost("g"); err != nil {
		t.Fatal(err)
	}
	c.pass(time.Second)

	c.beats[0].Disks = append(c.beats[0].Disks, spare.Disks[0])
	c.pass(time.Second)
	if d, n := c.m().DiskByID(ashlar.DiskID{99}); d.Host != c.s.hostNamed("a").ID || !c.m().Live(n) {
		t.Errorf("its disk is on another host and not taken in: %+v", d)
	}
	itself := spare
	itself.Cluster, itself.Host, itself.Disks = c.m().Cluster, id, spare.Disks[1:]
	if a, err := c.s.Heartbeat(c.now, itself); err != nil || a.Host != id {
		t.Errorf("it is back as host %v, it was %v: %v", a.Host, id, err)
	}
	c.pass(10 * time.Second)
	if err := c.s.RemoveHost("g"); err != nil {
		t.Fatal(err)
	}
	next := Heartbeat{Name: "g", Zone: "y", Boot: ashlar.BootID{97}, Full: true, Moves: spare.Moves}
	if a, err := c.s.Heartbeat(c.now, next); err != nil || a.Host == id {
		t.Errorf("another host of that name is host %v: %v", a.Host, err)
	}
	if _, err := c.s.Heartbeat(c.now, itself); !ashlar.Is(err, ashlar.Exists) {
		t.Errorf("two hosts of one name: %v", err)
	}
}
