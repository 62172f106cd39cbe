//go:build integration

package simulation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// Replicas that are replaced before any journal has begun, so that no lineage can vouch for them.

var beforeJournal = Shape{Hosts: 4, Zones: 4, Disks: 1, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}, NoJournal: true}

// requireUnlisted waits a minute, and checks which replica a host keeps. 0 is none.
func (h *histories) requireUnlisted(host ashlar.HostID, want ashlar.ReplicaID, when string) {
	h.wait(time.Minute)
	if id := h.unlistedOn(host); id != want {
		h.t.Errorf("%s: host %d keeps replica %d, want %d", when, host, id, want)
	}
}

// piecesOfKeys counts the pieces of the keys with a prefix.
func (h *histories) piecesOfKeys(prefix string) (n int) {
	h.change(func() {
		for _, d := range h.disks {
			for _, r := range d.pieces {
				if strings.HasPrefix(r.Owner.Key, prefix) {
					n++
				}
			}
		}
	})
	return n
}

// requireKeptUntilReleased checks the pieces that only a replaced replica names: they outlast the orphan search,
// and the status says so. After a release they are freed, although the host of the replica restarts.
func (h *histories) requireKeptUntilReleased(prefix string) {
	before := h.piecesOfKeys(prefix)
	h.passDays()
	if left := h.piecesOfKeys(prefix); before == 0 || left != before || !h.shows(health.ReplicaKept) {
		h.t.Errorf("%d of %d pieces are left, with %+v", left, before, h.status.Codes)
	}
	h.release()
	h.restartAll()
	h.passDays()
	if left := h.piecesOfKeys(prefix); left > 0 || h.shows(health.ReplicaKept) {
		h.t.Errorf("after the release, %d pieces are left, with %+v", left, h.status.Codes)
	}
}

func (h *histories) release() {
	if err := h.operator.Release(h.ctx, h.operator.Map().Restore.Backup); err != nil {
		h.t.Error(err)
	}
}

func (h *histories) holderOf(v topology.Replica) *host {
	return h.hostNamed(h.operator.Map().Host(v.Host).Name)
}

// upgrade lets the journal begin.
func (h *histories) upgrade() {
	h.change(func() { h.shape.NoJournal = false })
	h.restartAll()
	h.wait(time.Minute)
}

// moveAway moves a replica of shard 0 to the host that has none.
func (h *histories) moveAway(v topology.Replica) {
	m := h.operator.Map()
	free := slices.IndexFunc(m.Hosts, func(o topology.Host) bool {
		return !slices.ContainsFunc(m.Shards[0].All(), func(v topology.Replica) bool { return v.Host == o.ID })
	})
	if _, _, _, err := h.operator.MoveReplica(h.ctx, 0, m.Host(v.Host).Name, m.Hosts[free].Name); err != nil {
		h.t.Error(err)
	}
}

func TestAReplicaThatMovesBeforeTheJournalIsErased(t *testing.T) {
	runHistories(t, beforeJournal, func(h *histories) {
		for _, v := range h.operator.Map().Shards[0].Replicas { // one of them leads
			h.moveAway(v)
			h.requireUnlisted(v.Host, 0, "after the move")
		}
		if n := len(h.pieces("")); n > 0 {
			t.Errorf("the journal has %d pieces", n)
		}
		h.upgrade()
		h.requireAll()
	})
}

// The other two replicas and the quorum go back to a snapshot, and replace the one that has the later writes.
func TestTheOnlyCopyOfRowsFromBeforeTheJournalIsKept(t *testing.T) {
	for name, upgradeFirst := range map[string]bool{"it returns first": false, "the journal begins first": true} {
		t.Run(name, func(t *testing.T) {
			runHistories(t, beforeJournal, func(h *histories) {
				replicas := h.operator.Map().Shards[0].Replicas
				others, last := []*host{h.holderOf(replicas[0]), h.holderOf(replicas[1])}, h.holderOf(replicas[2])
				restore := h.imageOf(others, false, true)
				h.write("only here", 5)
				h.wait(beforeFlush)
				h.power(last, 1)
				restore()
				h.power(others[0], -1)
				h.power(others[1], -1)
				for i := 0; i < 30 && slices.Contains(h.operator.Map().Shards[0].All(), replicas[2]); i++ {
					h.wait(time.Minute)
				}
				if upgradeFirst {
					h.upgrade()
				}
				forget := h.imageOf(nil, false, true)
				h.change(func() { h.shape.NoJournal = false }) // it returns with this release
				h.power(last, -1)
				h.requireUnlisted(replicas[2].Host, replicas[2].ID, "after its return")
				h.upgrade()
				h.requireUnlisted(replicas[2].Host, replicas[2].ID, "after the upgrade")
				if upgradeFirst { // the quorum goes back to before the host's request
					forget()
					h.idle(10 * time.Minute)
				}
				h.requireKeptUntilReleased("only here")
				h.requireUnlisted(replicas[2].Host, replicas[2].ID, "after the release")
			})
		})
	}
}
