package health

import (
	"maps"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// census is what the tables say of the cluster, counted once.
type census struct {
	reads, writes Survival
	worst         Worst
	// atRisk: a group lost a disk and can lose none more, or lost two and can
	// lose at most one more.
	atRisk bool
	// unhealed: a piece is missing, and no disk is being given it; or a shard has too few replicas.
	unhealed bool
	// unproven counts those of the unreadable groups in which enough disks respond: some are in doubt or have a gap.
	unproven int
	// byLosses counts the groups by how many more pieces they can lose.
	byLosses map[int]int
	// tables is reads for each table.
	tables []Survival
}

// count walks the group table and the shards of a formed map.
func count(m *topology.Map, f Facts) census { return countGroups(m).withShards(m, f) }

func countGroups(m *topology.Map) census {
	all := int(^uint(0) >> 1)
	c := census{reads: Survival{all, all, all}, writes: Survival{all, all, all}, byLosses: map[int]int{}}
	for t := range m.TableCount() {
		view, codes := m.View(t), m.Table(t).Codes()
		for i := range view.Groups {
			c.group(m, &view.Groups[i], codes)
		}
		c.tables, c.reads = append(c.tables, c.reads), Survival{all, all, all}
		c.puts(m, []ashlar.Code{view.Settings.Large, view.Settings.Small})
	}
	return c
}

// withShards returns a copy that also counts the shards.
func (c census) withShards(m *topology.Map, f Facts) census {
	c.byLosses, c.tables = maps.Clone(c.byLosses), slices.Clone(c.tables)
	wanted := replicasWanted(m)
	for i := range m.Shards {
		c.shard(m, standingOf(m, f, i))
		c.unhealed = c.unhealed || replicasOf(&m.Shards[i]) < wanted
	}
	shards := c.reads
	for t := range c.tables {
		c.tables[t] = c.tables[t].Worst(shards)
		c.reads = c.reads.Worst(c.tables[t])
	}
	return c
}

// puts judges whether stripes can be written. A piece whose own disk is away goes to another
// one, so all live disks count.
func (c *census) puts(m *topology.Map, codes []ashlar.Code) {
	live, hosts, zones := 0, map[ashlar.HostID]int{}, map[string]int{}
	emptied := m.Emptied()
	for i := range m.Disks {
		if n := topology.DiskNum(i); m.Live(n) && !emptied[n] {
			live++
			hosts[m.Disks[n].Host]++
			zones[m.Zone(n)]++
		}
	}
	for _, code := range codes {
		left := live - code.Quorum()
		if left < 0 {
			c.writes, c.worst.Unwritable = Survival{-1, -1, -1}, c.worst.Unwritable+m.TableLen()
			return
		}
		c.writes = c.writes.Worst(Survival{Disks: left, Hosts: fewest(hosts, left), Zones: fewest(zones, left)})
	}
}

// fewest returns the greatest n for which any n of the counts add up to at most left.
func fewest[K comparable](counts map[K]int, left int) int {
	for n, c := range slices.Backward(slices.Sorted(maps.Values(counts))) {
		if left -= c; left < 0 {
			return len(counts) - 1 - n
		}
	}
	return len(counts)
}

// spread is how many pieces can be read or written, and which go with each disk, host and
// zone.
type spread struct {
	live  int
	disks cover[topology.DiskNum]
	hosts cover[ashlar.HostID]
	zones cover[string]
	// lastResort counts the further pieces that only failed disks serve.
	lastResort int
	// ofEachStripe is how many pieces every stripe has, if moves make that more than live and lastResort.
	ofEachStripe int
}

// left is how many more pieces a stripe can lose; it is negative if the stripe is unreadable. Failed disks
// and one side of a move can keep it readable, but add no failure tolerance.
func (s *spread) left(code ashlar.Code) int {
	left := s.live - int(code.K)
	return max(left, min(max(left+s.lastResort, s.ofEachStripe-int(code.K)), 0))
}

// on notes that a piece needs a disk.
func (s *spread) on(m *topology.Map, n topology.DiskNum, piece int) {
	h := m.Host(m.Disks[n].Host)
	s.disks.add(n, piece)
	s.hosts.add(h.ID, piece)
	s.zones.add(h.Zone, piece)
}

// group judges one group for every code that stripes on it may have.
func (c *census) group(m *topology.Map, g *topology.Group, codes []ashlar.Code) {
	missing, edge, unreadable, offline, split := false, false, false, false, false
	least := len(g.Disks)
	for i, n := range g.Disks {
		c.unhealed = c.unhealed || !m.Live(n) || m.Disks[n].Doubt != 0 && g.Fill(i) == nil
	}
	for _, code := range codes {
		pieces := g.Disks[:min(code.Pieces(), len(g.Disks))]
		s := spreadOf(m, g, pieces, nil)
		lost, left := len(pieces)-s.live, s.left(code)
		c.reads = c.reads.Worst(s.survives(left))
		least = min(least, left)
		missing = missing || lost > 0
		edge = edge || lost > 0 && left == 0
		unreadable = unreadable || left < 0
		split = split || left == 0 && s.live+s.lastResort < int(code.K)
		offline = offline || left < 0 && responding(m, g, pieces) < int(code.K)
		c.atRisk = c.atRisk || lost >= 1 && left <= 0 || lost >= 2 && left <= 1
	}
	c.byLosses[max(least, -1)]++
	c.worst.Missing += one(missing)
	c.worst.Edge += one(edge)
	c.worst.Unreadable += one(unreadable)
	c.worst.Split += one(split && !unreadable)
	c.unproven += one(unreadable && !offline)
}

// responding counts the positions of a group whose disks all serve reads, whatever pieces they have.
func responding(m *topology.Map, g *topology.Group, pieces []topology.DiskNum) (n int) {
	for i, disk := range pieces {
		f := g.Fill(i)
		n += one(m.Reliable(disk) && (f == nil || m.Reliable(f.From)))
	}
	return n
}

// shard judges one metadata shard: it lives while a majority of its replicas
// does. Its rows are on the hosts, not on the claimed disks.
func (c *census) shard(m *topology.Map, sh standing) {
	on := spread{live: len(sh.current)}
	for i, r := range sh.current {
		on.hosts.add(r.Host, i)
		on.zones.add(m.Host(r.Host).Zone, i)
	}
	left := sh.spare()
	s := on.survives(left)
	if left >= 0 {
		s.Disks = c.reads.Disks // no disk holds it
	}
	c.reads = c.reads.Worst(s)
	if left >= 0 {
		s.Disks = c.writes.Disks
	}
	c.writes = c.writes.Worst(s)
	c.worst.NoMajority += one(left < 0)
	c.worst.ShardsDamaged += one(sh.damaged)
	c.worst.ShardsEdge += one(left == 0 && on.live-sh.fragile < sh.voters)
}

// holds reports whether a disk can be read and has what it should have.
func holds(m *topology.Map, n topology.DiskNum) bool { return m.Reliable(n) && m.Disks[n].Doubt == 0 }

// spreadOf counts the pieces of a group that can be read, but for those that are missing.
// A seat that is being filled has its older pieces on the disk before and its newer ones on
// its own: both have to live, and either may be lost.
func spreadOf(m *topology.Map, g *topology.Group, pieces []topology.DiskNum, missing []bool) (s spread) {
	for i, n := range pieces {
		f := g.Fill(i)
		if missing != nil && missing[i] || !holds(m, n) || f != nil && (f.Gap || !holds(m, f.From)) {
			continue
		}
		if !m.Live(n) || f != nil && !m.Live(f.From) {
			s.lastResort++
			continue
		}
		s.live++
		s.on(m, n, i)
		if f != nil {
			s.on(m, f.From, i)
		}
	}
	if missing == nil && len(g.Fills) > 1 && s.live < len(pieces) {
		s.ofEachStripe = ofEachStripe(m, g, pieces)
	}
	return s
}

// ofEachStripe counts the pieces that can be read of the worst stripe of a group. Of the positions that were
// reassigned together, a stripe has all on the previous disks or all on the new ones. The data check that follows
// such a failure (state.someUnreadable) finds the exceptions, such as a stripe that was being written at that time.
func ofEachStripe(m *topology.Map, g *topology.Group, pieces []topology.DiskNum) (n int) {
	previous, next := map[ashlar.Epoch]int{}, map[ashlar.Epoch]int{}
	for i, disk := range pieces {
		switch f := g.Fill(i); {
		case f == nil:
			n += one(holds(m, disk))
		case !f.Gap:
			previous[f.Since] += one(holds(m, f.From))
			next[f.Since] += one(holds(m, disk))
		}
	}
	for since := range previous {
		n += min(previous[since], next[since])
	}
	return n
}

// survives tells how many disks, hosts or zones may go when left pieces may.
func (s *spread) survives(left int) Survival {
	if left < 0 {
		return Survival{-1, -1, -1}
	}
	return Survival{Disks: topology.Tolerated(s.disks.sets, left), Hosts: topology.Tolerated(s.hosts.sets, left),
		Zones: topology.Tolerated(s.zones.sets, left)}
}

// Stripe tells what a stripe survives that lacks pieces. Missing is by piece, and handedOff has the disks of those
// that are missing only at their positions.
func Stripe(m *topology.Map, id ashlar.StripeID, code ashlar.Code, missing []bool, handedOff map[int]topology.DiskNum) Survival {
	_, g := m.Group(id)
	s := spreadOf(m, g, g.Disks[:min(code.Pieces(), len(g.Disks))], missing)
	for _, i := range slices.Sorted(maps.Keys(handedOff)) {
		if n := handedOff[i]; m.Live(n) && holds(m, n) {
			s.live++
			s.on(m, n, i)
			if i < len(g.Disks) {
				s.on(m, g.Disks[i], i) // the mover may have brought it there since
			}
		}
	}
	return s.survives(s.left(code))
}

// Worst returns the lesser of two, kind by kind.
func (s Survival) Worst(o Survival) Survival {
	return Survival{Disks: min(s.Disks, o.Disks), Hosts: min(s.Hosts, o.Hosts), Zones: min(s.Zones, o.Zones)}
}

func one(b bool) int {
	if b {
		return 1
	}
	return 0
}
