package health

import (
	"cmp"
	"maps"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// Some things fail together although the map lists them separately: hosts on one machine, and a disk
// on the volume of its host's metadata. Only configuration tells that hosts share a machine. A dev
// cluster deliberately runs all of its hosts on one, and containers hide theirs.

// machine is a physical machine with the online hosts that run on it.
type machine struct {
	name  string
	hosts []*topology.Host
}

// sharedMachines returns the machines that run several hosts, by name.
func sharedMachines(m *topology.Map, f Facts) (shared []machine) {
	machineOf := map[string]string{}
	for _, s := range f.Services {
		if s.Role == "storage" && s.Machine != "" {
			machineOf[s.Name] = s.Machine
		}
	}
	hostsOn := map[string][]*topology.Host{}
	for i, h := range m.Hosts {
		if name := machineOf[h.Name]; name != "" && h.State == topology.HostUp {
			hostsOn[name] = append(hostsOn[name], &m.Hosts[i])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(hostsOn)) {
		if len(hostsOn[name]) > 1 {
			shared = append(shared, machine{name, hostsOn[name]})
		}
	}
	return shared
}

// asOneHost returns the map in which the first host of each machine has all its disks and replicas.
func asOneHost(m *topology.Map, machines []machine) *topology.Map {
	first := map[ashlar.HostID]ashlar.HostID{}
	for _, on := range machines {
		for _, h := range on.hosts {
			first[h.ID] = on.hosts[0].ID
		}
	}
	merged := m.Clone()
	for i, d := range merged.Disks {
		merged.Disks[i].Host = cmp.Or(first[d.Host], d.Host)
	}
	for _, sh := range merged.Shards {
		for _, replicas := range [][]topology.Replica{sh.Replicas, sh.Leaving} {
			for i, r := range replicas {
				replicas[i].Host = cmp.Or(first[r.Host], r.Host)
			}
		}
	}
	return merged
}

// countMachines counts hosts that share a machine as one. It returns those machines if the cluster
// would survive the loss of a host without them, and does not with them.
func (c *census) countMachines(m *topology.Map, f Facts) []machine {
	shared := sharedMachines(m, f)
	if len(shared) == 0 {
		return nil
	}
	apart, together := c.reads, count(asOneHost(m, shared), f)
	c.reads, c.writes = c.reads.Worst(together.reads), c.writes.Worst(together.writes)
	for t := range c.tables {
		c.tables[t] = c.tables[t].Worst(together.tables[t])
	}
	if repair := f.RepairSurvives; repair != nil { // hosts do not say where those stripes are
		largest := slices.MaxFunc(shared, func(a, b machine) int { return len(a.hosts) - len(b.hosts) })
		c.reads.Hosts = min(c.reads.Hosts, repair.Hosts/len(largest.hosts))
	}
	if apart.Hosts > 0 && together.reads.Hosts == 0 {
		return shared
	}
	return nil
}

// machines raises the machines that several hosts share.
func (r *raiser) machines(shared []machine) {
	for _, on := range shared[:min(len(shared), r.linesMax)] {
		var names []string
		for _, h := range on.hosts {
			names = append(names, h.Name)
		}
		r.add(HostsShareMachine, on.name, "move hosts to machines of their own (in the Helm chart: spread.nodes=required), then ashlar plan",
			"%s run on the machine %s, and count as one host. The loss of one machine can stop the cluster.", list(names), on.name)
	}
	r.more(HostsShareMachine, len(shared), "machine")
}

// countStateVolumes counts the loss of a disk on the volume of a metadata replica as the loss of that
// replica too. A shard with one replica is left out: it depends on that volume wherever the disks are.
func (c *census) countStateVolumes(m *topology.Map, f Facts) {
	sharing := map[ashlar.HostID]bool{}
	for n, d := range f.Disks {
		if d.Drive.SharesStateVolume && m.Live(n) {
			sharing[m.Disks[n].Host] = true
		}
	}
	if len(sharing) == 0 {
		return
	}
	for i := range m.Shards {
		sh, exposed := standingOf(m, f, i), 0
		for _, r := range sh.current {
			exposed += one(sharing[r.Host])
		}
		if spare := sh.spare(); sh.voters > 1 && exposed > spare {
			c.reads.Disks, c.writes.Disks = min(c.reads.Disks, spare), min(c.writes.Disks, spare)
			for t := range c.tables {
				c.tables[t].Disks = min(c.tables[t].Disks, spare)
			}
		}
	}
}
