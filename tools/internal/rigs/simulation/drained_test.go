//go:build integration

package simulation

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/segment"
)

// The device that goes back with everything else has pieces of the old checkpoint. Repair copies them
// to the drained disks, so after a restart nothing on the disks shows the drain.
func TestDrainedJournalHoldsTheShardBesideARestoredDevice(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 4, Large: ashlar.Code{K: 2, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	for n := range 2 * shape.Disks {
		restored, leftovers := n/2, n%2 == 1
		t.Run(fmt.Sprintf("disk=%d,leftovers=%t", restored, leftovers), func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				server, old := h.hosts[0], slices.Clone(h.disks)
				restore, restoreDevice := h.imageOf(h.hosts, false, true), h.imageOfDevice(old[restored])
				before := map[*disk][]*segment.Record{}
				for _, d := range old {
					h.change(func() { before[d] = slices.Collect(maps.Values(d.pieces)) })
				}
				for range old {
					h.addDisk(server, "")
				}
				all := slices.Clone(server.disks)
				h.wait(5 * time.Second)
				if _, _, err := h.operator.Drain(h.ctx, h.numbers(old), true); err != nil {
					t.Error(err)
				}
				h.idle(3 * time.Minute)
				h.write("later", 20)
				restore()
				restoreDevice()
				h.change(func() {
					server.disks = old
					for _, d := range old {
						for _, r := range before[d] {
							if leftovers && !r.Stripe.IsJournal() && d.pieces[r.Key] == nil {
								d.put(r)
							}
						}
					}
				})
				h.power(server, -1)
				for restarts, wait := range []time.Duration{3 * time.Minute, 30 * time.Second, 30 * time.Second} {
					h.wait(wait)
					if h.serves() || !h.shows(health.ShardsUnavailable) {
						t.Errorf("after %d restarts, the shard serves its old rows: %+v", restarts, h.status.Codes)
					}
					if restarts == 0 { // an empty disk that joins explains nothing
						h.change(func() { server.disks = slices.Clip(server.disks) })
						all = append(all, h.addDisk(server, ""))
					}
					h.restartAll()
				}
				h.change(func() { server.disks = all })
				h.restartAll()
				h.wait(30 * time.Second)
				h.requireRolledBack("with all disks")
				if _, err := h.recoverWith(false); err != nil {
					t.Error(err)
				}
				h.requireAll()
			})
		})
	}
}

// Each host in turn is switched off, so that one leads that has never seen the disks empty.
func TestDrainedJournalHoldsTheShardUnderEveryLeader(t *testing.T) {
	shape := Shape{Hosts: 3, Zones: 3, Disks: 1, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	runHistories(t, shape, func(h *histories) {
		old := slices.Clone(h.disks)
		restore, restoreDevice := h.imageOf(h.hosts, false, true), h.imageOfDevice(old[0])
		var all [][]*disk
		for _, one := range h.hosts {
			h.addDisk(one, "")
			all = append(all, slices.Clone(one.disks))
		}
		h.wait(5 * time.Second)
		if _, _, err := h.operator.Drain(h.ctx, h.numbers(old), true); err != nil {
			t.Error(err)
		}
		h.idle(3 * time.Minute)
		h.write("later", 20)
		h.wait(2 * health.JournalLagMax)
		restore()
		restoreDevice()
		for _, one := range h.hosts {
			h.change(func() { one.disks = one.disks[:1] })
			h.power(one, -1)
		}
		h.idle(3 * time.Minute)
		for _, one := range h.hosts {
			h.power(one, 1)
			h.wait(30 * time.Second)
			if h.serves() {
				t.Errorf("without %s, the shard serves its old rows", one.name)
			}
			h.power(one, -1)
			h.wait(10 * time.Second)
		}
		for i, one := range h.hosts {
			h.change(func() { one.disks = all[i] })
		}
		h.restartAll()
		h.wait(30 * time.Second)
		h.requireRolledBack("with all disks")
		if _, err := h.recoverWith(false); err != nil {
			t.Error(err)
		}
		h.requireAll()
	})
}

// Only the quorum and the configuration go back, so the rows are current. The missing disks return host by host.
func TestDrainedJournalReleasesCurrentRows(t *testing.T) {
	shape := Shape{Hosts: 3, Zones: 3, Disks: 1, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	runHistories(t, shape, func(h *histories) {
		old, restoreQuorum := slices.Clone(h.disks), h.imageOf(nil, false, true)
		var all [][]*disk
		for _, one := range h.hosts {
			h.addDisk(one, "")
			all = append(all, slices.Clone(one.disks))
		}
		h.wait(5 * time.Second)
		if _, _, err := h.operator.Drain(h.ctx, h.numbers(old), true); err != nil {
			t.Error(err)
		}
		h.idle(3 * time.Minute)
		h.write("later", 20)
		h.wait(2 * health.JournalLagMax)
		for _, one := range h.hosts {
			h.power(one, 1)
			h.change(func() { one.disks = one.disks[:1] })
		}
		restoreQuorum()
		for _, one := range h.hosts {
			h.power(one, -1)
		}
		h.startOperator()
		for i, one := range h.hosts {
			h.wait(30 * time.Second)
			h.power(one, 1)
			h.change(func() { one.disks = all[i] })
			h.power(one, -1)
		}
		h.wait(time.Minute)
		if !h.serves() {
			t.Error("the shard still waits for the disks")
		}
		if _, err := h.recoverWith(false); err != nil {
			t.Error(err)
		}
		h.requireAll()
	})
}
