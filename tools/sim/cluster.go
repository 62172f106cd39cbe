package sim

import (
	"encoding/binary"
	"fmt"
	"math/bits"

	"ashlar"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// Cluster describes a hypothetical cluster.
type Cluster struct {
	// Zones, Racks in all, Hosts and Disks are spread as evenly as they can be.
	Zones, Racks, Hosts, Disks int
	// Sizes of disks in bytes, taken in turns.
	Sizes  []int64
	Groups int
	Large  ashlar.Code
	// PieceBytes is the mean length of a piece. With 0, only bytes take time.
	PieceBytes int64
}

// check names what cannot be built.
func (c *Cluster) check() error {
	switch {
	case c.Zones < 1 || c.Racks < c.Zones || c.Hosts < c.Racks || c.Disks < c.Hosts:
		return fmt.Errorf("%d zones, %d racks, %d hosts, %d disks: want a rack in each zone, a host in each rack and a disk in each host, at least", c.Zones, c.Racks, c.Hosts, c.Disks)
	case len(c.Sizes) == 0:
		return fmt.Errorf("no size of a disk is given")
	case c.Groups < 1 || c.Groups&(c.Groups-1) != 0 || c.Groups > groupsMax:
		return fmt.Errorf("%d groups: want a power of two up to %d", c.Groups, groupsMax)
	}
	return nil
}

// groupsMax bounds the memory that a simulation takes.
const groupsMax = 1 << 20

// build makes the map as a quorum forms it.
func (c *Cluster) build() (*topology.Map, error) {
	m := &topology.Map{Epoch: 1, Settings: topology.Settings{
		Large: c.Large, Small: ashlar.Code{K: 1, M: 2}, SmallMax: ashlar.MiB, GroupBits: uint8(bits.Len(uint(c.Groups)) - 1),
	}}
	for i := range c.Hosts {
		// Host i is in rack i of all, rack r in zone r of all, counted round.
		rack := i % c.Racks
		addHost(m, fmt.Sprintf("z%d", rack%c.Zones), fmt.Sprintf("r%d", rack), share(c.Disks, c.Hosts, i), c.Sizes)
	}
	width := max(m.Settings.Large.Pieces(), m.Settings.Small.Pieces())
	table, err := layout.Build(layout.Disks(m), c.Groups, width, m.Settings.Small.Pieces())
	if err != nil {
		return nil, err
	}
	for _, row := range table {
		m.Groups = append(m.Groups, topology.Group{Disks: row, Moved: m.Epoch})
	}
	return m, nil
}

// share is part i of n things that are divided among so many.
func share(n, among, i int) int { return n*(i+1)/among - n*i/among }

func addHost(m *topology.Map, zone, rack string, disks int, sizes []int64) {
	h := topology.Host{ID: ashlar.HostID(len(m.Hosts) + 1), Zone: zone, Rack: rack}
	h.Name = fmt.Sprintf("%s-%s-h%d", zone, rack, h.ID)
	h.Addr, h.RPC = fmt.Sprintf("10.0.%d.%d:7480", h.ID/250, h.ID%250), fmt.Sprintf("10.0.%d.%d:7481", h.ID/250, h.ID%250)
	m.Hosts = append(m.Hosts, h)
	for range disks {
		addDisk(m, h.ID, sizes[len(m.Disks)%len(sizes)])
	}
}

func addDisk(m *topology.Map, host ashlar.HostID, bytes int64) {
	n := uint64(len(m.Disks) + 1)
	d := topology.Disk{Host: host, Name: fmt.Sprintf("%s/d%02d", m.Host(host).Name, n), Bytes: uint64(bytes)}
	// Ids are random on real disks, and decide the draw.
	binary.BigEndian.PutUint64(d.ID[:8], n*0x9e3779b97f4a7c15)
	binary.BigEndian.PutUint64(d.ID[8:], n*0xbf58476d1ce4e5b9)
	m.Disks = append(m.Disks, d)
}
