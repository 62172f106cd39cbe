package state

import (
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
)

// crowdOfHosts is a cluster of many hosts, seen from the machine.
type crowdOfHosts struct {
	t     *testing.T
	m     *Machine
	now   time.Time
	beats []Heartbeat
	wrote int
}

func newCrowd(t *testing.T, hosts, disks int) *crowdOfHosts {
	c := &crowdOfHosts{t: t, now: time.Now()}
	c.m = New(Config{
		Cluster: ashlar.ClusterID{1}, Name: "crowd", Shards: 64, ExpectHosts: hosts, ExpectDisks: hosts * disks,
		Settings: topology.Settings{
			Large: ashlar.Code{K: 8, M: 4}, Small: ashlar.Code{K: 1, M: 2}, GroupBits: 10,
			DownAfter: 3 * time.Second, OutAfter: 10 * time.Minute,
		},
	}, nil, c.now)
	c.write()
	for n := range hosts {
		hb := Heartbeat{Name: fmt.Sprint("b", n), Zone: fmt.Sprint("z", n%3), Boot: ashlar.BootID{1}, Full: true}
		for d := range disks {
			hb.Disks = append(hb.Disks, Disk{ID: ashlar.DiskID{1, byte(n), byte(n >> 8), byte(d)}, Name: fmt.Sprint(hb.Name, "/d", d), Bytes: 20e12})
		}
		hb.Host = c.beat(hb).Host
		hb.Full, hb.Disks = false, nil
		c.beats = append(c.beats, hb)
	}
	if !c.m.Current().Formed() {
		t.Fatal("not formed")
	}
	return c
}

func (c *crowdOfHosts) beat(hb Heartbeat) Answer {
	a, err := c.m.Heartbeat(c.now, hb)
	if err != nil {
		c.t.Fatal(err)
	}
	c.write()
	return a
}

func (c *crowdOfHosts) write() {
	if c.m.Pending() != nil {
		c.wrote++
		c.m.Written()
	}
}

// flap lets every host be silent for 4 s twice a minute.
func (c *crowdOfHosts) flap(length time.Duration) {
	for step := range int(length / (250 * time.Millisecond)) {
		c.now = c.now.Add(250 * time.Millisecond)
		for h := step % 4; h < len(c.beats); h += 4 {
			if (step+h*37)%120 > 16 {
				c.beat(c.beats[h])
			}
		}
		c.m.Tick(c.now)
		c.write()
	}
}

// TestFlappingHostsShareMaps: at the planned size, hosts that come and go all the time cost a bounded
// number of maps; a new host still gets its id at once, and when the network is healthy again the map
// says so.
func TestFlappingHostsShareMaps(t *testing.T) {
	integrationtest.Slow(t, "computes for seconds")
	t.Parallel()
	c := newCrowd(t, 400, 19)
	for i := range c.beats {
		c.beats[i].Service.Level = topology.CurrentLevel() // an older host's heartbeat costs a look at every disk
	}
	c.wrote = 0
	c.flap(2 * time.Minute)
	if c.wrote < 10 || c.wrote > 60 {
		t.Errorf("%d maps in 2 minutes", c.wrote)
	}
	before := c.m.Current().Epoch
	a := c.beat(Heartbeat{Name: "new", Zone: "z1", Boot: ashlar.BootID{1}, Full: true})
	if m := c.m.Current(); m.Epoch != before+1 || m.Host(a.Host) == nil || m.NextHost != a.Host+1 {
		t.Errorf("the id %v was given out before the map knew it", a.Host)
	}
	for range 4 * 15 {
		c.now = c.now.Add(250 * time.Millisecond)
		for _, hb := range c.beats {
			c.beat(hb)
		}
		c.m.Tick(c.now)
		c.write()
	}
	for _, h := range c.m.Current().Hosts {
		if h.Name != "new" && h.State != topology.HostUp {
			t.Fatalf("%s is %v, 15 s after all came back", h.Name, h.State)
		}
	}
}
