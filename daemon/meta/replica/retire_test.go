package replica

import (
	"context"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func TestOnlyAMapThatKnowsAReplicaRetiresIt(t *testing.T) {
	m := &topology.Map{NextReplica: 4, Shards: []topology.Shard{{Replicas: []topology.Replica{{ID: 1}}, Leaving: []topology.Replica{{ID: 2}}}}}
	for _, tc := range []struct {
		shard ashlar.ShardID
		id    ashlar.ReplicaID
		want  bool
	}{{0, 1, false}, {0, 2, false}, {0, 3, true}, {0, 4, false}, {1, 3, false}} {
		if got := retiredBy(m, &replica{shard: tc.shard, id: tc.id}); got != tc.want {
			t.Errorf("%+v: %t", tc, got)
		}
	}
}

// list gives shard 0 these replicas, without a step between.
func (c *stepped) list(replicas ...topology.Replica) {
	c.edit(func(_ *topology.Map, sh *topology.Shard) { sh.Replicas = replicas })
}

func (h *steppedHost) keysOf(id ashlar.ReplicaID) (n int) {
	for kind := range 256 {
		n += h.stored(replicaKey(byte(kind), id))
	}
	return n
}

func TestARetiredReplicaIsKeptOnlyIfItMayHoldAnotherHistory(t *testing.T) {
	for _, why := range []string{"kept", "no journal", "no session", "importing", "lost", "failed"} {
		c := newStepped(t, 2, 1)
		if why != "no journal" {
			c.withJournal()
		}
		h := c.begin()
		switch why {
		case "no session":
			h.put("from before the journal")
		case "importing":
			c.edit(func(_ *topology.Map, sh *topology.Shard) { sh.Import = ashlar.ID{1} })
		default:
			must(t, h.commit(putting(journal.SessionRow(5))))
		}
		r := h.r()
		r.lost.Store(why == "lost")
		r.failed.Store(why == "failed")
		c.list(replicaOf(2))
		if kept := why == "kept" || why == "no session" || why == "failed"; (len(h.Retired()) == 1) != kept || signalled(h.Retirements()) != kept || (h.keysOf(1) > 0) != kept || r.leading.Load() {
			t.Errorf("%s: retired %v with %d keys", why, h.Retired(), h.keysOf(1))
		}
		if reply, err := h.backup(wire.BackupRequest{Step: wire.BackupRetired}); err != nil || int(reply.Index) != len(h.Retired()) {
			t.Errorf("%s: a recovery is offered replica %d: %v", why, reply.Index, err)
		}
		must(t, h.Erase(1), h.Erase(1))
		_, errRow := h.row("", r, []byte("k"))
		_, errRows := h.rows(t.Context(), "", r, &meta.ScanRequest{})
		if !isNotLeader(errRow) || !isNotLeader(errRows) || len(h.Retired())+len(h.unlisted(0)) > 0 {
			t.Errorf("%s: the erased replica is read as %v and %v", why, errRow, errRows)
		}
		h.powerCut()
		must(t, h.open())
		if h.keysOf(1) > 0 {
			t.Errorf("%s: %d keys are left", why, h.keysOf(1))
		}
	}
}

func TestARetiredReplicaServesAgainIfTheMapNamesIt(t *testing.T) {
	c := newStepped(t, 2, 1).withJournal()
	h := c.begin()
	must(t, h.commit(putting(journal.SessionRow(5))))
	h.put("k")
	c.list(replicaOf(2))
	if h.tenure.Listed() {
		t.Error("it is still listed")
	}
	c.list(replicaOf(1))
	must(t, h.Erase(1))
	h.lead()
	must(t, h.get("k"))
}

func TestAReplicaThatNeverStartedIsRetired(t *testing.T) {
	h := unanswered(t)
	h.c.list(replicaOf(2))
	if h.r() != nil || len(h.unlisted(0)) > 0 {
		t.Errorf("%v are left", h.unlisted(0))
	}
}

func TestEntriesThatChangeNoRowAreNoLoss(t *testing.T) {
	h := newStepped(t, 1, 1).begin()
	for _, tc := range []struct {
		log     string
		applied uint64
		want    journal.Mark
	}{
		{"2ww", 11, journal.Mark{Term: 2, Index: 11}},
		{"2w3ecln", 14, journal.Mark{Term: 2, Index: 10}},
		{"2wu3e", 12, journal.Mark{Term: 2, Index: 11}},
		{"2w3de", 12, journal.Mark{Term: 3, Index: 11}},
		{"3el", 11, journal.Mark{Term: 3, Index: 9}},
		{"2w3el", 11, journal.Mark{Term: 2, Index: 10}},
		{"2w3ew", 11, journal.Mark{Term: 3, Index: 11}}, // the last write may have been acknowledged
		{"2w3ed", 11, journal.Mark{Term: 3, Index: 11}},
		{"2e", 12, journal.Mark{Term: 3, Index: 12}},
	} {
		r := &replica{id: 7, lastMark: journal.Mark{Term: 3, Index: tc.applied}}
		h.writeLog(r.id, tc.log)
		if got, _ := h.lastChange(r); got != tc.want {
			t.Errorf("%q, applied to %d: %v, want %v", tc.log, tc.applied, got, tc.want)
		}
	}
}

func TestARetiredReplicaWithoutAChangeIsSpare(t *testing.T) {
	for _, change := range []string{"none", "applied", "pending"} {
		c := newStepped(t, 2, 1).withJournal()
		h := c.begin()
		switch change {
		case "applied":
			h.put("k")
		case "pending": // after a restart, not even the election is applied
			h.holdApply = true
			h.propose(simplePut("k", "v"))
			h.r().core.store.applied = firstIndex
		}
		h.holdApply = change == "pending"
		c.list(replicaOf(2))
		h.holdApply = false
		c.settle()
		if len(h.Retired()) != 1 || h.Retired()[0].Spare != (change == "none") {
			t.Errorf("change %s: %+v", change, h.Retired())
		}
	}
}

func TestOnlyARecentRemovalShowsThatAReplicaIsSpare(t *testing.T) {
	joint := &raftpb.ConfState{Voters: []uint64{2, 3}, VotersOutgoing: []uint64{1, 2}, Learners: []uint64{4}, LearnersNext: []uint64{5}}
	for when, applied := range map[string]time.Time{"now": time.Now(), "earlier": time.Now().Add(-retiredWithin), "before a restart": {}} {
		for id := ashlar.ReplicaID(1); id <= 5; id++ {
			if got := (&confSeen{conf: joint, applied: applied}).justRemoved(id); got != (id == 1 && when == "now") {
				t.Errorf("replica %d, applied %s: removed is %t", id, when, got)
			}
		}
	}
}

// A leader that was cut off has the longer log, and its successor the acknowledged changes.
func TestTermsOrderUnlistedReplicasWithoutASession(t *testing.T) {
	for _, laterTermFirst := range []bool{false, true} {
		c := newStepped(t, 1, 1).withJournal()
		h := c.begin()
		want := uint64(0)
		for i, laterTerm := range []bool{laterTermFirst, !laterTermFirst} {
			id := ashlar.ReplicaID(10 + i)
			c.list(topology.Replica{ID: id, Host: 1})
			h.lead()
			if laterTerm {
				h.restart()
				h.lead()
				h.put("acknowledged")
				want = uint64(id)
			} else {
				h.put(slices.Repeat([]string{"k"}, 9)...)
			}
			c.edit(func(_ *topology.Map, sh *topology.Shard) { sh.Replicas = nil })
		}
		if reply, err := h.backup(wire.BackupRequest{Step: wire.BackupRetired}); err != nil || reply.Index != want {
			t.Errorf("replica %d is offered, want %d: %v", reply.Index, want, err)
		}
	}
}

// Each replica starts the shard again on host 1, and is then replaced.
func TestARecoveryIsOfferedTheNewestUnlistedReplica(t *testing.T) {
	c := newStepped(t, 1, 1).withJournal()
	h := c.begin()
	h.put("from before the journal")
	retired := []ashlar.ReplicaID{1}
	for i, tc := range []struct {
		session uint64
		writes  int
		best    uint64
	}{{0, 9, 10}, {5, 1, 11}, {5, 2, 12}, {5, 2, 12}, {4, 9, 12}, {6, 0, 15}, {7, 0, 15}, {0, 0, 15}} {
		id := ashlar.ReplicaID(10 + i)
		c.list(topology.Replica{ID: id, Host: 1})
		h.lead()
		if tc.session != 0 {
			must(t, h.commit(putting(journal.SessionRow(tc.session))))
		}
		retired = append(retired, id)
		h.put(slices.Repeat([]string{"k"}, tc.writes)...)
		if tc.session == 7 {
			c.edit(func(_ *topology.Map, sh *topology.Shard) { sh.Import = ashlar.ID{1} })
		} else if reply, err := h.backup(wire.BackupRequest{Step: wire.BackupRetired}); err != nil || reply.Index == uint64(id) {
			t.Errorf("the listed replica %d is offered: %v", id, err)
		}
		c.edit(func(_ *topology.Map, sh *topology.Shard) { sh.Replicas, sh.Import = nil, ashlar.ID{} })
		if reply, err := h.backup(wire.BackupRequest{Step: wire.BackupRetired}); err != nil || reply.Index != tc.best {
			t.Errorf("after replica %d: replica %d is offered, want %d: %v", id, reply.Index, tc.best, err)
		}
	}
	for range 10 { // they come from maps
		if got := h.Retired(); !slices.EqualFunc(got, retired, func(r Retired, id ashlar.ReplicaID) bool { return r.ID == id }) {
			t.Fatalf("retired: %+v, want %v", got, retired)
		}
		if got := h.unlisted(0); !slices.EqualFunc(got, retired, func(r *replica, id ashlar.ReplicaID) bool { return r.id == id }) || len(h.unlisted(1)) > 0 {
			t.Fatalf("unlisted: %v, want %v", got, retired)
		}
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := h.unlistedPosition(ended, 0); !ashlar.Is(err, ashlar.Unavailable) {
		t.Errorf("a call that has ended: %v", err)
	}
	h.hasDamage.Store(true)
	if reply, err := h.backup(wire.BackupRequest{Step: wire.BackupRetired}); err != nil || reply.Index != 0 {
		t.Errorf("a damaged store offers replica %d: %v", reply.Index, err)
	}
}

func TestPositionOfAReplica(t *testing.T) {
	c := newStepped(t, 2, 1).withJournal()
	h := c.begin()
	lineage := journal.Lineage{{From: journal.Mark{Session: 4}, To: 5}}
	must(t, h.commit(putting(journal.SessionRow(5), lineage.Row())))
	h.put("k") // entry 4
	h.restart()
	h.lead() // entry 5, of term 3
	check := func(step wire.BackupStep, index uint64, want wire.ReplicaPosition) {
		t.Helper()
		reply, err := h.backup(wire.BackupRequest{Step: step})
		got := wire.PositionOf(reply)
		if err != nil || reply.Index != index || got.Applied != want.Applied || got.Reach != want.Reach || got.Pending != want.Pending || len(got.Lineage) != 1 {
			t.Errorf("index %d and %+v, want %d and %+v: %v", reply.Index, got, index, want, err)
		}
	}
	check(wire.BackupPosition, 5, wire.ReplicaPosition{Applied: journal.Mark{Session: 5, Term: 3, Index: 5}, Reach: 4, Term: 3})
	c.list(replicaOf(2))
	check(wire.BackupRetired, 1, wire.ReplicaPosition{Applied: journal.Mark{Session: 5, Term: 2, Index: 4}, Reach: 4, Term: 2})
	if _, err := h.backup(wire.BackupRequest{Step: wire.BackupPosition}); !isNoReplica(err) {
		t.Errorf("without a listed replica: %v", err)
	}
	c.list(replicaOf(1))
	h.lead()
	h.holdApply = true
	h.propose(simplePut("k", "pending"))
	check(wire.BackupPosition, 7, wire.ReplicaPosition{Applied: journal.Mark{Session: 5, Term: 4, Index: 6}, Reach: 7, Pending: 7, Term: 4})
	_, errPin := h.backup(wire.BackupRequest{Step: wire.BackupPinLog, Start: binary.LittleEndian.AppendUint64(nil, 1)})
	if reply, err := h.backup(wire.BackupRequest{Step: wire.BackupExport, Start: []byte("k")}); errPin != nil || err != nil || string(reply.Page.Rows[0].Value) != "pending" {
		t.Errorf("a recovery reads %+v: %v, %v", reply.Page, errPin, err)
	}
	must(t, h.db.Set(logKey(1, 8), nil, pebble.NoSync))
	if _, err := h.backup(wire.BackupRequest{Step: wire.BackupPosition}); err == nil {
		t.Error("a damaged entry that is not applied is overlooked")
	}
	h.r().lost.Store(true)
	if _, err := h.backup(wire.BackupRequest{Step: wire.BackupPosition}); !ashlar.Is(err, ashlar.NotFound) {
		t.Errorf("a lost replica: %v", err)
	}
}

func TestARetiredReplicaAsksNobody(t *testing.T) {
	h := unanswered(t)
	h.sent = nil
	h.c.list(replicaOf(2), replicaOf(3), replicaOf(4))
	if len(h.sent) > 0 {
		t.Errorf("it sends %+v", h.sent)
	}
}
