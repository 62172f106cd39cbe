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

// copyAccess lets txn write the copy, if it changes those settings.
func (c *Catalog) copyAccess(txn *meta.Txn, before, after *row.Bucket) error {
	access := row.AccessOf(after)
	if proto.Equal(access, row.AccessOf(before)) || !c.DB.NewestMap().Supports(topology.Level7) {
		return nil
	}
	value, err := row.Encode(access)
	txn.Puts = append(txn.Puts, meta.Put{Key: row.AccessKey(after.Id), Value: value})
	return err
}

// dropAccess deletes the copy of a bucket that is gone. An error leaves it behind. That is intended on full disks,
// which reject the call: a recovery would bring the bucket back, and need the copy.
func (c *Catalog) dropAccess(ctx context.Context, key []byte) {
	ctx, cancel := context.WithTimeout(ctx, dropAccessMax)
	defer cancel()
	txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{key}}
	_ = meta.Bind(c.DB.Meta, meta.Options{Journaled: true}).Commit(ctx, metadb.DirectoryShard, txn)
}
