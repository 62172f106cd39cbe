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

// readAgain finds a bucket whose name is known or indexed, without a scan of the directory. Buckets are never
// renamed, so one that is not under its name is gone.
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
	switch rw, err := r.meta.Get(ctx, directoryShard, key); {
	case ashlar.Is(err, ashlar.NotFound):
	case err != nil:
		return nil, true, err
	default:
		if b, err = decodeLayout(rw); err != nil {
			return nil, true, err
		}
		if b.ID != id {
			b = nil
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reread == nil || len(r.reread) >= goneMax {
		r.reread = map[ashlar.BucketID]rereadBucket{}
	}
	r.reread[id] = rereadBucket{b, begin, key}
	return b, true, nil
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
