package segment

// If bad blocks have taken the reserve of a full log, no tombstone can be written. A delete then changes
// only the index. Once that has emptied a segment, compaction frees it, and the log writes again.
// If the index is lost before the piece's segment is freed, the piece returns, as on a disk that was offline.

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/segment/format"
)

// deleteUnlogged deletes a piece without a tombstone.
func (l *Log) deleteUnlogged(ctx context.Context, key Key) error {
	x, stored, err := l.findPiece("delete", key)
	if !stored {
		return err
	}
	for _, w := range l.writers {
		if int(w.filling.Load())-1 != int(x.segment) {
			continue
		}
		if err := l.compact.seal(ctx, w); err != nil { // recovery enters the records of an open segment again
			return err
		}
	}
	if err := l.retire(key); err != nil {
		return err
	}
	l.stats.deletes.Add(1)
	l.compact.wake()
	return l.dropRemnants(key)
}

// retire makes the stored piece of a key a replaced one, durably.
func (l *Log) retire(key Key) error {
	l.use.RLock()
	defer l.use.RUnlock()
	if l.closed {
		return l.fail("delete", key, ashlar.Unavailable, errClosed)
	}
	unlock := l.lockPartitions(l.partitionOf(key))
	defer unlock()
	x, ok, err := get(l.index.db, key)
	if !ok || x.Type != format.Piece {
		return l.wrapIndex("delete", key, err)
	}
	b := l.index.db.NewBatch()
	defer b.Close()
	if err = errors.Join(b.Delete(key.row(nil), nil), setOld(b, &x)); err == nil {
		err = b.Commit(pebble.Sync)
	}
	if err != nil {
		return l.fence("index", err)
	}
	l.account(&x, -1)
	return nil
}
