package trash

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
)

// dueKey names the row of a shard that ends the grace early. Its value is the format, one byte,
// and a time like that of a key: what was dropped before it is due. It lies among the leases, which
// the journal leaves out, so it can be written while the disks are full.
const dueKey = "e\x00trash"

// EndGrace makes the entries of a shard due that were dropped before t. The worker frees them like
// any others, after it has checked the rows and the journal.
func EndGrace(ctx context.Context, store meta.Store, shard ashlar.ShardID, t time.Time) error {
	value := binary.BigEndian.AppendUint64([]byte{format}, uint64(t.UnixNano()))
	return store.Commit(ctx, shard, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: []byte(dueKey), Value: value}}})
}

// HasBefore reports whether a shard has an entry that was dropped before t.
func HasBefore(ctx context.Context, store meta.Store, shard ashlar.ShardID, t time.Time) (bool, error) {
	page, err := store.Scan(ctx, shard, meta.ScanRequest{Start: []byte{Kind}, End: before(t), Limit: 1, KeysOnly: true})
	return len(page.Rows) > 0 || page.Next != nil, err
}

// due returns the time before which the entries of a shard are due.
func (w *Worker) due(ctx context.Context, shard ashlar.ShardID) (time.Time, error) {
	due := w.Clock().Add(-w.Grace)
	ctx, cancel := context.WithTimeout(ctx, metaTimeout)
	defer cancel()
	row, err := w.Store.Get(ctx, shard, []byte(dueKey))
	switch {
	case ashlar.Is(err, ashlar.NotFound):
		return due, nil
	case err != nil:
		return due, err
	case len(row.Value) != 9 || row.Value[0] != format:
		return due, ashlar.E("trash: free", fmt.Sprintf("shard=%d", shard), ashlar.Invalid,
			errors.New("the row of `ashlar gc empty` has an unknown format: run that command again"))
	}
	if early := time.Unix(0, int64(binary.BigEndian.Uint64(row.Value[1:]))); early.After(due) {
		return early, nil
	}
	return due, nil
}
