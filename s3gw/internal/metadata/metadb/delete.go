package metadb

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

const (
	// DeleteRowsMax bounds the rows of one clean-up transaction.
	DeleteRowsMax = 500
)

// DeleteUnlessChanged deletes a row that was read. If it was written again meanwhile, it stays.
func (db *DB) DeleteUnlessChanged(ctx context.Context, shard ashlar.ShardID, r *meta.Row) error {
	err := db.Commit(ctx, shard, &meta.Txn{
		Conds: []meta.Cond{{Key: r.Key, Kind: meta.CondVersion, Version: r.Version}}, Deletes: [][]byte{r.Key},
	})
	if _, _, changed := ConditionAt(err); changed {
		return nil
	}
	return err
}

// DeleteRows deletes all rows of a kind in a partition, a page at a time.
func (db *DB) DeleteRows(ctx context.Context, pt Partition, kind byte) error {
	req := meta.ScanRequest{Start: pt.Header(kind), End: row.Successor(pt.Header(kind)), Limit: DeleteRowsMax, KeysOnly: true}
	for page, err := range db.In(pt).Pages(ctx, req) {
		if len(page.Rows) > 0 {
			err = db.CommitIn(ctx, pt, deletionOf(page.Rows))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// DeleteRange deletes the rows from start and before end, a page at a time and without a guard.
func (db *DB) DeleteRange(ctx context.Context, shard ashlar.ShardID, start, end []byte) error {
	for page, err := range db.On(shard).Pages(ctx, meta.ScanRequest{Start: start, End: end, Limit: DeleteRowsMax, KeysOnly: true}) {
		if err == nil && len(page.Rows) > 0 {
			err = db.Commit(ctx, shard, deletionOf(page.Rows))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func deletionOf(rows []meta.Row) *meta.Txn {
	txn := &meta.Txn{}
	for _, r := range rows {
		txn.Deletes = append(txn.Deletes, r.Key)
	}
	return txn
}
