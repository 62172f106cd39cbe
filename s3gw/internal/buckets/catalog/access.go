package catalog

// The copy of a bucket's access settings lets a change of them survive on full disks: see row.AccessOf.

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// sweptAtOnce is small, because the deletions use the reserve if the disks fill meanwhile.
const sweptAtOnce = 32

// ChangeSetting stores what fn makes of a setting. fn may run again.
func (c *Catalog) ChangeSetting(ctx context.Context, name, setting string, fn func(*Bucket) ([]byte, error)) error {
	return c.ChangeAnd(ctx, name, func(b *Bucket, rec *row.Bucket, txn *meta.Txn) error {
		value, err := fn(b)
		if err == nil {
			err = PutSetting(rec, setting, value)
		}
		if err != nil || !row.DecidesAccess(setting) || changesAccess(b.Row, rec) {
			return err
		}
		return c.copyAccess(txn, rec) // the request may repeat one that took effect, but was not saved
	})
}

func changesAccess(before, after *row.Bucket) bool {
	return !proto.Equal(row.AccessOf(before), row.AccessOf(after))
}

// copyAccess lets txn write the copy.
func (c *Catalog) copyAccess(txn *meta.Txn, rec *row.Bucket) error {
	if !c.DB.NewestMap().Supports(topology.Level7) {
		return nil
	}
	value, err := row.Encode(row.AccessOf(rec))
	txn.Puts = append(txn.Puts, meta.Put{Key: row.AccessKey(rec.Id), Value: value})
	return err
}

// AccessSweep returns the job that deletes the copies that the journal has. The journal then has the same settings
// in the bucket's row, so no recovery needs the copy, whether or not the bucket still exists.
func AccessSweep(r *job.Runner) job.Job {
	return job.Job{Name: "access sweep", Shards: 1, Every: time.Hour, Turn: func(ctx context.Context, _ *job.Turn) error {
		// After a recovery, a newer copy can have the version that was read.
		journaled := r.View(meta.Options{Journaled: true, Generation: new(metadb.GenerationOf(r.Map()))}, nil)
		for {
			page, err := journaled.Scan(ctx, metadb.DirectoryShard, metadb.Under(row.AccessKey(nil), sweptAtOnce))
			if err != nil {
				return job.Skip(err)
			}
			if len(page.Rows) == 0 {
				return nil
			}
			var txn meta.Txn
			for _, copied := range page.Rows {
				txn.Conds = append(txn.Conds, meta.Cond{Key: copied.Key, Kind: meta.CondVersion, Version: copied.Version})
				txn.Deletes = append(txn.Deletes, copied.Key)
			}
			if err := journaled.Commit(ctx, metadb.DirectoryShard, &txn); err != nil {
				return job.Skip(err)
			}
		}
	}}
}
