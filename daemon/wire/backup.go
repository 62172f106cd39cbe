package wire

import (
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire/shardspb"
)

// BackupStep is what a backup asks of the leader of a shard.
type BackupStep uint32

// The steps, in their order; daemon/meta/backup says why it is done so. The
// numbers travel: append only.
const (
	BackupFreeze  BackupStep = iota + 1 // take no transactions for Hold
	BackupPin                           // keep the state of this moment; the freeze must still hold
	BackupThaw                          // take transactions again
	BackupExport                        // rows of the pinned state, from Start on
	BackupRelease                       // forget the pinned state
	// Any host responds to these, for a recovery.
	// BackupPosition: Index is the end of the log of its replica, and Page what PositionOf reads.
	BackupPosition
	BackupMap // the only row has its cluster map
	// BackupDiscard makes a host whose metadata store is damaged start again with an empty one. Its
	// BackupPosition is Corrupt until then.
	BackupDiscard
	// BackupPinFollower keeps the applied state of the replica whose id is in Start (8 bytes,
	// little-endian). If its Index is that of BackupPin, an export can continue there.
	BackupPinFollower
	// BackupRetired is BackupPosition for a replica that the map does not list: it was replaced and is not
	// erased yet, or the quorum has forgotten it. Index is its id, or 0.
	BackupRetired
	// BackupPinLog is BackupPinFollower with the effects of the log entries that are not applied yet.
	BackupPinLog
	// BackupHorizon stores what a recovery has seen, for the next session that an operator makes a replica
	// begin. Start has the replica's id (8 bytes, little-endian), and a journal.Horizon as JSON.
	BackupHorizon
)

// BackupRequest is one step for one shard.
type BackupRequest struct {
	Shard ashlar.ShardID
	// Token names the backup; it ties the steps together.
	Token ashlar.RequestID
	Step  BackupStep
	Hold  time.Duration // of BackupFreeze
	Start []byte        // of BackupExport
}

// BackupReply is the answer: of BackupPin the applied index, of BackupExport
// a page of rows and that index.
type BackupReply struct {
	Index uint64
	Page  meta.ScanPage
}

// ReplicaPosition says to which history a replica belongs, and how far it is.
type ReplicaPosition struct {
	// Applied is its mark. Reach is the end of its log without the entries of later elections.
	Applied journal.Mark
	Reach   uint64
	Lineage journal.Lineage
	// Forked: it has recorded that another history exists.
	Forked bool
	// Pending is the last entry that changes rows and is not applied, or 0. It may have been acknowledged.
	Pending uint64
	// Term is the later of those of Applied and Reach, or 0. It orders replicas that have no session.
	Term uint64
}

// Page encodes the position for the reply to BackupPosition.
func (p ReplicaPosition) Page() meta.ScanPage {
	rows := []meta.Row{{Value: p.Applied.Append(nil), Version: p.Reach}, {Value: p.Lineage.Row().Value}, {Version: p.Pending}, {Version: p.Term}}
	if p.Forked {
		rows[1].Version = 1
	}
	return meta.ScanPage{Rows: rows}
}

// PositionOf reads the reply to BackupPosition. A replica without entries has no rows in it.
func PositionOf(reply BackupReply) ReplicaPosition {
	rows := reply.Page.Rows
	if len(rows) < 2 {
		return ReplicaPosition{Reach: reply.Index}
	}
	p := ReplicaPosition{
		Applied: journal.DecodeMark(rows[0].Value), Reach: rows[0].Version,
		Lineage: journal.DecodeLineage(rows[1].Value), Forked: rows[1].Version != 0,
	}
	if len(rows) > 2 {
		p.Pending = rows[2].Version
	}
	if len(rows) > 3 {
		p.Term = rows[3].Version
	}
	return p
}

func (s *shardsServer) Backup(ctx context.Context, m *shardspb.BackupRequest) (*shardspb.BackupReply, error) {
	if len(m.Token) != len(ashlar.RequestID{}) {
		return &shardspb.BackupReply{Failure: failureOf(ashlar.E("meta: backup", "", ashlar.Invalid, nil))}, nil
	}
	reply, err := s.shards.Backup(ctx, BackupRequest{
		Shard: ashlar.ShardID(m.Shard), Token: ashlar.RequestID(m.Token), Step: BackupStep(m.Step),
		Hold: time.Duration(m.HoldNanos), Start: m.Start,
	})
	if err != nil {
		return &shardspb.BackupReply{Failure: failureOf(err)}, nil
	}
	out := &shardspb.BackupReply{Index: reply.Index, Next: reply.Page.Next, More: reply.Page.Next != nil}
	for _, row := range reply.Page.Rows {
		out.Rows = append(out.Rows, rowToPB(row))
	}
	return out, nil
}

// Backup implements Shards.
func (c *shardsClient) Backup(ctx context.Context, req BackupRequest) (BackupReply, error) {
	m, err := c.rpc.Backup(ctx, &shardspb.BackupRequest{
		Shard: uint32(req.Shard), Token: req.Token[:], Step: uint32(req.Step), HoldNanos: int64(req.Hold), Start: req.Start,
	})
	if err != nil {
		return BackupReply{}, c.transportError("meta: backup", err)
	}
	if m.Failure != nil {
		return BackupReply{}, errorOf(m.Failure, req.Shard)
	}
	reply := BackupReply{Index: m.Index}
	for _, row := range m.Rows {
		reply.Page.Rows = append(reply.Page.Rows, rowFromPB(row, false))
	}
	if m.More {
		reply.Page.Next = append([]byte{}, m.Next...)
	}
	return reply, nil
}
