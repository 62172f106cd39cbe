package simulation

import (
	"fmt"
	"slices"
	"time"

	"ashlar"
)

func (w *world) editDisk(d *disk, edit func()) {
	w.change(edit)
	w.syncDisks(d.host)
}

func (w *world) destroyDisk(d *disk) { w.editDisk(d, func() { d.destroyed = true }) }

func (w *world) diskDies(c choice) string {
	disks := w.chooseDisks(c)
	for _, d := range disks {
		w.destroyDisk(d)
	}
	return names(disks)
}

// takeOffline pulls a disk (by 1) or puts it back (by -1).
func (w *world) takeOffline(d *disk, by int) { w.editDisk(d, func() { d.failed += by }) }

func (w *world) diskOffline(c choice) string {
	return temporary(w, c.For, w.chooseDisks(c), w.takeOffline)
}

func (w *world) diskHangs(c choice) string {
	disks := slices.DeleteFunc(w.chooseDisks(c), func(d *disk) bool { return !d.hung.IsZero() })
	for _, d := range disks {
		if c.For > ioTimeout {
			w.after(ioTimeout, func() { w.syncDisks(d.host) })
		}
	}
	return temporary(w, c.For, disks, func(d *disk, by int) {
		w.editDisk(d, func() {
			d.hung = time.Now()
			if by > 0 {
				return
			}
			for _, r := range d.late {
				if d.serves() {
					d.put(r)
				}
			}
			d.hung, d.late = time.Time{}, nil
		})
	})
}

// reopenTime is the least that it takes to pull a disk, put it back and open it.
const reopenTime = 2 * time.Second

// replicasOn returns the metadata replicas that the map has on a host.
func (w *world) replicasOn(h *host) (all []ashlar.ReplicaID) {
	m := w.operator.Map()
	for i := range m.Shards {
		for _, r := range m.Shards[i].All() {
			if known := m.Host(r.Host); known != nil && known.Name == h.name {
				all = append(all, r.ID)
			}
		}
	}
	return all
}

// wipe notes that the replicas on a host have lost their state.
func (w *world) wipe(h *host) {
	for _, id := range w.replicasOn(h) {
		w.wiped[id] = true
	}
	if least, _ := w.metadata(w.operator.Map(), (*host).exists); least < 0 {
		w.shardAtRisk = true
	}
}

func (w *world) hostDies(c choice) string {
	c.Count = min(c.Count, len(w.existingHosts())-1)
	hosts := w.chooseHosts(c)
	for _, h := range hosts {
		w.crash(h, 0)
		w.change(func() {
			h.destroyed = true
			h.dark++
			for _, d := range h.disks {
				d.destroyed = true
			}
			w.wipe(h)
		})
	}
	return names(hosts)
}

// power switches a machine off (by 1) or on (by -1).
func (w *world) power(h *host, by int) {
	if by > 0 {
		w.crash(h, 0)
	}
	w.change(func() { h.down, h.dark = h.down+by, h.dark+by })
	w.start(h)
}

func (w *world) hostOffline(c choice) string { return temporary(w, c.For, w.chooseHosts(c), w.power) }

func (w *world) zoneOf(c choice) []*host {
	zone := oneOf(c.Rand, w.existingHosts()...).zone
	return slices.DeleteFunc(w.existingHosts(), func(h *host) bool { return h.zone != zone })
}

func (w *world) zoneOffline(c choice) string { return temporary(w, c.For, w.zoneOf(c), w.power) }

func (w *world) hostHangs(c choice) string {
	return temporary(w, c.For, w.chooseHosts(c), func(h *host, by int) { w.change(func() { h.hung += by }) })
}

// hostRestarts stops or kills daemons, and starts them again within seconds.
func (w *world) hostRestarts(c choice) string {
	clean := c.IntN(2) == 0
	return temporary(w, c.For%(5*time.Second), w.chooseHosts(c), func(h *host, by int) {
		if by > 0 && clean {
			w.stop(h)
		} else if by > 0 {
			w.crash(h, 100)
		}
		w.change(func() { h.down += by })
		w.start(h)
	})
}

func (w *world) stateLost(c choice) string {
	return temporary(w, c.For%time.Minute, w.chooseHosts(c), func(h *host, by int) {
		w.power(h, by)
		if by > 0 {
			w.change(func() { h.eraseState(); w.wipe(h) })
		}
	})
}

func nodesOf(hosts []*host) (all []*node) {
	for _, h := range hosts {
		all = append(all, &h.node)
	}
	return all
}

func (c *cut) String() string { return fmt.Sprintf("[%s]→[%s]", names(c.from), names(c.to)) }

func (w *world) sever(d time.Duration, cuts ...*cut) string {
	if len(cuts[0].from) == 0 || len(cuts[0].to) == 0 {
		return ""
	}
	return temporary(w, d, cuts, func(c *cut, by int) {
		w.change(func() {
			w.cuts = slices.DeleteFunc(w.cuts, func(o *cut) bool { return o == c })
			if by > 0 {
				w.cuts = append(w.cuts, c)
			}
		})
	})
}

// others returns the nodes that are not on one side, the gateway and the quorum included.
func (w *world) others(side []*node) []*node {
	all := append(slices.Concat(nodesOf(w.existingHosts()), w.gatewayNodes()), &w.quorum.node)
	return slices.DeleteFunc(all, func(n *node) bool { return slices.Contains(side, n) })
}

func (w *world) partition(c choice) string {
	side := nodesOf(oneOf(c.Rand, w.chooseHosts(c), w.zoneOf(c)))
	if c.IntN(4) == 0 {
		side = append(side, oneOf(c.Rand, &w.gateway, &w.quorum.node))
	}
	side = append(side, w.gatewayNodes()[1:1+c.IntN(len(w.gateways))]...)
	rest := w.others(side)
	return w.sever(c.For, &cut{side, rest, true}, &cut{rest, side, true})
}

func (w *world) oneWayCut(c choice) string {
	from := nodesOf(w.chooseHosts(c))
	to := w.others(from)
	if c.IntN(2) == 0 {
		to = []*node{oneOf(c.Rand, to...)}
	}
	if c.IntN(2) == 0 {
		from, to = to, from
	}
	return w.sever(c.For, &cut{from, to, c.IntN(2) == 0})
}

func (w *world) gatewayCut(c choice) string {
	c.Count = 1
	return w.sever(c.For, &cut{[]*node{&w.gateway}, nodesOf(w.chooseHosts(c)), true})
}

// leaderLost ends the term of the placement leader. The next one knows only the map.
func (w *world) leaderLost(c choice) string {
	return temporary(w, oneOf(c.Rand, c.For, c.For%(3*time.Second)), []*node{&w.quorum.node}, func(_ *node, by int) {
		w.change(func() { w.quorum.down += by })
		if by > 0 {
			w.depose()
		}
		w.elect()
	})
}
