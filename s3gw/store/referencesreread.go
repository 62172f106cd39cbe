package store

import (
	"context"
	"encoding/hex"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

type rereadBucket struct {
	b   *bucket // nil if it is gone
	at  time.Time
	key []byte
}

// readAgain finds a bucket whose name is known or indexed, without a scan of the directory. One that is not
// under its name is gone, unless a standby site has renamed it.
func (r *References) readAgain(ctx context.Context, id ashlar.BucketID) (b *bucket, known bool, err error) {
	r.mu.Lock()
	old, last := r.slots[id], r.reread[id]
	r.mu.Unlock()
	if time.Since(last.at) < goneFor {
		return last.b, true, nil
	}
	ctx, cancel := bounded(ctx, metaTimeout)
	defer cancel()
	key := last.key
	if old != nil {
		key = row.BucketKey(old.Name)
	} else if key == nil {
		key, err = newBucketIndex(&job.Runner{Scan: r.meta.Scan}).Hint(ctx, byID+hex.EncodeToString(id[:]))
	}
	if key == nil {
		return nil, err != nil, err
	}
	begin := time.Now()
	if b, err = r.under(ctx, key, id); err == nil && b == nil {
		var name string
		if name, err = renamed(ctx, r.get, id); name != "" {
			key = row.BucketKey(name)
			b, err = r.under(ctx, key, id)
		}
	}
	if err != nil {
		return nil, true, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reread == nil || len(r.reread) >= goneMax {
		r.reread = map[ashlar.BucketID]rereadBucket{}
	}
	r.reread[id] = rereadBucket{b, begin, key}
	return b, true, nil
}

// under returns the bucket in a directory row, or nil unless it has this id.
func (r *References) under(ctx context.Context, key []byte, id ashlar.BucketID) (*bucket, error) {
	rw, err := r.get(ctx, directoryShard, key)
	if rw == nil {
		return nil, err
	}
	b, err := decodeLayout(*rw)
	if err != nil || b.ID != id {
		return nil, err
	}
	return b, nil
}

// get returns nil if there is no such row.
func (r *References) get(ctx context.Context, shard ashlar.ShardID, key []byte) (*meta.Row, error) {
	rw, err := r.meta.Get(ctx, shard, key)
	if ashlar.Is(err, ashlar.NotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return &rw, nil
}

// decodeLayout decodes only what References needs of a directory row.
func decodeLayout(rw meta.Row) (*bucket, error) {
	var b row.Bucket
	if err := row.Decode(rw.Key, rw.Value, &b); err != nil {
		return nil, err
	}
	layout, err := row.PartitioningOf(&b)
	if err != nil {
		return nil, err
	}
	return &bucket{Bucket: Bucket{ID: ashlar.BucketID(b.Id), Name: string(rw.Key[1:])}, rec: &row.Bucket{Layout: b.Layout}, layout: layout}, nil
}
