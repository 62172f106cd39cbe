package recovery

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// restartTakes is the time in which a daemon starts again.
const restartTakes = 5 * time.Second

// heldReplica is a replica of a shard that does not serve.
type heldReplica struct {
	topology.Replica
	wire.ReplicaPosition
	shard ashlar.ShardID
	last  uint64
	// logged are the rows with the effects of the entries that are not applied.
	applied, logged []meta.Row
	horizon         *journal.Horizon
}

// fakeHost is a daemon. A call that no recovery should make ends in the nil Host.
type fakeHost struct {
	client.Host
	c  *cluster
	id ashlar.HostID
}

func hostError(kind ashlar.Kind) error { return ashlar.E("host", "", kind, nil) }

func (h fakeHost) enter(ctx context.Context, call string) error {
	if h.c.m.Host(h.id).State != topology.HostUp {
		return hostError(ashlar.Unavailable)
	}
	return h.c.enter(ctx, call)
}

func (h fakeHost) ListPieces(ctx context.Context, _ wire.ListRequest) ([]wire.DiskList, error) {
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	list := wire.DiskList{Disk: diskOf(h.id)}
	if h.id == 1 {
		for _, s := range h.c.stripes {
			list.Pieces = append(list.Pieces, wire.ListedPiece{PieceID: s.piece().PieceID})
		}
	}
	return []wire.DiskList{list}, h.enter(ctx, "list pieces")
}

// stripe returns nil if the piece was deleted.
func (c *cluster) stripe(id wire.PieceID) *storedStripe {
	i := slices.IndexFunc(c.stripes, func(s *storedStripe) bool { return s.id == id.Stripe && s.copy == id.Index })
	if i < 0 {
		return nil
	}
	return c.stripes[i]
}

func (h fakeHost) DescribePiece(_ context.Context, r wire.PieceRange) (wire.Piece, error) {
	s := h.c.stripe(r.PieceID)
	if s.headerCorrupt {
		return wire.Piece{}, hostError(ashlar.Corrupt)
	}
	p := s.piece()
	return wire.Piece{Code: p.Code, StripeBytes: p.StripeBytes, Owner: p.Owner}, nil
}

func (h fakeHost) GetPiece(ctx context.Context, r wire.PieceRange, dst []byte) error {
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	s := h.c.stripe(r.PieceID)
	if s == nil {
		return hostError(ashlar.NotFound)
	}
	if err := h.enter(ctx, fmt.Sprint("read ", s.owner.Key, " ", s.owner.Part)); err != nil {
		return err
	}
	b, err := s.read()
	copy(dst, b)
	return err
}

func (h fakeHost) HasPieces(ctx context.Context, _ ashlar.DiskID, ids []wire.PieceID) (has []bool, _ error) {
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	for _, id := range ids {
		has = append(has, slices.Contains(h.c.writes, id.Stripe.Write()))
	}
	return has, h.enter(ctx, fmt.Sprintf("has pieces h%d %d", h.id, ids[0].Stripe.Write()))
}

func (h fakeHost) CountStripes(context.Context, wire.CountRequest) (wire.Count, error) {
	return wire.Count{Ended: time.Now(), RowsChecked: true}, nil
}

// store returns the rows of a shard, if the caller may use them.
func (h fakeHost) store(ctx context.Context, call string, shard ashlar.ShardID, key []byte) (meta.Store, error) {
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	if h.c.stores[shard] == nil || h.c.m.Shards[shard].Import != meta.OptionsOf(ctx).Import {
		return nil, hostError(ashlar.Unavailable)
	}
	return h.c.stores[shard], h.enter(ctx, fmt.Sprintf("%s %d %.1s", call, shard, key))
}

func (h fakeHost) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	s, err := h.store(ctx, "get", shard, key)
	if err != nil {
		return meta.Row{}, err
	}
	return s.Get(ctx, shard, key)
}

func (h fakeHost) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	s, err := h.store(ctx, "scan", shard, req.Start)
	if err != nil {
		return meta.ScanPage{}, err
	}
	return s.Scan(ctx, shard, req)
}

func (h fakeHost) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	var key []byte
	if len(txn.Puts) > 0 {
		key = txn.Puts[0].Key
	}
	s, err := h.store(ctx, "commit", shard, key)
	if err != nil {
		return err
	}
	return s.Commit(ctx, shard, txn)
}

var stepNames = map[wire.BackupStep]string{
	wire.BackupPosition: "position", wire.BackupRetired: "retired", wire.BackupDiscard: "discard", wire.BackupHorizon: "horizon",
	wire.BackupPinFollower: "pin applied", wire.BackupPinLog: "pin log", wire.BackupExport: "export", wire.BackupRelease: "release",
}

func (h fakeHost) Backup(ctx context.Context, req wire.BackupRequest) (reply wire.BackupReply, err error) {
	c := h.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := h.enter(ctx, fmt.Sprintf("%s %d h%d", stepNames[req.Step], req.Shard, h.id)); err != nil {
		return reply, err
	}
	switch req.Step {
	case wire.BackupPosition:
		return h.position(req.Shard)
	case wire.BackupRetired:
		if v := h.replica(req.Shard, func(v *heldReplica) bool { return !c.lists(v) }); v != nil {
			reply = wire.BackupReply{Index: uint64(v.ID), Page: v.Page()}
		}
	case wire.BackupDiscard:
		err = h.discard()
	case wire.BackupExport:
		reply.Page = exportPage(c.pins[req.Token], req.Start)
	case wire.BackupRelease:
		delete(c.pins, req.Token)
	default:
		err = h.useReplica(req)
	}
	return reply, err
}

func (c *cluster) lists(v *heldReplica) bool {
	return int(v.shard) < len(c.m.Shards) && slices.Contains(c.m.Shards[v.shard].All(), v.Replica)
}

func (h fakeHost) replica(shard ashlar.ShardID, is func(*heldReplica) bool) *heldReplica {
	for _, v := range h.c.replicas {
		if v.Host == h.id && v.shard == shard && is(v) {
			return v
		}
	}
	return nil
}

func (h fakeHost) position(shard ashlar.ShardID) (wire.BackupReply, error) {
	switch v := h.replica(shard, h.c.lists); {
	case h.c.damagedStore[h.id]:
		return wire.BackupReply{}, hostError(ashlar.Corrupt)
	case v == nil && h.id == 1: // it has the replica, but no entry
		return wire.BackupReply{}, nil
	case v == nil:
		return wire.BackupReply{}, hostError(ashlar.NotFound)
	default:
		return wire.BackupReply{Index: v.last, Page: v.Page()}, nil
	}
}

// useReplica does the steps that name a replica by its id.
func (h fakeHost) useReplica(req wire.BackupRequest) error {
	v := h.replica(req.Shard, func(v *heldReplica) bool { return uint64(v.ID) == binary.LittleEndian.Uint64(req.Start) })
	switch {
	case v == nil:
		return hostError(ashlar.NotFound)
	case req.Step == wire.BackupPinFollower:
		h.c.pins[req.Token] = v.applied
	case req.Step == wire.BackupPinLog:
		h.c.pins[req.Token] = v.logged
	default:
		h.c.orders = append(h.c.orders, fmt.Sprintf("horizon on h%d", h.id))
		return json.Unmarshal(req.Start[8:], &v.horizon)
	}
	return nil
}

// exportPage returns two rows at most.
func exportPage(rows []meta.Row, start []byte) meta.ScanPage {
	i, _ := slices.BinarySearchFunc(rows, start, func(r meta.Row, key []byte) int { return bytes.Compare(r.Key, key) })
	rows = rows[i:]
	if len(rows) > 2 {
		return meta.ScanPage{Rows: rows[:2], Next: rows[2].Key}
	}
	return meta.ScanPage{Rows: rows}
}

// discard restarts the daemon with an empty store. It rejects a further request at once, although the
// quorum learns of the restart only later.
func (h fakeHost) discard() error {
	c := h.c
	if !c.damagedStore[h.id] {
		return hostError(ashlar.Denied)
	}
	c.damagedStore[h.id] = false
	c.orders = append(c.orders, fmt.Sprintf("discard on h%d", h.id))
	c.later(restartTakes, func() {
		c.edit().Host(h.id).Boot[0]++
		for id, sh := range c.m.Shards {
			if len(sh.Replicas) == 1 && sh.Replicas[0].Host == h.id {
				delete(c.stores, ashlar.ShardID(id))
			}
		}
	})
	return nil
}
