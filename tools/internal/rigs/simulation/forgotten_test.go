//go:build integration

package simulation

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// imageOfJournal returns a function that sets the journal back on all disks, and leaves the objects' pieces.
func (h *histories) imageOfJournal() (restore func()) {
	images := map[*disk]map[segment.Key]*segment.Record{}
	for _, d := range h.disks {
		h.change(func() { images[d] = maps.Clone(d.pieces) })
	}
	return func() {
		h.change(func() {
			for _, d := range h.disks {
				for key := range d.pieces {
					if key.Stripe.IsJournal() {
						d.drop(key)
					}
				}
				for key, r := range images[d] {
					if key.Stripe.IsJournal() {
						d.put(r)
					}
				}
			}
		})
	}
}

// The quorum and the journal go back to before a replica moved, and only the new replica has the last writes.
// Without a journal, it has them from before an upgrade.
func TestRecoveryContinuesFromAReplicaThatTheMapLacks(t *testing.T) {
	shape := Shape{Hosts: 4, Zones: 4, Disks: 1, Large: ashlar.Code{K: 1, M: 3}, Small: ashlar.Code{K: 1, M: 3}}
	for n := range 8 {
		retired, oldReplica := n&1 != 0, n&2 != 0
		shape.NoJournal = n&4 != 0
		t.Run(fmt.Sprintf("retired=%t,oldReplica=%t,noJournal=%t", retired, oldReplica, shape.NoJournal), func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				m := h.operator.Map()
				holder := func(i int) *host { return h.hostNamed(m.Host(m.Shards[0].Replicas[i].Host).Name) }
				wiped, lagging, from := holder(0), holder(1), holder(2)
				to := h.hosts[slices.IndexFunc(h.hosts, func(o *host) bool { return o != wiped && o != lagging && o != from })]
				restoreQuorum, restoreJournal := h.imageOf(nil, false, true), h.imageOfJournal()
				if _, _, _, err := h.operator.MoveReplica(h.ctx, 0, from.name, to.name); err != nil {
					t.Error(err)
				}
				h.wait(time.Minute)
				h.power(lagging, 1)
				h.wait(15 * time.Second)
				h.write("lost", 10)
				for _, one := range []*host{wiped, from, to} {
					h.power(one, 1)
				}
				h.change(func() {
					wiped.eraseState()
					if !oldReplica {
						lagging.eraseState()
						h.wipe(lagging)
					}
					h.wipe(wiped)
				})
				restoreJournal()
				restoreQuorum()
				if shape.NoJournal {
					h.change(func() { h.shape.NoJournal = false })
				}
				for _, one := range h.hosts {
					h.power(one, -1)
				}
				h.wait(30 * time.Second)
				if retired { // as a recovery does that finds the journal of a further shard
					saved := h.operator.Map().Clone()
					saved.NextReplica += 1 << 32
					if _, err := h.operator.Adopt(h.ctx, saved); err != nil {
						t.Error(err)
					}
					h.wait(time.Minute)
				}
				if !h.shows(health.ShardsUnavailable) {
					t.Errorf("status: %+v", h.status.Codes)
				}
				unproven := shape.NoJournal && (!oldReplica || retired) // nothing shows that it is recent, and not abandoned
				if report, err := h.recoverWith(unproven); err != nil || !strings.HasSuffix(report.Shards[0].Source, to.name) {
					t.Errorf("recovery: %+v, %v", report, err)
				}
				h.requireAll()
				if sh := h.operator.Map().Shards[0]; len(sh.Replicas) != topology.ShardReplicas {
					t.Errorf("the shard has not healed: %+v", sh)
				}
				if shape.NoJournal && oldReplica {
					h.requireKeptAfterRelease(m.Shards[0].Replicas[1])
				}
			})
		})
	}
}

// requireKeptAfterRelease checks what becomes of a dropped replica that has no session to compare.
func (h *histories) requireKeptAfterRelease(dropped topology.Replica) {
	h.requireUnlisted(dropped.Host, dropped.ID, "after the recovery")
	h.release()
	h.requireUnlisted(dropped.Host, dropped.ID, "after the release")
}

// blockMaps makes the disks fail the writes of cluster maps.
func (h *histories) blockMaps(block bool) {
	h.change(func() {
		h.reject = func(r *segment.Record) error {
			if block && r.Stripe.IsJournal() && strings.HasPrefix(r.Owner.Key, "map/") {
				return errStalled
			}
			return nil
		}
	})
}

// The quorum goes back to before a change of replicas, which has not reached the map on the disks.
func TestRecoveryOfAQuorumThatForgotOnlyReplicas(t *testing.T) {
	code := ashlar.Code{K: 1, M: 1}
	for _, test := range []struct {
		change string
		hosts  int
	}{{"add", 1}, {"add", 2}, {"add and wipe", 2}, {"move", 4}, {"wipe", 3}} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s,hosts=%d,restart=%t", test.change, test.hosts, restart), func(t *testing.T) {
				runHistories(t, Shape{Hosts: test.hosts, Zones: 1, Disks: 2, Large: code, Small: code}, func(h *histories) {
					restoreQuorum, m := h.imageOf(nil, false, true), h.operator.Map()
					h.blockMaps(true)
					switch last := h.hosts[len(h.hosts)-1]; test.change {
					case "add", "add and wipe":
						h.addHost(last.zone, 1)
					case "wipe":
						h.power(last, 1)
						h.change(func() { last.eraseState(); h.wipe(last) })
						h.power(last, -1)
					case "move":
						to := slices.IndexFunc(m.Hosts, func(o topology.Host) bool {
							return !slices.ContainsFunc(m.Shards[0].Replicas, func(r topology.Replica) bool { return r.Host == o.ID })
						})
						if _, _, _, err := h.operator.MoveReplica(h.ctx, 0, m.Host(m.Shards[0].Replicas[2].Host).Name, m.Hosts[to].Name); err != nil {
							t.Error(err)
						}
					}
					h.wait(20 * time.Second)
					restoreQuorum()
					h.startOperator()
					second := h.hosts[1]
					if test.change == "add and wipe" { // the majority needs the forgotten replica
						h.power(second, 1)
						h.change(func() { second.eraseState(); h.wipe(second) })
						h.power(second, -1)
					}
					h.blockMaps(false)
					if restart {
						h.restartAll()
					}
					h.wait(30 * time.Second)
					if !h.shows(health.QuorumOutdated) && !h.shows(health.ShardsUnavailable) {
						t.Errorf("status: %+v", h.status.Codes)
					}
					if _, err := h.recoverWith(false); err != nil {
						t.Error(err)
					}
					h.write("later", 3)
					h.requireAll()
					if sh := h.operator.Map().Shards[0]; len(sh.Replicas) != min(len(h.hosts), topology.ShardReplicas) || sh.Changing() {
						t.Errorf("the shard has not healed: %+v", sh)
					}
				})
			})
		}
	}
}

// The old map names the metadata stores from before the restore of a backup.
func TestRecoveryOfAQuorumThatForgotARestore(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		restoreQuorum := h.imageOf(nil, false, true)
		var stream bytes.Buffer
		if _, err := backup.Create(h.ctx, backup.Cluster{Maps: h.operator.Map, Dial: h.operatorsHosts.Shards}, &stream); err != nil {
			t.Error(err)
		}
		h.eraseQuorum()
		if err := h.restore(h.ctx, stream.Bytes()); err != nil {
			t.Error(err)
		}
		h.wait(30 * time.Second)
		h.write("later", 3)
		h.wait(2 * health.JournalLagMax)
		run := h.operator.Map().Restore.Run
		restoreQuorum()
		h.startOperator()
		h.wait(time.Minute)
		if _, err := h.recoverWith(false); err != nil || h.operator.Map().Restore.Run != run {
			t.Errorf("the map has the restore %v, not %v: %v", h.operator.Map().Restore.Run, run, err)
		}
		h.requireAll()
	})
}

// A recovery adds a shard that only has a journal to the map, with new replicas. That retires the real ones.
func TestRecoveryContinuesAShardThatBothMapsLack(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		restoreQuorum, restoreJournal := h.imageOf(nil, false, true), h.imageOfJournal()
		if _, err := h.operator.AddShards(h.ctx, 2); err != nil {
			t.Error(err)
		}
		h.wait(30 * time.Second)
		added := map[*disk][]*segment.Record{}
		h.change(func() {
			for _, d := range h.disks {
				for _, r := range d.pieces {
					if stream, ok := journal.ParseKey(r.Owner.Key); r.Stripe.IsJournal() && ok && stream.Shard == 1 {
						added[d] = append(added[d], r)
					}
				}
			}
		})
		row := meta.Put{Key: []byte("T1"), Value: []byte("only in the replicas")}
		if err := h.rows.Commit(h.ctx, 1, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{row}}); err != nil {
			t.Error(err)
		}
		for _, one := range h.hosts {
			h.power(one, 1)
		}
		restoreJournal()
		restoreQuorum()
		h.change(func() {
			for _, d := range h.disks {
				for _, r := range added[d] {
					d.put(r)
				}
			}
		})
		for _, one := range h.hosts {
			h.power(one, -1)
		}
		h.wait(30 * time.Second)
		if _, err := h.recoverWith(true); err != nil {
			t.Error(err)
		}
		if got, err := h.rows.Get(h.ctx, 1, row.Key); err != nil || string(got.Value) != string(row.Value) {
			t.Errorf("the acknowledged row is %q: %v", got.Value, err)
		}
		h.requireAll()
	})
}
