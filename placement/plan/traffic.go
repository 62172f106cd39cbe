package plan

import (
	"cmp"
	"math"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// Traffic adds up what moves and rebuilds cost each disk and host, as the daemons carry them out.
//
// A position whose disk is up is copied by that disk's host, and read back. Any other is rebuilt: the hosts of
// the surviving positions each take an equal share of its stripes, and read k pieces for each,
// evenly from the survivors.
type Traffic struct {
	// Stored, if set, is the result of a data check. It tells how many bytes have each erasure code.
	Stored []health.Stored

	m         *topology.Map
	positions []int // of each disk
	disks     map[topology.DiskNum]diskTraffic
	hosts     map[ashlar.HostID]*hostTraffic
}

type diskTraffic struct {
	received float64 // in the unit of health.Work.Effort
	// As a source, it reads these bytes, which are so many pieces and positions.
	read, pieces, positions float64
}

// seekBytes take a hard disk as long as a seek.
const seekBytes = health.HardDiskRate * 0.008

// Assumed rates, in bytes per second: a SATA SSD, and 10 Gbit/s.
const ssdRate, networkRate = 400e6, 1e9

type hostTraffic struct {
	in, out float64 // over the network
	spent   float64 // of its budget
}

// Rates bound a Traffic, in bytes per second. Zero is no bound.
type Rates struct {
	// Disk is what one disk reads and writes in long runs, Network what a host sends or receives.
	Disk, Network float64
	// SSD, if set, replaces Disk for SSDs.
	SSD float64
	// Budget returns that of a host for moves and rebuilds.
	Budget func(ashlar.HostID) uint64
}

// IdleRates returns the assumed rates of a cluster without clients.
func IdleRates(m *topology.Map) Rates {
	return Rates{Disk: health.HardDiskRate, SSD: ssdRate, Network: networkRate, Budget: func(ashlar.HostID) uint64 { return m.Settings.MoveBytes }}
}

// Limit names the bottleneck.
type Limit struct {
	What string
	Host ashlar.HostID
	Took time.Duration
}

// NewTraffic returns no traffic under a map, whose groups are as they were before the changes.
func NewTraffic(m *topology.Map) *Traffic {
	return &Traffic{m: m, positions: Positions(m), disks: map[topology.DiskNum]diskTraffic{}, hosts: map[ashlar.HostID]*hostTraffic{}}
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

// read counts that a disk reads a fraction of a position.
func (t *Traffic) read(n topology.DiskNum, position health.Work, fraction float64) {
	d := t.disks[n]
	d.read += fraction * float64(position.Bytes)
	d.pieces += fraction * float64(position.Pieces)
	d.positions += fraction
	t.disks[n] = d
}

func (t *Traffic) receive(n topology.DiskNum, effort uint64) {
	d := t.disks[n]
	d.received += float64(effort)
	t.disks[n] = d
}

// Add is AddWork for a position whose pieces are so long that only its bytes count.
func (t *Traffic) Add(c layout.Change, bytes uint64) { t.AddWork(c, health.Work{Bytes: bytes}) }

// AddWork counts a position that gets another disk.
func (t *Traffic) AddWork(c layout.Change, w health.Work) {
	b := float64(w.Bytes)
	t.receive(c.To, w.Effort())
	if t.m.Live(c.From) {
		t.read(c.From, w, 1)
		t.send(c.From, c.To, b)
		t.receive(c.To, w.Bytes) // the read back
		t.send(c.To, c.From, b)
		t.host(c.From).spent += 2 * b
		return
	}
	survivors := slices.DeleteFunc(slices.Clone(t.m.Groups[c.Group].Disks), func(n topology.DiskNum) bool { return !t.m.Live(n) })
	k := t.sourcesOf(t.m.TableOf(c.Group), w)
	for i, n := range survivors {
		share := 1 / float64(len(survivors))
		t.host(n).spent += float64(k+1) * share * b
		t.read(n, w, float64(k)*share)
		t.send(n, c.To, share*b)
		for j := range k {
			t.send(survivors[(i+j)%len(survivors)], n, share*b)
		}
	}
}

// sourcesOf returns how many bytes are read for each rebuilt one. Until a data check has counted the codes,
// pieces that are too short for the large code, on average, count as those of small objects.
func (t *Traffic) sourcesOf(tableNumber int, w health.Work) int {
	var rebuilt, read float64
	for _, s := range t.Stored {
		if int(s.Table) == tableNumber && s.Code.K > 0 {
			raw := float64(s.Bytes) * float64(s.Code.Pieces()) / float64(s.Code.K)
			rebuilt += raw
			read += raw * float64(s.Code.K)
		}
	}
	if rebuilt > 0 {
		return int(math.Round(read / rebuilt))
	}
	table := t.m.Table(tableNumber)
	if w.Bytes*uint64(table.Large.K) < w.Pieces*uint64(table.SmallMax) {
		return int(table.Small.K)
	}
	return int(table.Large.K)
}

// gaps returns what a hard disk with so many positions spends between the pieces that it reads, in bytes. It seeks
// to each piece, or passes over everything else if that is quicker.
func (d diskTraffic) gaps(positions int) float64 {
	if d.positions == 0 {
		return 0
	}
	stored := d.read / d.positions * float64(positions)
	return min(d.pieces*seekBytes, max(stored-d.read, 0))
}

// Time returns the busiest disk, network or budget, and how long it needs.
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
	for n, d := range t.disks {
		if disk := &t.m.Disks[n]; disk.Medium == topology.MediumSSD {
			bound("disk", disk.Host, d.received+d.read, cmp.Or(r.SSD, r.Disk))
		} else {
			bound("disk", disk.Host, d.received+d.read+d.gaps(t.positions[n]), r.Disk)
		}
	}
	for id, h := range t.hosts {
		bound("network", id, max(h.in, h.out), r.Network)
		if r.Budget != nil {
			bound("budget", id, h.spent, float64(r.Budget(id)))
		}
	}
	return longest
}
