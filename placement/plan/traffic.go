package plan

import (
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// Traffic adds up what moves and rebuilds cost each disk and host, as the daemons carry them out.
//
// A position whose disk is up is copied by that disk's host. Any other is rebuilt: the hosts of
// the surviving positions each take an equal share of its stripes, and read k pieces for each,
// evenly from the survivors. In both cases the new disk writes every piece and reads it back.
type Traffic struct {
	m     *topology.Map
	disks map[topology.DiskNum]float64 // bytes read and written
	hosts map[ashlar.HostID]*hostTraffic
}

type hostTraffic struct {
	in, out         float64 // over the network
	spent           float64 // of its budget
	rebuilt, copied float64
}

// Rates bound a Traffic, in bytes per second. Zero is no bound.
type Rates struct {
	// Disk is what one disk reads and writes, seeks included, Network what a host sends or receives.
	Disk, Network float64
	// Budget returns that of a host for moves and rebuilds.
	Budget func(ashlar.HostID) uint64
}

// Limit names the bottleneck.
type Limit struct {
	What string
	Host ashlar.HostID
	Took time.Duration
}

// NewTraffic returns no traffic under a map, whose groups are as they were before the changes.
func NewTraffic(m *topology.Map) *Traffic {
	return &Traffic{m: m, disks: map[topology.DiskNum]float64{}, hosts: map[ashlar.HostID]*hostTraffic{}}
}

func (t *Traffic) host(n topology.DiskNum) *hostTraffic {
	id := t.m.Disks[n].Host
	if t.hosts[id] == nil {
		t.hosts[id] = &hostTraffic{}
	}
	return t.hosts[id]
}

// send counts bytes that go from the host of one disk to that of another.
func (t *Traffic) send(from, to topology.DiskNum, bytes float64) {
	if a, b := t.host(from), t.host(to); a != b {
		a.out += bytes
		b.in += bytes
	}
}

// Add counts a position of so many bytes that gets another disk.
func (t *Traffic) Add(c layout.Change, bytes uint64) {
	b := float64(bytes)
	t.disks[c.To] += 2 * b
	if t.m.Live(c.From) {
		t.disks[c.From] += b
		t.send(c.From, c.To, b)
		t.send(c.To, c.From, b)
		t.host(c.From).spent += 2 * b
		t.host(c.From).copied += b
		return
	}
	survivors := slices.DeleteFunc(slices.Clone(t.m.Groups[c.Group].Disks), func(n topology.DiskNum) bool { return !t.m.Live(n) })
	k := int(t.m.Table(t.m.TableOf(c.Group)).Large.K)
	for i, n := range survivors {
		share := b / float64(len(survivors))
		t.host(n).spent += float64(k+2) * share
		t.host(n).rebuilt += share
		t.send(n, c.To, share)
		t.send(c.To, n, share)
		for j := range k {
			source := survivors[(i+j)%len(survivors)]
			t.disks[source] += share
			t.send(source, n, share)
		}
	}
}

// Time returns the busiest disk, network, budget or set of workers, and how long it needs.
func (t *Traffic) Time(r Rates) (longest Limit) {
	bound := func(what string, host ashlar.HostID, bytes, rate float64) {
		if rate <= 0 {
			return
		}
		took := time.Duration(min(bytes/rate*float64(time.Second), 1<<62))
		if took > longest.Took || took == longest.Took && host < longest.Host {
			longest = Limit{what, host, took}
		}
	}
	for n, bytes := range t.disks {
		bound("disk", t.m.Disks[n].Host, bytes, r.Disk)
	}
	// A worker waits for one read, one write and the read back of each piece.
	worker := r.Disk / 3
	for id, h := range t.hosts {
		bound("network", id, max(h.in, h.out), r.Network)
		bound("workers", id, h.copied, topology.MoveWorkers*worker)
		if r.Budget != nil {
			budget := r.Budget(id)
			bound("budget", id, h.spent, float64(budget))
			bound("workers", id, h.rebuilt, float64(topology.RebuildWorkers(budget))*worker)
		}
	}
	return longest
}
