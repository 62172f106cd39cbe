package split

import (
	"context"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// RestoreGuard is for a partition whose guard does not hold after a recovery. It restores the guard only if
// the shard has lost the arrival of the partition, not if the partition has left, and reports whether it
// did. The partition is marked as an incomplete copy, so that its source is not purged.
func (s *Splitter) RestoreGuard(ctx context.Context, b *catalog.Bucket, pt metadb.Partition) (bool, error) {
	used, err := s.DB.Get(ctx, pt.Shard, pt.Guard(0))
	if err != nil || pt.GuardID == 0 {
		return false, err
	}
	progress, err := s.DB.Get(ctx, pt.Shard, pt.Copy(pt.GuardID))
	var p row.Copy
	if progress != nil {
		err = row.Decode(progress.Key, progress.Value, &p)
	}
	if err != nil || p.Stage == row.Copy_CLOSED || progress == nil && used != nil {
		return false, err
	}
	running, err := s.RunningIn(ctx, b.ID)
	for _, op := range running {
		switch {
		case err != nil || int(op.Number) != pt.Number:
		case op.Phase == row.Relocation_SWITCHING:
			return false, nil
		case op.Phase == row.Relocation_COPYING: // its redo log starts over
			err = op.enterPhase(ctx, b, row.Relocation_CANCELLING)
		}
	}
	if err != nil {
		return false, err
	}
	if p.Stage != row.Copy_COUNTING {
		p.Cursor = nil
	}
	counted := &batch{adds: map[byte]int64{}}
	for progress != nil && p.Stage != row.Copy_FOLLOWING { // not all its rows were counted yet
		if err := (&copier{s: s, to: pt}).count(ctx, counted, &p); err != nil {
			return false, err
		}
	}
	var adds []meta.Add
	for counter, n := range counted.adds {
		adds = append(adds, meta.Add{Key: pt.Counter(counter), Delta: n})
	}
	closed, err := row.Encode(&row.Copy{Format: row.Format, Stage: row.Copy_CLOSED, Cursor: []byte(incompleteCopy)})
	if err == nil {
		err = s.DB.Commit(ctx, pt.Shard, &meta.Txn{Adds: adds, Puts: []meta.Put{
			{Key: pt.Guard(0), Value: guardValue(false)}, {Key: pt.Guard(pt.GuardID), Value: guardValue(pt.Logged)}, {Key: pt.Copy(pt.GuardID), Value: closed},
		}})
	}
	return err == nil, err
}
