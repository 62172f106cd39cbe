package catalog

// The copy of a bucket's access settings lets a change of them survive on full disks: see row.AccessOf.

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// dropAccessMax bounds how long the deletion of a bucket waits for that of the copy.
const dropAccessMax = time.Second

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

// dropAccess deletes the copy of a bucket that is gone, if the journal has that deletion. Otherwise a recovery
// brings the bucket back, and needs the copy. So full disks leave it behind, as any error does.
func (c *Catalog) dropAccess(ctx context.Context, b *Bucket) {
	ctx, cancel := context.WithTimeout(ctx, dropAccessMax)
	defer cancel()
	// Not through c.DB, whose reads for a removal do not wait for a full journal.
	_, err := meta.Bind(c.DB.Meta, meta.Options{Journaled: true}).Get(ctx, metadb.DirectoryShard, row.BucketKey(b.Name))
	if err == nil || ashlar.Is(err, ashlar.NotFound) {
		_ = c.DB.Commit(ctx, metadb.DirectoryShard, &meta.Txn{Deletes: [][]byte{row.AccessKey(b.ID[:])}})
	}
}
