package journaling

// A replica from before the journal that was replaced while it was offline cannot be compared with its shard, and
// may have the only rows of acknowledged writes. So its host asks the placement leader, in every heartbeat, to keep
// the older pieces that have no row, as after a recovery. It asks until it sees that an operator has released them,
// because a restored quorum forgets the request. A row of shard 0 carries the request over a restart.

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/meta/replica"
)

const keepVersion = 1

var errNotKept = errors.New("the map does not keep the pieces of a replaced replica yet")

// keepRequest is the value of that row.
type keepRequest struct {
	Version int `json:"version"`
	// Before is later than the last change of the replica.
	Before   time.Time `json:"before"`
	Released bool      `json:"released"`
}

func keepKey(id ashlar.ReplicaID) []byte {
	return binary.BigEndian.AppendUint64([]byte{journal.RowKind, 'k'}, uint64(id))
}

func (k keepRequest) write(ctx context.Context, store meta.Store, id ashlar.ReplicaID) error {
	value, err := json.Marshal(k)
	if err != nil {
		return err
	}
	return store.Commit(ctx, 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: keepKey(id), Value: value}}})
}

// KeepBefore returns the time before which pieces without a row must be kept, or zero if the host does not ask for that.
func (w *Writer) KeepBefore() time.Time {
	if before := w.keepBefore.Load(); before != nil {
		return *before
	}
	return time.Time{}
}

// keepPieces updates what the host asks for. It fails while pieces that these replicas may name are neither kept nor released.
func (in *inspection) keepPieces(ctx context.Context, replicas []replica.Retired) (failure error) {
	var before time.Time
	for _, v := range replicas {
		request, err := in.requestOf(ctx, v)
		failure = cmp.Or(err, failure)
		if err == nil && !request.Released && request.Before.After(before) {
			before = request.Before
		}
	}
	in.keepBefore.Store(&before)
	if !before.IsZero() && in.cfg.Maps().Restore.Created.IsZero() {
		return errNotKept
	}
	return failure
}

// requestOf reads the request for a replica, and records that it begins or has been released.
func (in *inspection) requestOf(ctx context.Context, v replica.Retired) (request keepRequest, err error) {
	ctx, cancel := context.WithTimeout(ctx, compareCall)
	defer cancel()
	row, err := in.cfg.Store.Get(ctx, 0, keepKey(v.ID))
	if err != nil && !ashlar.Is(err, ashlar.NotFound) {
		return request, err
	}
	r := in.cfg.Maps().Restore
	switch {
	case err != nil || json.Unmarshal(row.Value, &request) != nil || request.Version != keepVersion: // asking again is safe
		in.cfg.Log.Warn("journal: a replaced replica from before the journal cannot be compared with its shard, so older pieces are kept",
			"code", "meta-replica-kept", "shard", v.Shard, "replica", v.ID)
		request = keepRequest{Version: keepVersion, Before: time.Now().UTC()}
		if last := r.GrantedBefore(); !request.Before.After(last) { // clocks differ, and an earlier release must not count
			request.Before = last.Add(time.Nanosecond)
		}
	case !request.Released && !request.Before.After(r.GrantedBefore()) && r.Created.IsZero():
		request.Released = true
	default:
		return request, nil
	}
	return request, request.write(ctx, in.cfg.Store, v.ID)
}
