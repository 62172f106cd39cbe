package health

import (
	"cmp"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// Hosts on one machine fail together although the map lists them separately. Containers show that by their kernel.
// Of virtual machines, only the configuration tells.

// machine is a physical machine with the online hosts that run on it.
type machine struct {
	// name is empty unless several of the hosts are configured with it.
	name  string
	hosts []*topology.Host
}

// sharing is the shared hardware that costs the cluster failure tolerance.
type sharing struct {
	machines []machine
	drives   map[topology.DiskNum][]topology.DiskNum
}

// degrades reports whether hosts are on a named machine that they should not share. A store that was built on one
// kernel or drive lacks nothing, like a single server: it has a warning, and a figure that is true.
func (s sharing) degrades() bool {
	return slices.ContainsFunc(s.machines, func(on machine) bool { return on.name != "" })
}

// storageServices returns what the hosts report about themselves, by name.
func storageServices(f Facts) map[string]Service {
	all := map[string]Service{}
	for _, s := range f.Services {
		if s.Role == "storage" {
			all[s.Name] = s
		}
	}
	return all
}

// sharedMachines returns the machines that run several hosts, in the order of the hosts.
func sharedMachines(m *topology.Map, f Facts) (shared []machine) {
	type sign struct{ name, kernel string }
	services, first, hosts := storageServices(f), map[sign]int{}, joined[int]{}
	names := map[int]string{}
	for i, h := range m.Hosts {
		for _, s := range []sign{{name: services[h.Name].Machine}, {kernel: services[h.Name].Kernel}} {
			switch other, seen := first[s]; {
			case s == sign{} || h.State != topology.HostUp:
			case seen:
				hosts.join(other, i)
				names[i] = cmp.Or(names[i], s.name)
			default:
				first[s] = i
			}
		}
	}
	byRoot := make([]machine, len(m.Hosts))
	for i := range m.Hosts {
		on := &byRoot[hosts.root(i)]
		on.name, on.hosts = cmp.Or(on.name, names[i]), append(on.hosts, &m.Hosts[i])
	}
	return slices.DeleteFunc(byRoot, func(on machine) bool { return len(on.hosts) < 2 })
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
func (c *census) countMachines(m *topology.Map, f Facts, d drives) []machine {
	shared := sharedMachines(m, f)
	if len(shared) == 0 {
		return nil
	}
	merged := asOneHost(m, shared)
	apart, together := c.reads, count(merged, f)
	together.countUnverified(merged, f, d)
	c.reads, c.writes = c.reads.Worst(together.reads), c.writes.Worst(together.writes)
	for t := range c.tables {
		c.tables[t] = c.tables[t].Worst(together.tables[t])
	}
	if repair := f.RepairSurvives; repair != nil { // hosts do not say where those stripes are
		largest := slices.MaxFunc(shared, func(a, b machine) int { return len(a.hosts) - len(b.hosts) })
		hosts := repair.Hosts / len(largest.hosts)
		for t, s := range c.tables {
			c.lower(t, Survival{Disks: s.Disks, Hosts: hosts, Zones: s.Zones})
		}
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
		if on.name == "" { // a boot id would be no subject for a mute
			r.add(HostsShareMachine, names[0], "move hosts to machines of their own, or give each machine's hosts the same `machine` (ASHLAR_RACK), then ashlar plan; to accept it: ashlar alert mute --for 52w "+HostsShareMachine+" "+names[0],
				"%s run on one kernel, and count as one host. The loss of one machine can stop the cluster.", list(names))
			continue
		}
		r.add(HostsShareMachine, on.name, "move hosts to machines of their own (in the Helm chart: spread.nodes=required), then ashlar plan",
			"%s run on the machine %s, and count as one host. The loss of one machine can stop the cluster.", list(names), on.name)
	}
	r.more(HostsShareMachine, len(shared), "machine")
}
