package store

import (
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

type rereadBucket struct {
	b  *bucket // nil if it is gone
	at time.Time
}

// readAgain finds a bucket whose name is known, without a scan of the directory. Buckets are never
// renamed, so one that is not under its name is gone.
func (r *References) readAgain(ctx context.Context, id ashlar.BucketID) (b *bucket, known bool, err error) {
	r.mu.Lock()
	old, last := r.slots[id], r.reread[id]
	r.mu.Unlock()
	if old == nil || time.Since(last.at) < goneFor {
		return last.b, old != nil, nil
	}
	ctx, cancel := bounded(ctx, metaTimeout)
	defer cancel()
	begin := time.Now()
	switch rw, err := r.meta.Get(ctx, directoryShard, row.BucketKey(old.Name)); {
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
	r.reread[id] = rereadBucket{b, begin}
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
