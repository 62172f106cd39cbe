package catalog

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/store/row"
)

// SweepParts moves the part rows under a prefix to the trash. Their uploads
// must have ended.
func (c *Catalog) SweepParts(ctx context.Context, pt metadb.Partition, prefix []byte) error {
	c = c.With(c.DB.Fence())
	start, end := prefix, row.Successor(prefix)
	for start != nil {
		page, err := c.DB.ScanIn(ctx, pt, meta.ScanRequest{Start: start, End: end, Limit: metadb.DeleteRowsMax})
		if err != nil {
			return err
		}
		if err := c.sweepPage(ctx, pt, page.Rows); err != nil {
			if _, _, rejected := metadb.ConditionAt(err); !rejected {
				return err
			}
			continue // somebody else sweeps too: read again
		}
		start = page.Next
	}
	return nil
}

func (c *Catalog) sweepPage(ctx context.Context, pt metadb.Partition, rows []meta.Row) error {
	if len(rows) == 0 {
		return nil
	}
	txn := &meta.Txn{}
	now := c.DB.Now()
	var partBytes int64
	byKey := map[string][]ashlar.Extent{}
	for i := range rows {
		p, err := rowconv.DecodePart(&rows[i])
		if err != nil {
			return err
		}
		txn.Conds = append(txn.Conds, meta.Cond{Key: p.Key, Kind: meta.CondVersion, Version: p.Version})
		txn.Deletes = append(txn.Deletes, p.Key)
		partBytes += int64(p.Row.Bytes)
		byKey[string(p.Row.Key)] = append(byKey[string(p.Row.Key)], p.Content.Extents...)
	}
	var only string // several keys are swept only in a bucket that is dropped, whose counters go too
	for key, extents := range byKey {
		if len(byKey) == 1 {
			only = key
		}
		if err := metadb.Trash(txn, pt, key, extents, now); err != nil {
			return err
		}
	}
	if partBytes != 0 {
		txn.Adds = []meta.Add{{Key: pt.Counter(row.CountPartBytes), Delta: -partBytes}}
	}
	return c.DB.With(metadb.Options{Removal: true}).CommitKey(ctx, pt, only, txn)
}
