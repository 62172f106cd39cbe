package striperefs_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/objectdata/striperefs"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// markerReads counts the reads of single markers.
type markerReads struct {
	meta.Store
	count int
}

func (c *markerReads) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if key[0] == row.KindOpen {
		c.count++
	}
	return c.Store.Get(ctx, shard, key)
}

var markerChecks = map[string]func(context.Context, *striperefs.Finder) error{
	"a walk": func(ctx context.Context, refs *striperefs.Finder) error {
		return refs.Extents(ctx, []ashlar.ShardID{0, 1, 2}, func(ashlar.BucketID, string, []ashlar.Extent) error { return nil })
	},
	"a list": func(ctx context.Context, refs *striperefs.Finder) error {
		return refs.ListPartitions(ctx, func(ashlar.ShardID, []byte) error { return nil })
	},
}

// At a standby, buckets arrive in any order. So one of any age can be the only one from before the loss of a shard.
func TestADataCheckFindsTheLostMarkerOfAnyBucket(t *testing.T) {
	const buckets = 12
	for name, check := range markerChecks {
		synctest.Test(t, func(t *testing.T) {
			r := BareRig(t.Context())
			defer r.Close()
			for n := range buckets {
				Want(t, r.CreateBucketWith(r.Ctx, "me", Numbered(n), "", store.BucketOptions{Slots: Shards}), nil)
			}
			reads := &markerReads{Store: r.Meta}
			if err := check(r.Ctx, striperefs.New(reads)); err != nil || reads.count > 0 {
				t.Errorf("%s reads %d single markers of intact buckets: %v", name, reads.count, err)
			}
			for n := range buckets {
				b, err := r.Internals().Catalog.Read(r.Ctx, Numbered(n))
				Want(t, err, nil)
				pt := b.Partition(n % Shards)
				// A failed creation leaves a marker without a bucket, which must not make up for the lost one.
				stray, err := catalog.MarkerPut(row.Slot{Bucket: ashlar.BucketID(ashlar.NewID())}.Header(row.KindOpen), catalog.GenerationFirst)
				Want(t, err, nil)
				loss := &meta.Txn{Puts: []meta.Put{stray}, Deletes: [][]byte{pt.Header(row.KindOpen)}}
				Want(t, r.Internals().DB.Commit(r.Ctx, pt.Shard, loss), nil)
				if err := check(r.Ctx, striperefs.New(r.Meta)); err == nil || !strings.Contains(err.Error(), health.CheckMisplaced) {
					t.Errorf("%s misses the loss in bucket %d: %v", name, n, err)
				}

				_, err = store.MendBuckets(r.Ctx, r.Meta)
				Want(t, err, nil)
				const byChance = 3 // ids are random, and a stray marker may share the cell of a partition
				reads.count = 0
				if err := check(r.Ctx, striperefs.New(reads)); err != nil || reads.count > byChance {
					t.Errorf("%s reads %d single markers after the repair of bucket %d: %v", name, reads.count, n, err)
				}
			}
		})
	}
}
