package health

// Disks on one drive fail together, and take the metadata replicas on that drive with them. Hosts report the drives
// by their kernel's names.

import (
	"cmp"
	"maps"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// joined partitions values into sets. Each is known by one of its values, its root.
type joined[K comparable] map[K]K

func (j joined[K]) root(k K) K {
	for {
		parent, ok := j[k]
		if !ok {
			return k
		}
		k = parent
	}
}

// join keeps the root of a.
func (j joined[K]) join(a, b K) {
	if a, b = j.root(a), j.root(b); a != b {
		j[b] = a
	}
}

// drives says what is lost together with each live disk. Disks that span several drives make one of them all.
type drives struct {
	disks joined[topology.DiskNum]
	// ofState has, for each host, disks whose drives have its state directory.
	ofState map[ashlar.HostID][]topology.DiskNum
}

func findDrives(m *topology.Map, f Facts) drives {
	type drive struct{ kernel, name string }
	all := drives{joined[topology.DiskNum]{}, map[ashlar.HostID][]topology.DiskNum{}}
	services, first := storageServices(f), map[drive]topology.DiskNum{}
	driveOf := func(h *topology.Host, name string) drive {
		return drive{cmp.Or(services[h.Name].Kernel, h.Name), name}
	}
	for i, d := range m.Disks {
		n := topology.DiskNum(i)
		if !m.Live(n) {
			continue
		}
		if f.Disks[n].Drive.SharesStateVolume {
			all.ofState[d.Host] = append(all.ofState[d.Host], n)
		}
		for _, name := range f.Disks[n].Drive.Below.Names() {
			key := driveOf(m.Host(d.Host), name)
			if other, ok := first[key]; ok {
				all.disks.join(other, n)
			} else {
				first[key] = n
			}
		}
	}
	for i, h := range m.Hosts {
		for _, name := range services[h.Name].StateDrives.Names() {
			if n, ok := first[driveOf(&m.Hosts[i], name)]; ok {
				all.ofState[h.ID] = append(all.ofState[h.ID], n)
			}
		}
	}
	return all
}

// shared returns the disks of each drive that has several, by its root.
func (d drives) shared() map[topology.DiskNum][]topology.DiskNum {
	on := map[topology.DiskNum][]topology.DiskNum{}
	for n := range d.disks {
		root := d.disks.root(n)
		on[root] = append(on[root], n)
	}
	for root := range on {
		on[root] = slices.Sorted(slices.Values(append(on[root], root)))
	}
	return on
}

// survives is spread.survives with drives in the place of disks.
func (d drives) survives(s spread, left int) Survival {
	var byDrive cover[topology.DiskNum]
	for i, n := range s.disks.of {
		byDrive.addAll(d.disks.root(n), s.disks.sets[i])
	}
	s.disks = byDrive
	return s.survives(left)
}

// countDrives counts the disks on one drive as one. It returns how many drives each table survives when
// nothing is missing, or nil if no disks share one.
func (c *census) countDrives(m *topology.Map, f Facts, d drives) (whole []int) {
	if len(d.disks) == 0 {
		return nil
	}
	live := map[topology.DiskNum]int{}
	for i := range m.Disks {
		if n := topology.DiskNum(i); m.Live(n) {
			live[d.disks.root(n)]++
		}
	}
	if c.writes.Disks > 0 {
		c.writes.Disks = min(c.writes.Disks, fewest(live, c.writes.Disks))
	}
	for t := range m.TableCount() {
		whole = append(whole, ashlar.PiecesMax)
		for _, g := range m.View(t).Groups {
			for _, code := range m.Table(t).Codes() {
				pieces := g.Disks[:min(code.Pieces(), len(g.Disks))]
				s := spreadOf(m, &g, pieces, nil)
				c.lower(t, d.survives(s, s.left(code)))
				var intact spread
				for i, n := range pieces {
					intact.disks.add(n, i)
				}
				whole[t] = min(whole[t], d.survives(intact, int(code.M)).Disks)
			}
		}
		if repair := f.RepairSurvives; repair != nil && repair.Disks > 0 { // hosts do not say where those stripes are
			c.lowerDisks(t, fewest(live, repair.Disks))
		}
	}
	return whole
}

// lower notes that a table survives at most that.
func (c *census) lower(table int, s Survival) {
	c.tables[table], c.reads = c.tables[table].Worst(s), c.reads.Worst(s)
}

func (c *census) lowerDisks(table, disks int) {
	c.tables[table].Disks, c.reads.Disks = min(c.tables[table].Disks, disks), min(c.reads.Disks, disks)
}

// countStateVolumes counts the loss of a disk on the drive of a metadata replica as the loss of that
// replica too. A shard with one replica is left out: it depends on that drive wherever the disks are.
func (c *census) countStateVolumes(m *topology.Map, f Facts, d drives) {
	if len(d.ofState) == 0 {
		return
	}
	for i := range m.Shards {
		sh, exposed := standingOf(m, f, i), 0
		var replicas cover[topology.DiskNum]
		for j, r := range sh.current {
			exposed += one(len(d.ofState[r.Host]) > 0)
			for _, n := range d.ofState[r.Host] {
				replicas.add(d.disks.root(n), j)
			}
		}
		if spare := sh.spare(); sh.voters > 1 && exposed > spare {
			disks := min(topology.Tolerated(replicas.sets, spare), spare)
			c.writes.Disks = min(c.writes.Disks, disks)
			for t := range c.tables {
				c.lowerDisks(t, disks)
			}
		}
	}
}

// noteWholeDrives gives each class its part of the result of countDrives.
func (st *Status) noteWholeDrives(whole []int) {
	for i, c := range st.Classes {
		if whole != nil {
			st.Classes[i].WholeSurvivesDrives = new(min(whole[c.Table], whole[c.SmallTable]))
		}
	}
}

// costsTolerance reports whether a table survives fewer drives than its erasure codes would.
func costsTolerance(m *topology.Map, whole []int) bool {
	for t, drives := range whole {
		if !slices.ContainsFunc(m.Table(t).Codes(), func(code ashlar.Code) bool { return int(code.M) <= drives }) {
			return true
		}
	}
	return false
}

// sharedDrives raises the drives that have several disks.
func (r *raiser) sharedDrives(on map[topology.DiskNum][]topology.DiskNum) {
	all := slices.SortedFunc(maps.Values(on), slices.Compare)
	for _, disks := range all[:min(len(all), r.linesMax)] {
		var names, below []string
		for _, n := range disks {
			names, below = append(names, r.m.Disks[n].Name), append(below, r.f.Disks[n].Drive.Below.Names()...)
		}
		r.add(DisksShareDrive, names[0], "add disks on drives of their own, then ashlar disk drain all but one of these; to accept it: ashlar alert mute --for 52w "+DisksShareDrive+" "+names[0],
			"%s are on one drive (%s), and count as one disk.", list(names), list(topology.DrivesNamed(below...).Names()))
	}
	r.more(DisksShareDrive, len(all), "drive")
}
