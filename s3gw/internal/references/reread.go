package references

import (
	"context"
	"encoding/hex"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/catalog"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadb"
	"ashlar/s3gw/store/row"
)

type rereadBucket struct {
	b   *catalog.Bucket // nil if it is gone
	at  time.Time
	key []byte
}

// readAgain finds a bucket whose name is known or indexed, without a scan of the directory. One that is not
// under its name is gone, unless a standby site has renamed it.
func (r *Finder) readAgain(ctx context.Context, id ashlar.BucketID) (b *catalog.Bucket, known bool, err error) {
	r.mu.Lock()
	old, last := r.slots[id], r.reread[id]
	r.mu.Unlock()
	if time.Since(last.at) < GoneFor {
		return last.b, true, nil
	}
	ctx, cancel := metadb.Bounded(ctx, metadb.ReadTimeout)
	defer cancel()
	key := last.key
	if old != nil {
		key = row.BucketKey(old.Name)
	} else if key == nil {
		key, err = catalog.NewIndex(&job.Runner{Scan: r.Meta.Scan}).Hint(ctx, catalog.ByID+hex.EncodeToString(id[:]))
	}
	if key == nil {
		return nil, err != nil, err
	}
	begin := time.Now()
	if b, err = r.under(ctx, key, id); err == nil && b == nil {
		var name string
		if name, err = catalog.Renamed(ctx, r.get, id); name != "" {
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
func (r *Finder) under(ctx context.Context, key []byte, id ashlar.BucketID) (*catalog.Bucket, error) {
	rw, err := r.get(ctx, metadb.DirectoryShard, key)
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
func (r *Finder) get(ctx context.Context, shard ashlar.ShardID, key []byte) (*meta.Row, error) {
	rw, err := r.Meta.Get(ctx, shard, key)
	if ashlar.Is(err, ashlar.NotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return &rw, nil
}

// decodeLayout decodes only what References needs of a directory row.
func decodeLayout(rw meta.Row) (*catalog.Bucket, error) {
	var b row.Bucket
	if err := row.Decode(rw.Key, rw.Value, &b); err != nil {
		return nil, err
	}
	layout, err := row.PartitioningOf(&b)
	if err != nil {
		return nil, err
	}
	return &catalog.Bucket{ID: ashlar.BucketID(b.Id), Name: string(rw.Key[1:]), Row: &row.Bucket{Layout: b.Layout}, Layout: layout}, nil
}
