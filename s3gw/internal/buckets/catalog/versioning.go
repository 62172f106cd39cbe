package catalog

import (
	"context"
	"sync/atomic"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// MarkVersioning puts a versioning state into each partition. The caller changes the record afterwards.
func (c *Catalog) MarkVersioning(ctx context.Context, b *Bucket, state row.Bucket_Versioning) error {
	mark, err := row.Encode(&row.Mark{Format: row.Format})
	if err != nil {
		return err
	}
	var closed atomic.Bool
	err = b.EachPartition(func(pt metadb.Partition) error {
		txn := &meta.Txn{
			Conds: []meta.Cond{{Key: pt.Header(row.KindOpen), Kind: meta.CondExists}},
			Puts:  VersioningMarks(pt, state, mark),
		}
		if state == row.Bucket_SUSPENDED {
			txn.Conds = append(txn.Conds, meta.Cond{Key: pt.Mark(row.MarkLocked), Kind: meta.CondAbsent})
			txn.Deletes = [][]byte{pt.Mark(row.MarkEnabled)}
		}
		err := c.DB.CommitIn(ctx, pt, txn)
		if at, _, rejected := metadb.ConditionAt(err); rejected && at > 0 {
			return storeerr.ErrBucketState // somebody is about to set object lock
		} else if rejected {
			closed.Store(true)
		}
		return err
	})
	if closed.Load() {
		return c.Revive(ctx, b)
	}
	return err
}

// VersioningMarks returns the marks that a state puts into a partition.
func VersioningMarks(pt metadb.Partition, state row.Bucket_Versioning, mark []byte) []meta.Put {
	puts := []meta.Put{{Key: pt.Mark(row.MarkVersioned), Value: mark}}
	if rowconv.VersioningEnabled(state) {
		puts = append(puts, meta.Put{Key: pt.Mark(row.MarkEnabled), Value: mark})
	}
	if state == row.Bucket_LOCKED {
		puts = append(puts, meta.Put{Key: pt.Mark(row.MarkLocked), Value: mark})
	}
	return puts
}

// VersioningConds are the conditions that hold a transaction to what it
// assumes about versioning.
func VersioningConds(pt metadb.Partition, state row.Bucket_Versioning) []meta.Cond {
	switch state {
	case row.Bucket_ENABLED:
		return []meta.Cond{
			{Key: pt.Mark(row.MarkEnabled), Kind: meta.CondExists}, {Key: pt.Mark(row.MarkLocked), Kind: meta.CondAbsent},
		}
	case row.Bucket_LOCKED:
		return []meta.Cond{{Key: pt.Mark(row.MarkLocked), Kind: meta.CondExists}}
	case row.Bucket_SUSPENDED:
		return []meta.Cond{
			{Key: pt.Mark(row.MarkVersioned), Kind: meta.CondExists}, {Key: pt.Mark(row.MarkEnabled), Kind: meta.CondAbsent},
		}
	}
	return []meta.Cond{{Key: pt.Mark(row.MarkVersioned), Kind: meta.CondAbsent}}
}

// ReadVersioning reads what the partition's marks say.
func (c *Catalog) ReadVersioning(ctx context.Context, pt metadb.Partition) (row.Bucket_Versioning, error) {
	locked, err := c.DB.GetIn(ctx, pt, pt.Mark(row.MarkLocked))
	if err != nil || locked != nil {
		return row.Bucket_LOCKED, err
	}
	enabled, err := c.DB.GetIn(ctx, pt, pt.Mark(row.MarkEnabled))
	if err != nil || enabled != nil {
		return row.Bucket_ENABLED, err
	}
	once, err := c.DB.GetIn(ctx, pt, pt.Mark(row.MarkVersioned))
	if err != nil || once != nil {
		return row.Bucket_SUSPENDED, err
	}
	return row.Bucket_NEVER, nil
}
