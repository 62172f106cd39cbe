package simulation

import (
	"iter"
	"math/bits"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// What is true of the cluster, from the disks and the simulated faults alone. All of it needs
// world.mu.

// holders lists the disks that have each piece of a stripe.
type holders [][]*disk

// locate finds the pieces of all live stripes on the disks that pass the filter.
func (w *world) locate(counts func(*disk) bool) map[*liveStripe]holders {
	all := make(map[*liveStripe]holders, len(w.model.stripes))
	for _, s := range w.model.stripes {
		all[s] = make(holders, s.Code.Pieces())
	}
	for _, d := range w.disks {
		if !counts(d) {
			continue
		}
		for key := range d.pieces {
			if s := w.model.stripes[key.Stripe]; s != nil {
				all[s][key.Piece] = append(all[s][key.Piece], d)
			}
		}
	}
	return all
}

// eachStripe is locate in an order that the seed decides.
func (w *world) eachStripe(counts func(*disk) bool) iter.Seq2[*liveStripe, holders] {
	return func(yield func(*liveStripe, holders) bool) {
		all := w.locate(counts)
		for _, s := range w.model.stripes {
			if !yield(s, all[s]) {
				return
			}
		}
	}
}

// countPieces counts the pieces of a stripe that some disk has.
func (w *world) countPieces(s ashlar.Stripe, has func(*disk, segment.Key) bool) (n int) {
	for i := range uint8(s.Code.Pieces()) {
		if slices.ContainsFunc(w.disks, func(d *disk) bool { return has(d, segment.Key{Stripe: s.ID, Piece: i}) }) {
			n++
		}
	}
	return n
}

func (d *disk) exists() bool { return !d.destroyed }

// responds reports whether a read of the disk succeeds now.
func (d *disk) responds() bool { return d.serves() && d.hung.IsZero() && d.host.serving != nil }

// pieces is the number of different pieces.
func (h holders) pieces() int {
	n := 0
	for _, disks := range h {
		n += min(1, len(disks))
	}
	return n
}

// survives reports whether k pieces are left after the loss of any n failure domains.
func (h holders) survives(k, n int, domain func(*disk) string) bool {
	var names []string
	var masks []uint64 // for each piece, the domains that have it
	for _, disks := range h {
		var mask uint64
		for _, d := range disks {
			i := slices.Index(names, domain(d))
			if i < 0 {
				i, names = len(names), append(names, domain(d))
			}
			mask |= 1 << i
		}
		if mask != 0 {
			masks = append(masks, mask)
		}
	}
	return !canLose(masks, 0, len(masks)-k+1, n)
}

// canLose reports whether so many more pieces can be lost with at most n domains in all.
func canLose(masks []uint64, lost uint64, pieces, n int) bool {
	if pieces <= 0 {
		return true
	}
	for i := 0; i+pieces <= len(masks); i++ {
		if with := lost | masks[i]; bits.OnesCount64(with) <= n && canLose(masks[i+1:], with, pieces-1, n) {
			return true
		}
	}
	return false
}

// heldLately reports whether the disk could serve the piece at some time within the span.
func (d *disk) heldLately(key segment.Key, span time.Duration) bool {
	if at, ok := d.lost[key]; ok && time.Since(at) <= span {
		return true
	}
	return d.pieces[key] != nil && (d.serves() || time.Since(d.closed) <= span)
}

// spare is how many more of the replicas may be lost before their majority is; -1 if it is.
func (w *world) spare(m *topology.Map, replicas []topology.Replica, counts func(*host) bool) int {
	n := 0
	for _, r := range replicas {
		if known := m.Host(r.Host); known != nil && !w.wiped[r.ID] && counts(w.hostNamed(known.Name)) {
			n++
		}
	}
	return max(-1, n-(len(replicas)/2+1))
}

// spareRange is the least and the most that is spare over the lists of voters that the shard
// can have: during a change the map does not tell which is in force.
func (w *world) spareRange(m *topology.Map, sh *topology.Shard, counts func(*host) bool) (least, most int) {
	least = w.spare(m, sh.Replicas, counts)
	most = least
	if !sh.Changing() {
		return least, most
	}
	all := sh.All()
	for set := 1; set < 1<<len(all); set++ {
		if n := bits.OnesCount(uint(set)); n > len(sh.Replicas) || n < len(sh.Replicas)-1 {
			continue
		}
		var voters []topology.Replica
		for i, r := range all {
			if set&(1<<i) != 0 {
				voters = append(voters, r)
			}
		}
		spare := w.spare(m, voters, counts)
		least, most = min(least, spare), max(most, spare)
	}
	return least, most
}

// metadata returns spareRange of the worst shard.
func (w *world) metadata(m *topology.Map, counts func(*host) bool) (least, most int) {
	least, most = len(w.hosts), len(w.hosts)
	for i := range m.Shards {
		a, _ := w.spareRange(m, &m.Shards[i], func(h *host) bool { return counts(h) && len(h.rots) == 0 && !h.outdated })
		_, b := w.spareRange(m, &m.Shards[i], counts)
		least, most = min(least, a), min(most, b)
	}
	return least, most
}

func (w *world) bypassable(c *cut) bool {
	return slices.Equal(c.from, []*node{&w.gateway}) && len(c.to) == 1 && c.to[0] != &w.quorum.node && w.shape.Zones > 1 &&
		!slices.ContainsFunc(w.hosts, func(h *host) bool { return h.serving == nil })
}

func (h *host) runs() bool   { return h.run != nil }
func (h *host) exists() bool { return !h.destroyed }

// connected reports whether nothing hangs and nothing is cut, but for one link of the gateway if
// it has others.
func (w *world) connected() bool {
	return (len(w.cuts) == 0 || len(w.cuts) == 1 && w.bypassable(w.cuts[0])) && w.quorum.down == 0 &&
		!slices.ContainsFunc(w.hosts, func(h *host) bool { return h.hung > 0 || h.flaky > 0 }) &&
		!slices.ContainsFunc(w.disks, func(d *disk) bool { return d.serves() && (d.stalled > 0 || !d.hung.IsZero() && !d.log.suspended) })
}

// promisedPieces is how many pieces the manual promises for an acknowledged stripe.
func promisedPieces(ack wire.Ack, code ashlar.Code) int {
	k, m := int(code.K), int(code.M)
	switch ack {
	case wire.AckAll:
		return k + m
	case wire.AckFast:
		return k + min(1, m)
	}
	return k + m - m/2
}
