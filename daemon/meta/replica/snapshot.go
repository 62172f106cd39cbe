package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/wire"
)

const (
	// snapshotSendsMax bounds the snapshots that a host sends at a time.
	snapshotSendsMax = 2
	// snapshotChunkBytes is about the size of a chunk; one row may be larger.
	snapshotChunkBytes = 1 * ashlar.MiB
	// snapshotChunkTimeout bounds one try at sending a chunk.
	snapshotChunkTimeout = 20 * time.Second
)

// staged is a snapshot whose rows are on disk under a generation of their own,
// waiting for raft's word.
type staged struct{ state appliedState }

// receiver collects the chunks of one snapshot.
type receiver struct {
	sync.Mutex
	id         uint64
	nextSeq    uint32
	generation uint32 // where the rows go; the highest that was ever used
	open       bool
}

// startSnapshot sends the state to a replica that needs what the log has no
// more. Raft is told how it ended; a refusal makes it try again later.
func (c *core) startSnapshot(r *replica, m *raftpb.Message) {
	rc, to := &r.core, m.GetTo()
	host := rc.peers[ashlar.ReplicaID(to)]
	// The receiver ignores a snapshot whose configuration does not name it yet. A damaged store sends
	// none: each try would read up to the damage again.
	if host == 0 || c.h.Damaged() || !c.mayOverwrite(r, m) || r.machine.applied.Load() < r.conf.Load().index || !c.h.takeSnapshotSend() {
		// Not from within the handling of this very message.
		c.h.events.put(0, event{kind: eventCall, call: func(c *core) { c.snapshotEnded(r, to, errors.New("busy")) }})
		return
	}
	ctx, cancel := context.WithCancel(c.h.ctx)
	f := rc.follower(to)
	f.release()
	up := &catchUp{index: m.GetSnapshot().GetMetadata().GetIndex(), progressAt: rc.ticks, cancel: cancel}
	f.catchUp = up
	sent := func(bytes int) {
		c.h.events.put(0, event{kind: eventCall, call: func(*core) { up.bytes, up.progressAt = up.bytes+uint64(bytes), rc.ticks }})
	}
	r.log.Info("sending a snapshot", "code", "meta-snapshot", "to", host)
	c.h.done.Go(func() {
		defer cancel()
		err := c.h.sendSnapshot(ctx, r, host, m, sent)
		<-c.h.snapshotSends
		if err != nil {
			r.log.Warn("a snapshot did not arrive", "code", "meta-snapshot-failed", "to", host, "error", err)
		}
		c.h.events.put(0, event{kind: eventCall, call: func(c *core) {
			up.cancel = nil
			if f.catchUp == up && err != nil {
				f.release()
			}
			if rc.followers[to] == f && (f.catchUp == nil || f.catchUp == up) { // else raft waits for another one
				c.snapshotEnded(r, to, err)
			}
		}})
	})
}

func (h *Host) takeSnapshotSend() bool {
	select {
	case h.snapshotSends <- struct{}{}:
		return true
	default:
		return false
	}
}

func (c *core) snapshotEnded(r *replica, to uint64, err error) {
	if r.core.node == nil {
		return
	}
	status := raft.SnapshotFinish
	if err != nil {
		status = raft.SnapshotFailure
	}
	c.guard(r, func() { r.core.node.ReportSnapshot(to, status) })
	c.mark(r)
}

// sendSnapshot reads the state at one moment, which may be later than the one
// that raft named, and sends it in chunks. Sent is told of each that has arrived.
func (h *Host) sendSnapshot(ctx context.Context, r *replica, host ashlar.HostID, m *raftpb.Message, sent func(bytes int)) error {
	snap := h.db.NewSnapshot()
	defer snap.Close()
	raw, closer, err := snap.Get(replicaKey(kindApplied, r.id))
	if err != nil {
		return err
	}
	state, err := decodeAppliedState(raw)
	closer.Close()
	if err != nil {
		return err
	}
	next := machinePrefix(r.id, state.generation)
	end := successor(next)
	chunk := &wire.SnapshotChunk{Shard: r.shard, From: r.id, To: ashlar.ReplicaID(m.GetTo()), ID: rand.Uint64()}
	for ; next != nil; chunk.Seq++ {
		if chunk.Rows, next, err = readChunk(snap, next, end); err != nil {
			return err
		}
		if next == nil {
			if chunk.Last, err = lastMessage(m, &state); err != nil {
				return err
			}
		}
		if err := h.sendChunk(ctx, host, chunk); err != nil {
			return err
		}
		sent(len(chunk.Rows))
	}
	return nil
}

// readChunk returns the rows of one chunk, and the key of the next or nil. An iterator that
// lived as long as the transfer would keep every file that compactions replace meanwhile.
func readChunk(snap *pebble.Snapshot, start, end []byte) (rows, next []byte, err error) {
	it, err := snap.NewIter(&pebble.IterOptions{LowerBound: start, UpperBound: end})
	if err != nil {
		return nil, nil, err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if len(rows) >= snapshotChunkBytes {
			return rows, bytes.Clone(it.Key()), nil
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return nil, nil, err
		}
		rows = appendBytes(appendBytes(rows, it.Key()[machineBytes:]), value)
	}
	return rows, nil, it.Error()
}

// lastMessage is raft's message, made to fit the state that was really sent.
func lastMessage(m *raftpb.Message, state *appliedState) (*raftpb.Message, error) {
	data, err := state.encode()
	if err != nil {
		return nil, err
	}
	last := proto.Clone(m).(*raftpb.Message)
	last.Snapshot = &raftpb.Snapshot{Data: data, Metadata: &raftpb.SnapshotMetadata{
		ConfState: state.conf, Index: new(state.index), Term: new(state.term),
	}}
	return last, nil
}

// sendChunk repeats a chunk that may not have arrived, until ctx ends: the transfer of a large
// shard must outlive a short interruption. The first one has nothing to lose.
func (h *Host) sendChunk(ctx context.Context, host ashlar.HostID, chunk *wire.SnapshotChunk) error {
	for {
		try, cancel := context.WithTimeout(ctx, snapshotChunkTimeout)
		err := h.cfg.Transport.SendSnapshot(try, host, chunk)
		cancel()
		if chunk.Seq == 0 || !ashlar.Is(err, ashlar.Unavailable) && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if ashlar.Sleep(ctx, watchTicks*h.cfg.Tick) != nil {
			return err
		}
	}
}

// InstallSnapshot implements wire.Shards: it puts the rows aside on disk and,
// with the last chunk, hands the snapshot to raft.
func (h *Host) InstallSnapshot(ctx context.Context, chunk *wire.SnapshotChunk) error {
	const op = "meta: install snapshot"
	if err := h.usable(ctx, op); err != nil {
		return err
	}
	if err := h.pin(op); err != nil {
		return err
	}
	defer h.readers.RUnlock()
	r := (*h.byID.Load())[chunk.To]
	if r == nil || r.shard != chunk.Shard || !r.born.Load() {
		return &wire.NoReplica{Shard: chunk.Shard}
	}
	r.recv.Lock()
	defer r.recv.Unlock()
	if r.retired.Load() {
		return &wire.NoReplica{Shard: chunk.Shard}
	}
	if rv := &r.recv; chunk.Seq > 0 {
		switch {
		case rv.id == chunk.ID && rv.nextSeq == chunk.Seq+1:
			return nil // the response was lost
		case !rv.open || rv.id != chunk.ID || rv.nextSeq != chunk.Seq:
			return ashlar.E(op, r.String(), ashlar.Stale, fmt.Errorf("chunk %d of transfer %x is out of order", chunk.Seq, chunk.ID))
		}
	}
	if err := h.stage(r, chunk); err != nil {
		r.recv.open = false
		return ashlar.E(op, r.String(), ashlar.KindOf(err), err)
	}
	r.recv.nextSeq++
	if chunk.Last == nil {
		return nil
	}
	r.recv.open = false
	state, err := decodeAppliedState(chunk.Last.GetSnapshot().GetData())
	if err != nil || state.index != chunk.Last.GetSnapshot().GetMetadata().GetIndex() {
		return ashlar.E(op, r.String(), ashlar.Invalid, errors.New("the snapshot's state does not decode"))
	}
	state.generation = r.recv.generation
	last := proto.Clone(chunk.Last).(*raftpb.Message)
	last.Snapshot.Data = nil // it is in state; raft need not carry it
	h.events.put(0, event{kind: eventCall, call: func(c *core) {
		c.guard(r, func() { c.takeSnapshot(r, &staged{state: state}, last) })
	}})
	return nil
}

func (c *core) takeSnapshot(r *replica, s *staged, m *raftpb.Message) {
	if r.core.node == nil || m.GetFrom() == 0 {
		return
	}
	// What raft was told before must be handled first: it may hold an older one.
	c.advance(r)
	r.core.staged = s
	c.step(r, m)
	c.advance(r)
}

// stage writes the chunk's rows under the generation of the transfer.
func (h *Host) stage(r *replica, chunk *wire.SnapshotChunk) error {
	rv := &r.recv
	batch := h.db.NewBatch()
	defer batch.Close()
	if chunk.Seq == 0 {
		h.applyMu.Lock()
		current := r.machine.state.generation
		h.applyMu.Unlock()
		if rv.open {
			// The transfer before was given up.
			prefix := machinePrefix(r.id, rv.generation)
			if err := batch.DeleteRange(prefix, successor(prefix), nil); err != nil {
				return err
			}
		}
		rv.id, rv.nextSeq, rv.open = chunk.ID, 0, true
		rv.generation = max(rv.generation, current) + 1
	}
	d := decoder{rest: chunk.Rows}
	for len(d.rest) > 0 {
		key, value := d.bytes(), d.bytes()
		if d.bad {
			return ashlar.E("meta", "", ashlar.Invalid, errors.New("a chunk that does not decode"))
		}
		full := append(machinePrefix(r.id, rv.generation), key...)
		if err := batch.Set(full, value, nil); err != nil {
			return err
		}
	}
	return batch.Commit(pebble.NoSync)
}

// decodeConfChange reads a configuration change from its log entry.
func decodeConfChange(e *raftpb.Entry) (raftpb.ConfChangeI, error) {
	switch e.GetType() {
	case raftpb.EntryConfChange:
		cc := new(raftpb.ConfChange)
		return cc, proto.Unmarshal(e.GetData(), cc)
	case raftpb.EntryConfChangeV2:
		cc := new(raftpb.ConfChangeV2)
		return cc, proto.Unmarshal(e.GetData(), cc)
	default:
		return nil, fmt.Errorf("log entry %d of unknown type %d", e.GetIndex(), e.GetType())
	}
}
