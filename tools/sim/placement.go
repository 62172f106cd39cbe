// Package sim asks the planning code of the placement quorum what it would do in a cluster of any
// size: how evenly the groups are spread, and what moves when disks, hosts and racks come and go. Only
// the time is an estimate: it follows from the bytes, the pieces and the given rates.
//
//	Cluster ──► map and table ──► each event: positions that move ──► bytes, time
package sim

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// Rates bound how fast data moves, in bytes per second.
type Rates struct {
	Disk int64 // reads and writes of one disk that are spent on moves
	Host int64 // in each direction of a host's network
	// Budget is what a host may read and write for each of its disks, as `ashlar moves budget`
	// says for all of them. Zero is no limit.
	Budget int64
}

// budgetMax is more than any disk can use.
const budgetMax = 1 << 40

// Report is the result for one cluster.
type Report struct {
	Hosts    int `json:"hosts"`
	Disks    int `json:"disks"`
	Groups   int `json:"groups"`
	MapBytes int `json:"map_bytes"`
	// SeatBytes are sent to each host and gateway when one position gets another disk.
	SeatBytes int   `json:"seat_bytes"`
	Table     State `json:"table"`
	// Changes all start from the same table.
	Changes []Change `json:"changes"`
}

// State is how good a table is.
type State struct {
	// Fullest is the load of the fullest disk for its size, 1 being the mean.
	Fullest  float64 `json:"fullest"`
	Breaches int     `json:"breaches"`
	// Planned is how long the planning took.
	Planned time.Duration `json:"planned_ns"`
}

// Change is what one event moves.
type Change struct {
	What string `json:"what"`
	// Moved counts the positions that move, and Least the minimum: those of lost disks, or those that
	// new disks get.
	Moved int `json:"moved"`
	Least int `json:"least"`
	State
	// Bytes are written. Full redundancy, or the new balance, is reached after Took.
	Bytes int64         `json:"bytes"`
	Took  time.Duration `json:"took_ns"`
	// Limit is what takes that long: a "disk", or a host's "network" or "budget".
	Limit string `json:"limit"`
}

// Placement builds the cluster, fills that share of it, and lets each event happen to it.
func Placement(c Cluster, used float64, rates Rates) (*Report, error) {
	if err := c.check(); err != nil {
		return nil, fmt.Errorf("sim: %w", err)
	}
	if used <= 0 || used > 1 {
		return nil, fmt.Errorf("sim: the disks are %.0f %% full: want 1 to 100", 100*used)
	}
	if rates.Disk <= 0 || rates.Host <= 0 {
		return nil, fmt.Errorf("sim: a disk has %d and a host %d bytes per second: want more than 0", rates.Disk, rates.Host)
	}
	began := time.Now()
	m, err := c.build()
	if err != nil {
		return nil, err
	}
	r := &Report{Hosts: len(m.Hosts), Disks: len(m.Disks), Groups: len(m.Groups), MapBytes: proto.Size(wire.FromMap(m))}
	r.Table = state(m, time.Since(began))
	if r.SeatBytes, err = positionChangeBytes(m); err != nil {
		return nil, err
	}
	perPosition := health.Work{Bytes: uint64(used * float64(capacity(m)) / float64(len(m.Groups)*len(m.Groups[0].Disks)))}
	if c.PieceBytes > 0 {
		perPosition.Pieces = perPosition.Bytes / uint64(c.PieceBytes)
	}
	for _, e := range events {
		after := m.Clone()
		e.do(after, &c)
		change, err := play(e.what, m, after, perPosition, rates)
		if err != nil {
			return nil, err
		}
		r.Changes = append(r.Changes, *change)
	}
	return r, nil
}

// positionChangeBytes is the encoded size of the change of one position in the middle of the table.
func positionChangeBytes(m *topology.Map) (int, error) {
	after := m.Clone()
	after.Epoch++
	g := &after.Groups[len(after.Groups)/2]
	g.Fills = []topology.Fill{{From: g.Disks[0], Since: after.Epoch}}
	g.Disks[0], g.Moved = topology.DiskNum(len(m.Disks)-1), after.Epoch
	from, err := wire.Encode(m)
	if err != nil {
		return 0, err
	}
	to, err := wire.Encode(after)
	return proto.Size(wire.Change(from, to)), err
}

var events = []struct {
	what string
	do   func(m *topology.Map, c *Cluster)
}{
	{"a disk is lost", func(m *topology.Map, _ *Cluster) { m.Disks[0].State = topology.DiskOut }},
	{"a host is lost", func(m *topology.Map, _ *Cluster) { m.Hosts[0].State = topology.HostOut }},
	{"a rack is lost", func(m *topology.Map, _ *Cluster) {
		for i := range m.Hosts {
			if m.Hosts[i].Rack == m.Hosts[0].Rack {
				m.Hosts[i].State = topology.HostOut
			}
		}
	}},
	{"a disk is added", func(m *topology.Map, c *Cluster) { addDisk(m, m.Hosts[0].ID, c.Sizes[0]) }},
	{"a host is added", func(m *topology.Map, c *Cluster) {
		addHost(m, m.Hosts[0].Zone, m.Hosts[0].Rack, share(c.Disks, c.Hosts, 0), c.Sizes)
	}},
	{"a rack is added", func(m *topology.Map, c *Cluster) {
		for i := range share(c.Hosts, c.Racks, 0) {
			addHost(m, m.Hosts[0].Zone, "new", share(c.Disks, c.Hosts, i), c.Sizes)
		}
	}},
}

// play plans for the disks of a map, and reassigns the positions.
func play(what string, before, m *topology.Map, perPosition health.Work, rates Rates) (*Change, error) {
	table := make([][]topology.DiskNum, len(m.Groups))
	for g := range m.Groups {
		table[g] = m.Groups[g].Disks
	}
	disks, began := layout.Disks(m), time.Now()
	reassign := layout.Rebalance
	if len(disks) < len(m.Disks) {
		reassign = layout.Vacate
	}
	moves, err := reassign(disks, table)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	planned := time.Since(began)
	c := &Change{What: what, Moved: len(moves), Bytes: int64(len(moves)) * int64(perPosition.Bytes)}
	t := plan.NewTraffic(m)
	for _, move := range moves {
		if lost(m, move.From) || int(move.To) >= len(before.Disks) {
			c.Least++
		}
		t.AddWork(move, perPosition)
	}
	for _, move := range moves {
		m.Groups[move.Group].Disks[move.Position] = move.To
	}
	bounds := plan.Rates{Disk: float64(rates.Disk), Network: float64(rates.Host)}
	if rates.Budget > 0 {
		bounds.Budget = func(id ashlar.HostID) uint64 {
			return m.MoveBudget(id) / topology.MoveBytesPerDisk * uint64(min(rates.Budget, budgetMax))
		}
	}
	limit := t.Time(bounds)
	c.Took, c.Limit, c.State = limit.Took, limit.What, state(m, planned)
	return c, nil
}

func lost(m *topology.Map, n topology.DiskNum) bool {
	return m.Disks[n].State == topology.DiskOut || m.Host(m.Disks[n].Host).State == topology.HostOut
}

func capacity(m *topology.Map) (bytes uint64) {
	for _, d := range layout.Disks(m) {
		bytes += d.Weight
	}
	return bytes
}

// state measures a table.
func state(m *topology.Map, planned time.Duration) State {
	return State{Fullest: layout.Even(m).Fullest, Breaches: len(layout.Check(m)), Planned: planned}
}
