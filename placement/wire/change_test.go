package wire

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/placement/topology"
)

// planned is a map of the planned size: 400 hosts, 7,500 disks and 65,536 groups.
func planned() *topology.Map {
	r := rand.New(rand.NewPCG(1, 0))
	m := &topology.Map{Cluster: ashlar.ClusterID{1}, Name: "prod", Epoch: 5000, NextHost: 401, NextReplica: 999, Settings: sample().Settings}
	m.Settings.GroupBits = 16
	for h := range 400 {
		id := ashlar.HostID(h + 1)
		m.Hosts = append(m.Hosts, topology.Host{
			ID: id, Name: fmt.Sprint("b", id), Zone: fmt.Sprint("z", h%3), Rack: fmt.Sprint("r", h%40), Addr: fmt.Sprintf("10.0.%d.%d:7480", h/250, h%250),
			RPC: fmt.Sprintf("10.0.%d.%d:7481", h/250, h%250), Boot: ashlar.BootID{1, byte(h), 2}, Since: sample().Hosts[0].Since,
		})
	}
	for d := range 7500 {
		id := ashlar.DiskID(ashlar.ID{})
		for i := range id {
			id[i] = byte(r.Uint32())
		}
		m.Disks = append(m.Disks, topology.Disk{ID: id, Host: ashlar.HostID(d%400 + 1), Name: fmt.Sprintf("b%d/d%02d", d%400+1, d/400), Bytes: 20e12, Since: sample().Hosts[0].Since})
	}
	for range 1 << m.Settings.GroupBits {
		g := topology.Group{Moved: 900}
		for range 12 {
			g.Disks = append(g.Disks, topology.DiskNum(r.IntN(len(m.Disks))))
		}
		m.Groups = append(m.Groups, g)
	}
	for s := range 64 {
		m.Shards = append(m.Shards, topology.Shard{Replicas: []topology.Replica{{ID: ashlar.ReplicaID(s + 1), Host: 1}}})
	}
	return m
}

func encode(t testing.TB, m *topology.Map) []byte {
	t.Helper()
	b, err := Encode(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestOnePositionIsSmall says what one changed position costs each watcher at the planned size.
func TestOnePositionIsSmall(t *testing.T) {
	m := planned()
	before := encode(t, m)
	m.Epoch++
	g := &m.Groups[40_000]
	g.Fills = []topology.Fill{{Position: 3, From: g.Disks[3], Since: m.Epoch}}
	g.Disks[3], g.Moved = 17, m.Epoch
	after := encode(t, m)
	c := Change(before, after)
	t.Logf("the map has %d bytes, the change of one seat %d", len(after), proto.Size(c))
	if proto.Size(c) > 200 || len(after) < 2_000_000 {
		t.Error("want at most 200 bytes")
	}
	got, err := Apply(c, before)
	if err != nil || !bytes.Equal(got, after) {
		t.Errorf("%d bytes came out, %v", len(got), err)
	}
}

// TestChangesMakeTheMap walks at random through maps that grow, shrink and change: what
// comes out is the new map to the byte, also with fields that nobody here knows.
func TestChangesMakeTheMap(t *testing.T) {
	const seed = 11
	r := rand.New(rand.NewPCG(seed, 0))
	w := FromMap(sample())
	before, err := proto.Marshal(w)
	if err != nil {
		t.Fatal(err)
	}
	for step := range 2000 {
		w.Epoch++
		switch r.IntN(8) {
		case 0:
			w.Hosts = append(w.Hosts, &Host{Id: w.Hosts[len(w.Hosts)-1].Id + 1, Name: fmt.Sprint(step)})
		case 1:
			w.Disks = append(w.Disks, &Disk{Name: fmt.Sprint(step)})
		case 2:
			w.Groups = append(w.Groups, w.Groups[r.IntN(len(w.Groups))])
		case 3:
			w.Groups = w.Groups[:1+r.IntN(len(w.Groups))]
		case 4:
			w.Groups[r.IntN(len(w.Groups))] = &Group{Disks: []uint32{r.Uint32(), 0, 5}}
		case 5:
			w.Restore = nil
		case 6:
			w.Restore = &Restore{Shards: r.Uint32()}
			w.ProtoReflect().SetUnknown([]byte{0xf8, 0x01, byte(r.IntN(128))}) // field 31
		}
		after, err := proto.Marshal(w)
		if err != nil {
			t.Fatal(err)
		}
		got, err := Apply(Change(before, after), before)
		if err != nil || !bytes.Equal(got, after) {
			t.Fatalf("seed %d step %d: %v", seed, step, err)
		}
		before = after
	}
}

func TestChangeOfAnotherMapIsRejected(t *testing.T) {
	m := sample()
	before := encode(t, m)
	m.Epoch++
	c := Change(before, encode(t, m))
	m.Name = "else"
	for name, from := range map[string][]byte{"none": nil, "another": encode(t, m), "half": before[:len(before)/2], "longer": append(before[:len(before):len(before)], 1)} {
		if got, err := Apply(c, from); !ashlar.Is(err, ashlar.Corrupt) {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
	}
	for name, c := range map[string]*MapChange{"nothing": {}, "beyond": {Splices: []*Splice{{Keep: 1 << 63, Drop: 1 << 63}}}} {
		if got, err := Apply(c, before); !ashlar.Is(err, ashlar.Corrupt) {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
	}
	whole := Change(nil, before)
	if got, err := Apply(whole, before[:7]); err != nil || !bytes.Equal(got, before) {
		t.Errorf("a whole map in place of another: %v", err)
	}
}
