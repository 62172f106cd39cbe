package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/wire"
)

// A shard that continues from one replica.
//
// Raft cannot remove a majority that is lost. When an operator has the map name a survivor, that
// replica drops the others from its configuration in memory, elects itself and so commits its
// whole log. Then it appends a change that does the same whenever it is replayed. No other
// replica applies that entry: those that are added later start from a snapshot.

// aloneBytes is the length of the context of that change: the order of the list, and a mark.
const aloneBytes = 9

// alone reports whether the replica is to continue without the others. A map from before this
// run of the host, or before a later list, does not decide that.
func (c *core) alone(r *replica) bool {
	rc := &r.core
	return rc.survivor && rc.confMoved <= rc.moved && rc.store.last > 0 && c.current()
}

// survive takes the next step of a survivor.
func (c *core) survive(r *replica) {
	rc := &r.core
	if !c.alone(r) {
		return
	}
	rc.dropOthers(r.id)
	if r.leading.Load() && rc.confMoved < rc.moved && rc.leadTicks%changingTicks == 0 {
		change := single(raftpb.ConfChangeAddNode, uint64(r.id))
		change.Context = append(binary.LittleEndian.AppendUint64(nil, uint64(rc.moved)), 1)
		if rc.node.ProposeConfChange(change) == nil { // else at a later tick
			r.log.Warn("the replica continues without the others, as an operator commanded", "code", "meta-survivor", "last", rc.store.last)
		}
	}
}

func single(t raftpb.ConfChangeType, id uint64) *raftpb.ConfChangeV2 {
	return &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: t.Enum(), NodeId: new(id)}}}
}

// dropOthers makes self the only member.
func (rc *replicaCore) dropOthers(self ashlar.ReplicaID) *raftpb.ConfState {
	if len(rc.node.Status().Config.Voters[1]) > 0 {
		rc.node.ApplyConfChange(&raftpb.ConfChangeV2{}) // leaves the joint configuration
	}
	conf := rc.node.ApplyConfChange(single(raftpb.ConfChangeAddNode, uint64(self)))
	for _, id := range slices.Concat(conf.GetVoters(), conf.GetLearners()) {
		if id != uint64(self) {
			conf = rc.node.ApplyConfChange(single(raftpb.ConfChangeRemoveNode, id))
		}
	}
	return conf
}

// position responds to wire.BackupPosition, if the shard could continue from this host's replica.
func (h *Host) position(ctx context.Context, shard ashlar.ShardID) (wire.BackupReply, error) {
	const op = "meta: position"
	if h.Damaged() {
		return wire.BackupReply{}, ashlar.E(op, h.cfg.Dir, ashlar.Corrupt, errors.New("the metadata store is damaged"))
	}
	r := (*h.shards.Load())[shard]
	if r == nil {
		return wire.BackupReply{}, &wire.NoReplica{Shard: shard}
	}
	p, last, err := h.positionOf(ctx, r)
	return wire.BackupReply{Index: last, Page: p.Page()}, err
}

// positionOf also returns the end of the replica's log. It is NotFound if that has no usable state.
func (h *Host) positionOf(ctx context.Context, r *replica) (p wire.ReplicaPosition, last uint64, err error) {
	const op = "meta: position"
	found := make(chan wire.ReplicaPosition, 1)
	err = h.onCore(ctx, op, r, func(*core) error {
		at := wire.ReplicaPosition{Applied: r.lastMark, Reach: r.lastIndex}
		if r.born.Load() && !r.retired.Load() {
			at = wire.ReplicaPosition{Applied: r.mark(), Reach: r.core.store.last}
		}
		stopped := r.failed.Load() && !r.retired.Load() // a retired one is only read
		if at.Reach == 0 || r.lost.Load() || stopped || !r.importing.Load().IsZero() {
			return ashlar.E(op, r.String(), ashlar.NotFound, errors.New("the replica has no usable state"))
		}
		at.Lineage, at.Forked = r.machine.history.handovers(), r.machine.history.forked.Load()
		found <- at
		return nil
	})
	if err != nil {
		return p, 0, err
	}
	p = <-found
	if p.Pending, err = h.lastPending(r.id, p.Applied.Index); err != nil {
		return p, 0, err
	}
	if r.retired.Load() {
		p.Applied, _ = h.lastChange(r)
	}
	last = p.Reach
	reach, _, err := h.reach(r, last)
	p.Reach, p.Term = reach.Index, max(reach.Term, p.Applied.Term)
	return p, last, err
}
