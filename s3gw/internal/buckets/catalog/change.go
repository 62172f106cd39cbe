package catalog

import (
	"context"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// Change changes a bucket's directory row by compare-and-set; fn gets a
// copy of it and may run again.
func (c *Catalog) Change(ctx context.Context, name string, fn func(b *Bucket, rec *row.Bucket) error) error {
	return c.ChangeAnd(ctx, name, func(b *Bucket, rec *row.Bucket, _ *meta.Txn) error { return fn(b, rec) })
}

// ChangeAnd is Change with a transaction of the directory's shard to which fn
// may add.
func (c *Catalog) ChangeAnd(ctx context.Context, name string, fn func(b *Bucket, rec *row.Bucket, txn *meta.Txn) error) error {
	return c.ChangeAs(ctx, writegate.Pass{}, name, fn)
}

// ChangeAs is ChangeAnd for any writer.
func (c *Catalog) ChangeAs(ctx context.Context, pass writegate.Pass, name string, fn func(b *Bucket, rec *row.Bucket, txn *meta.Txn) error) error {
	c = c.With(c.DB.Fence())
	for n := range metadb.AttemptsMax {
		b, err := c.Read(ctx, name)
		switch {
		case err != nil:
			return err
		case !b.Exists():
			return storeerr.ErrNoSuchBucket
		case b.Row.State != row.Bucket_ACTIVE:
			if err := c.Settle(ctx, name); err != nil {
				return err
			}
			continue
		}
		rec, key := proto.CloneOf(b.Row), row.BucketKey(name)
		txn := &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: b.Version}}}
		if err = fn(b, rec, txn); err == storeerr.ErrPartitionMoved {
			if _, err = c.NextLayout(ctx, b); err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		rec.Format = row.FormatOf(rec)
		value, err := row.Encode(rec)
		if err != nil {
			return err
		}
		txn.Puts = append(txn.Puts, meta.Put{Key: key, Value: value})
		c.Index.Update(txn, key, TermsOf(b.Row), TermsOf(rec))
		noteCompressionChange(txn, b.Row, rec)
		if changesAccess(b.Row, rec) {
			if err := c.copyAccess(txn, rec); err != nil {
				return err
			}
		}
		err = c.Commit(ctx, pass, b, txn)
		c.Forget(name)
		if _, _, changed := metadb.ConditionAt(err); !changed {
			return err
		}
		if metadb.Backoff.Sleep(ctx, n) != nil {
			break
		}
	}
	return storeerr.ErrContended
}

// Commit commits a transaction that changes what clients see of a bucket's record.
func (c *Catalog) Commit(ctx context.Context, pass writegate.Pass, b *Bucket, txn *meta.Txn) error {
	if b.Local() {
		pass = writegate.Pass{Writer: writegate.Recovery}
	}
	w := &writegate.Write{Pass: pass}
	if pass.Writer != writegate.Returning { // the other site has that already
		w.Log = []meta.Put{writegate.Subject{Row: row.BucketKey(b.Name)}.Changed(c.DB.Now())}
	}
	return c.Gates.Commit(ctx, metadb.DirectoryShard, w, txn, func(txn *meta.Txn) error { return c.DB.Commit(ctx, metadb.DirectoryShard, txn) })
}
