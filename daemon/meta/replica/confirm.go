package replica

// The map can go back in time together with all replicas. So on a host with a journal, a leader serves
// only when it is confirmed: it has been compared with the data disks, or a confirmed leader has told it
// the commit index in this run of the host.

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta"
)

var (
	errUnconfirmed = errors.New("the shard is being compared with its journal on the data disks: see ashlar status")
	errRolledBack  = errors.New("the shard is older than its journal on the data disks: run ashlar recover")
)

// Get is Host.Get that also reads a shard that is not confirmed, for the comparison.
func (t *Tenure) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	const op = "meta: get"
	ctx, cancel := bounded(ctx)
	defer cancel()
	r, err := t.h.leading(ctx, op, shard)
	if err == nil {
		err = t.h.awaitRead(ctx, op, r)
	}
	if err != nil {
		return meta.Row{}, err
	}
	return t.h.shownRow(ctx, op, r, key)
}

func (h *Host) unconfirmed(r *replica) bool { return h.cfg.Journal != nil && !r.confirmed.Load() }

// heldBack is the error of a leader that is not confirmed. Clients try again only while that may help.
func (r *replica) heldBack(op string) error {
	if r.rolledBack.Load() {
		return ashlar.E(op, r.String(), ashlar.Stale, errRolledBack)
	}
	return ashlar.E(op, r.String(), ashlar.Busy, errUnconfirmed)
}

// RolledBack says that the journal is newer, so that nobody needs to wait for Confirm.
func (t *Tenure) RolledBack() { t.r.rolledBack.Store(true) }

// Confirmed reports whether the shard serves.
func (t *Tenure) Confirmed() bool { return t.r.confirmed.Load() }

// Confirm lets the shard serve.
func (t *Tenure) Confirm() { t.r.confirmed.Store(true) }

// Reach returns the last log index of the last term that has a transaction. No journal of this log is
// further: a session begins with a transaction, and ends with its term. Elections do not add to it.
func (t *Tenure) Reach() (uint64, error) {
	if err := t.h.pin(opView); err != nil {
		return 0, err
	}
	defer t.h.readers.RUnlock()
	reach, term := t.r.machine.applied.Load(), t.term
	it, err := t.h.db.NewIter(&pebble.IterOptions{LowerBound: logKey(t.r.id, 0), UpperBound: logKey(t.r.id, reach+1)})
	if err != nil {
		return 0, err
	}
	for ok := it.Last(); ok; ok = it.Prev() {
		raw, err := it.ValueAndErr()
		if err == nil && len(raw) < 9 {
			err = ashlar.E("meta: decode", "log entry", ashlar.Corrupt, nil)
		}
		if err != nil {
			return 0, errors.Join(err, it.Close())
		}
		if of := binary.LittleEndian.Uint64(raw); of != term {
			reach, term = binary.BigEndian.Uint64(it.Key()[prefixBytes:]), of
		}
		if raftpb.EntryType(raw[8]) == raftpb.EntryNormal && len(raw) > 9 {
			break
		}
	}
	return reach, it.Close()
}
