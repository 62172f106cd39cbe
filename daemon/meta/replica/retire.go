package replica

// A replica that was replaced while its host was offline may be all that is left of a forgotten history
// (forked.go). So on a host with a journal, its rows stay until they have been compared with the lineage.
// That includes a replica without a session: an earlier release has written it before the journal began, so
// the replica may have the only copy of its rows. No lineage reaches back to it, so only its own log can
// show that it is not needed.

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// retiredWithin is how long the map may take to retire a replica that was voted out.
const retiredWithin = time.Minute

// errGone says that the rows are removed because the replica was swapped out.
var errGone = errors.New("the replica was swapped out")

// retiredBy reports whether the map says that the replica is not needed any
// more: it knows the id as given out, and no list names it. A map that is older
// than the replica does not know the id.
func retiredBy(m *topology.Map, r *replica) bool {
	if r.id >= m.NextReplica || int(r.shard) >= len(m.Shards) {
		return false
	}
	return !slices.ContainsFunc(m.Shards[r.shard].All(), func(v topology.Replica) bool { return v.ID == r.id })
}

// retire stops the replicas that the map retires, and has their data removed
// when the applier and the log writer have done what they were given.
func (c *core) retire(m *topology.Map) {
	c.replicas = slices.DeleteFunc(c.replicas, func(r *replica) bool {
		if !retiredBy(m, r) {
			return false
		}
		if r.lastMark = r.mark(); r.born.Load() {
			r.lastIndex, r.votedOut = r.core.store.last, r.conf.Load().justRemoved(r.id)
		}
		r.retired.Store(true)
		c.halt(r)
		c.applies = append(c.applies, applyTask{r: r, retire: true})
		r.log.Info("the replica was swapped out; its data is removed unless it may be the only copy", "code", "meta-replica-retired")
		return true
	})
}

// keepOrErase is the last step of a retirement. A replica that Raft has stopped is kept like any other: its rows
// are intact, and Raft may have stopped it because they are of another history.
func (h *Host) keepOrErase(r *replica) error {
	h.update.Lock()
	defer h.update.Unlock()
	delete(h.update.retiring, r.id)
	partial := r.lastMark.Session == 0 && (r.lastIndex == 0 || !r.importing.Load().IsZero())
	if h.cfg.Journal == nil || partial || r.lost.Load() || (*h.byID.Load())[r.id] != nil {
		return h.erase(r)
	}
	h.update.kept[r.id] = r
	loop.Wake(h.retirements)
	return nil
}

// Retired is a replica that the map does not name any more, and whose rows are kept until Erase.
type Retired struct {
	Shard ashlar.ShardID
	ID    ashlar.ReplicaID
	// Mark is that of its last change.
	Mark    journal.Mark
	Lineage journal.Lineage
	// Spare says that its own log shows that it is not needed: it has no change, or it had just been voted out.
	Spare bool
}

// Retired returns those replicas, in the order of their ids.
func (h *Host) Retired() (all []Retired) {
	h.update.Lock()
	defer h.update.Unlock()
	for _, r := range h.update.kept {
		mark, pending := h.lastChange(r)
		unchanged := mark.Index <= firstIndex && !pending
		all = append(all, Retired{r.shard, r.id, mark, r.machine.history.handovers(), unchanged || r.votedOut})
	}
	slices.SortFunc(all, func(a, b Retired) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// justRemoved reports whether a replica has applied, a moment ago, a change of voters that removes it. Then
// the history that has its rows replaced it, and not one that has forgotten them. After a longer time it
// proves nothing: the replica may have served during the change, and then been cut off from the others.
func (s *confSeen) justRemoved(id ashlar.ReplicaID) bool {
	staying := slices.Concat(s.conf.GetVoters(), s.conf.GetLearners(), s.conf.GetLearnersNext())
	// Both clocks count: the monotonic one stops in a suspended machine, and the wall clock can be set back.
	age := max(time.Since(s.applied), time.Since(s.applied.Round(0)))
	return age < retiredWithin && !slices.Contains(staying, uint64(id))
}

// lastChange returns the mark of a retired replica, without the entries at its end that write no row which
// the journal covers. Those are no loss. What the log no longer has counts as a change, and so does
// an entry that is not applied. The mark never passes the applied entry: a later one may not be committed.
// Pending says that such an entry may have a change.
func (h *Host) lastChange(r *replica) (mark journal.Mark, pending bool) {
	mark = r.lastMark
	if last, err := h.lastPending(r.id, mark.Index); err != nil || last != 0 {
		return mark, true
	}
	if h.pin(opView) != nil {
		return mark, false
	}
	defer h.readers.RUnlock()
	it, err := h.db.NewIter(&pebble.IterOptions{LowerBound: logKey(r.id, 0), UpperBound: logKey(r.id, mark.Index+1)})
	if err != nil {
		return mark, false
	}
	defer it.Close()
	for ok := it.Last(); ok && binary.BigEndian.Uint64(it.Key()[prefixBytes:]) == mark.Index; ok = it.Prev() {
		raw, err := it.ValueAndErr()
		if err != nil || len(raw) < 9 {
			break
		}
		mark.Term = binary.LittleEndian.Uint64(raw)
		var txn meta.Txn
		if raftpb.EntryType(raw[8]) == raftpb.EntryNormal && len(raw) > 9 {
			if _, err := decodeCommand(raw[9:], &txn); err != nil || writesCovered(&txn) {
				break
			}
		}
		mark.Index--
	}
	return mark, false
}

// Retirements receives when Retired has another replica.
func (h *Host) Retirements() <-chan struct{} { return h.retirements }

// Erase removes a retired replica.
func (h *Host) Erase(id ashlar.ReplicaID) error {
	h.update.Lock()
	defer h.update.Unlock()
	r := h.update.kept[id]
	if r == nil {
		return nil
	}
	if err := h.pin("meta: erase"); err != nil {
		return err
	}
	defer h.readers.RUnlock()
	if err := h.erase(r); err != nil {
		return err
	}
	delete(h.update.kept, id)
	return nil
}

// reinstate loads a retired replica that the map names again, as one from the data disks can. It returns
// nil if there is none. The caller holds the lock of update.
func (h *Host) reinstate(id ashlar.ReplicaID) (*replica, error) {
	if h.update.kept[id] == nil {
		return nil, nil
	}
	if err := h.pin("meta: open"); err != nil {
		return nil, err
	}
	defer h.readers.RUnlock()
	key := replicaKey(kindBorn, id)
	value, closer, err := h.db.Get(key)
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	delete(h.update.kept, id)
	return h.loadReplica(key, value)
}

// unlisted returns the replicas of a shard that the map does not name, in the order of their ids: the
// retired ones, and those that an older quorum has not given out yet.
func (h *Host) unlisted(shard ashlar.ShardID) []*replica {
	h.update.Lock()
	defer h.update.Unlock()
	var all []*replica
	for _, byID := range []map[ashlar.ReplicaID]*replica{h.update.kept, h.update.retiring, *h.byID.Load()} {
		all = slices.AppendSeq(all, maps.Values(byID))
	}
	all = slices.DeleteFunc(all, func(r *replica) bool { return r.shard != shard || r == (*h.shards.Load())[shard] })
	slices.SortFunc(all, func(a, b *replica) int { return cmp.Compare(a.id, b.id) })
	return all
}

// unlistedPosition responds to wire.BackupRetired with the newest of them that has usable state. One
// without a session comes last. It may have only a part of an import, which the caller must rule out.
func (h *Host) unlistedPosition(ctx context.Context, shard ashlar.ShardID) (reply wire.BackupReply, err error) {
	if h.failed.Load() != nil || h.Damaged() { // none can be read
		return reply, nil
	}
	var best wire.ReplicaPosition
	for _, r := range h.unlisted(shard) {
		p, _, err := h.positionOf(ctx, r)
		if ashlar.Is(err, ashlar.NotFound) {
			continue
		} else if err != nil {
			return reply, err
		}
		leader := cmp.Compare(p.Applied.Session, best.Applied.Session)
		if leader == 0 && p.Applied.Session == 0 {
			leader = cmp.Compare(p.Term, best.Term)
		}
		if cmp.Or(leader, cmp.Compare(p.Reach, best.Reach)) > 0 {
			best, reply = p, wire.BackupReply{Index: uint64(r.id), Page: p.Page()}
		}
	}
	return reply, nil
}

// erase removes everything of a replica, in one batch.
func (h *Host) erase(r *replica) error {
	r.recv.Lock() // no chunk of a snapshot is being put aside
	defer r.recv.Unlock()
	if m := r.machine; m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.gone = true
	}
	batch := h.db.NewBatch()
	defer batch.Close()
	for _, kind := range []byte{kindBorn, kindHard, kindHeard, kindLog, kindLost, kindTrunc, kindApplied, kindMachine, kindHorizon} {
		prefix := replicaKey(kind, r.id)
		if err := batch.DeleteRange(prefix, successor(prefix), nil); err != nil {
			return err
		}
	}
	return batch.Commit(pebble.Sync)
}

// Lost returns the replicas of the map on this host whose data is gone or
// cannot be trusted: they stay silent until new ones take their place.
func (h *Host) Lost() []ashlar.ReplicaID {
	var lost []ashlar.ReplicaID
	all := h.failed.Load() != nil // whoever is to come here is lost, too: it goes elsewhere
	for id, r := range *h.byID.Load() {
		if all || r.lost.Load() || r.failed.Load() {
			lost = append(lost, id)
		}
	}
	slices.Sort(lost)
	return lost
}
