package stripe

// Handoff disks store the pieces whose positions are offline, so that writes continue even without a zone.

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/cespare/xxhash/v2"

	"ashlar"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// canReach rejects a stripe before its body is read, if the map already shows that too few disks are online.
// Each piece needs a disk of its own.
func canReach(m *topology.Map, s ashlar.Stripe, need int) error {
	live := 0
	for i := range s.Code.Pieces() {
		if m.Seat(s.ID, i).Live {
			live++
		}
	}
	if live >= need {
		return nil
	}
	live = 0
	for n := range m.Disks {
		if m.Live(topology.DiskNum(n)) {
			live++
		}
	}
	if live >= need {
		return nil
	}
	return ashlar.E("stripe: write", s.ID.String(), ashlar.Unavailable, fmt.Errorf("%d disks are up, %d needed", live, need))
}

// handOff sends pieces to handoff disks until enough are expected to arrive. It takes those that have failed
// first, and then the late ones.
func (f *flight) handOff() {
	for _, lateToo := range [2]bool{false, true} {
		for i := range f.states {
			if f.noHandoff || f.told || f.ctx.Err() != nil || f.count(expected) >= f.need {
				return
			}
			if expected(f.states[i]) || coming(f.states[i]) && !lateToo {
				continue
			}
			n, ok := f.nextHandoffDisk()
			if !ok {
				return
			}
			f.asked[n] = true
			f.strays = append(f.strays, stray{uint8(i), locate.Disk(f.m, n)})
			f.send(i, n, true, func(m *topology.Map) topology.Seat { return locate.Disk(m, n) })
		}
	}
}

// nextHandoffDisk returns a live disk that has no position of the stripe and has not been tried. It prefers the
// host, and then the zone, with the fewest pieces of the stripe. Among equals the stripe's id decides, so that
// all disks get their share. Disks of another medium come after those, and draining, slow or failing ones last.
func (f *flight) nextHandoffDisk() (best topology.DiskNum, found bool) {
	if f.asked == nil {
		f.asked = map[topology.DiskNum]bool{}
		_, g := f.m.Group(f.stripe.ID)
		for _, n := range g.Disks[:min(len(g.Disks), len(f.states))] {
			f.asked[n] = true
		}
	}
	hosts, zones := map[ashlar.HostID]int{}, map[string]int{}
	for _, p := range f.states {
		if expected(p) {
			hosts[f.m.Disks[p.on].Host]++
			zones[f.m.Zone(p.on)]++
		}
	}
	group, _ := f.m.Group(f.stripe.ID)
	medium := f.m.Table(f.m.TableOf(group)).Medium
	var least [4]uint64
	for i := range f.m.Disks {
		n, d := topology.DiskNum(i), &f.m.Disks[i]
		if f.asked[n] || !f.m.Live(n) {
			continue
		}
		cost := [4]uint64{0, uint64(hosts[d.Host]), uint64(zones[f.m.Zone(n)]), order(f.stripe.ID, d.ID)}
		if d.Drain || d.LastResort {
			cost[0] = 2
		} else if !medium.Accepts(d.Medium) {
			cost[0] = 1
		}
		if !found || less(cost, least) {
			best, least, found = n, cost, true
		}
	}
	if found && f.m.Disks[best].Drain {
		if emptied := f.m.Emptied(); emptied[best] {
			maps.Copy(f.asked, emptied) // a disk that is safe to pull must stay empty
			return f.nextHandoffDisk()
		}
	}
	return best, found
}

func less(a, b [4]uint64) bool {
	for i := range a {
		if a[i] != b[i] {
			return a[i] < b[i]
		}
	}
	return false
}

// order ranks the disks pseudo-randomly, and differently for each stripe.
func order(s ashlar.StripeID, d ashlar.DiskID) uint64 {
	var b [len(s) + len(d)]byte
	copy(b[copy(b[:], s[:]):], d[:])
	return xxhash.Sum64(b[:])
}

// deleteFailed deletes a stripe of a failed upload. What cannot be deleted now is an orphan: its
// owner record names the upload, which no object refers to.
func (c *Coordinator) deleteFailed(s ashlar.Stripe, strays []stray, call *deletion) {
	if err := errors.Join(c.deleteStripe(c.ctx, s, call), c.deleteStrays(c.ctx, s.ID, strays, call)); err != nil {
		c.cfg.Log.Warn("stripe: pieces of a failed upload are left over", "stripe", s.ID, "error", err)
	}
}

// deleteStrays deletes what a failed upload has left on handoff disks.
func (c *Coordinator) deleteStrays(ctx context.Context, id ashlar.StripeID, strays []stray, call *deletion) error {
	m, err := c.formed("stripe: delete")
	if err != nil {
		return err
	}
	for _, s := range strays {
		ctx, cancel := context.WithTimeout(ctx, c.cfg.DeleteTimeout)
		err = errors.Join(err, c.deleteAt(ctx, m, s.at, wire.PieceID{Stripe: id, Index: s.index}, call))
		cancel()
	}
	return err
}
