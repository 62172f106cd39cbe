package replica

// The map can be restored from an old copy together with all replicas, and only the journal on the data disks
// shows that. So on a host with a journal, a leader serves only when it is confirmed. It becomes so when it has
// been compared with the journal, or when a confirmed leader has told it the commit index in this run of the
// host. It stops being so when it has been without a leader for long (doubt).

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
)

var (
	errUnconfirmed = errors.New("the shard is being compared with its journal on the data disks: see ashlar status")
	errRolledBack  = errors.New("the shard lacks changes that its journal or another replica has: run ashlar recover")
)

// Get is Host.Get that also reads a shard that is not confirmed, for the comparison.
func (t *Tenure) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	const op = "meta: get"
	ctx, cancel := bounded(ctx)
	defer cancel()
	r, err := t.h.leading(ctx, meta.Options{}, op, shard)
	if err == nil && r.shard == t.r.shard && r != t.r { // the rows of another replica say nothing about this one
		err = &wire.NoReplica{Shard: shard}
	}
	if err == nil {
		err = t.h.awaitRead(ctx, op, r)
	}
	if err != nil {
		return meta.Row{}, err
	}
	return t.h.shownRow(ctx, meta.Options{}, op, r, key)
}

// NoteKey returns the key of the row that Note writes.
func NoteKey() []byte { return []byte{journal.RowKind, 'n'} }

// Note commits a finding of the comparison, for later leaders. It is the only write of a shard that is not
// confirmed. It does not add to ReachMark, so it hides no newer journal.
func (t *Tenure) Note(ctx context.Context, value []byte) error {
	ctx, cancel := bounded(ctx)
	defer cancel()
	txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: NoteKey(), Value: value}}}
	return t.h.replicate(ctx, meta.Options{}, "meta: note", t.r, txn)
}

// isFinding reports whether a transaction only writes the note, or the row that stops the shard. Old copies
// write those, and must not pass for newer ones because of it.
func isFinding(txn *meta.Txn) bool {
	return len(txn.Puts) == 1 && (bytes.Equal(txn.Puts[0].Key, NoteKey()) || bytes.Equal(txn.Puts[0].Key, forkKey))
}

func (h *Host) unconfirmed(r *replica) bool {
	return h.cfg.Journal != nil && (!r.confirmed.Load() || r.forked())
}

// doubt withdraws the confirmation of a replica that has been without a leader for long. The others may have
// committed more meanwhile, and then been restored from old copies. A history that has no journal yet has
// nothing to compare.
func (r *replica) doubt() {
	if r.machine.journal.journaled.Load() != 0 && r.importing.Load().IsZero() {
		r.confirmed.Store(false)
	}
}

// forked reports whether the replica leads, and knows of another history.
func (r *replica) forked() bool {
	t := r.tenure.Load()
	return t != nil && t.Forked()
}

// heldBack is the error of a leader that is not confirmed. Clients try again only while that may help.
func (r *replica) heldBack(op string) error {
	if !r.confirmed.Load() && r.rolledBack.Load() || r.forked() {
		return ashlar.E(op, r.String(), ashlar.Stale, errRolledBack)
	}
	return ashlar.E(op, r.String(), ashlar.Busy, errUnconfirmed)
}

// RolledBack says that the journal is newer, so that nobody needs to wait for Confirm.
func (t *Tenure) RolledBack() { t.r.rolledBack.Store(true) }

// Confirmed reports whether the shard serves.
func (t *Tenure) Confirmed() bool { return t.r.confirmed.Load() && !t.Forked() }

// Confirm lets the shard serve.
func (t *Tenure) Confirm() { t.r.confirmed.Store(true) }

// Reach returns the log index of ReachMark.
func (t *Tenure) Reach() (uint64, error) {
	reach, _, err := t.ReachMark()
	return reach.Index, err
}

// ReachMark returns the last entry of the last term that has a transaction, among those that the leader was
// elected with, and the time of that transaction. No earlier session has a journal that is further: a
// session begins with a transaction, and ends with its term. Elections and findings do not add to it. If the log
// has been cut after the last transaction, the term and the time are zero.
func (t *Tenure) ReachMark() (journal.Mark, time.Time, error) { return t.h.reach(t.r, t.inherited) }

func (h *Host) reach(r *replica, end uint64) (reach journal.Mark, at time.Time, err error) {
	if err := h.pin(opView); err != nil {
		return reach, at, err
	}
	defer h.readers.RUnlock()
	it, err := h.db.NewIter(&pebble.IterOptions{LowerBound: logKey(r.id, 0), UpperBound: logKey(r.id, end+1)})
	if err != nil {
		return reach, at, err
	}
	reach.Index = end
	for ok := it.Last(); ok; ok = it.Prev() {
		raw, err := it.ValueAndErr()
		if err == nil && len(raw) < 9 {
			err = ashlar.E("meta: decode", "log entry", ashlar.Corrupt, nil)
		}
		if err != nil {
			return reach, at, errors.Join(err, it.Close())
		}
		if term := binary.LittleEndian.Uint64(raw); term != reach.Term {
			reach.Index, reach.Term = binary.BigEndian.Uint64(it.Key()[prefixBytes:]), term
		}
		if raftpb.EntryType(raw[8]) == raftpb.EntryNormal && len(raw) > 9 {
			var txn meta.Txn
			if stampMS, err := decodeCommand(raw[9:], &txn); err == nil {
				if isFinding(&txn) {
					continue
				}
				at = time.UnixMilli(stampMS)
			}
			return reach, at, it.Close()
		}
	}
	return journal.Mark{Index: reach.Index}, at, it.Close()
}
