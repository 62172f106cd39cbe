package striperefs

import (
	"context"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

type rereadBucket struct {
	b   *catalog.Bucket // nil if it is gone
	at  time.Time
	key []byte
}

// current is Bucket for a question whose answer can free a piece, or keep it from being repaired.
//
// A deleted bucket can return to a standby site, with its id but in other slots. That writes its index entry, and
// comes no sooner than catalog.CacheFor after the deletion. So an older record is read again, and so is any absence.
func (r *Finder) current(ctx context.Context, id ashlar.BucketID) (*catalog.Bucket, error) {
	r.mu.Lock()
	last := r.reread[id]
	r.mu.Unlock()
	if last.b != nil && time.Since(last.at) < catalog.CacheFor {
		return last.b, nil
	}
	if b, known, err := r.readAgain(ctx, id); known {
		return b, err
	}
	return r.Bucket(ctx, id)
}

// readAgain finds a bucket whose name is known or indexed, or that the locator has, without a scan of the
// directory. One that is not under its name is gone, unless a standby site has renamed it.
func (r *Finder) readAgain(ctx context.Context, id ashlar.BucketID) (b *catalog.Bucket, known bool, err error) {
	r.mu.Lock()
	key := r.reread[id].key
	r.mu.Unlock()
	ctx, cancel := metadb.Bounded(ctx, metadb.ReadTimeout)
	defer cancel()
	if key == nil {
		key, err = catalog.NewIndex(&job.Runner{Scan: r.Meta.Scan}).Hint(ctx, catalog.TermOfID(id))
	}
	begin := time.Now()
	if key != nil {
		if b, err = r.under(ctx, key, id); b == nil && err == nil {
			b, err = r.renamed(ctx, id)
		}
	}
	if b == nil && err == nil {
		b, err = r.located(ctx, id)
	}
	switch {
	case err != nil:
		return nil, true, err
	case b != nil:
		r.remember(b, begin)
	case key != nil && provesGone(string(key), id):
		r.cache(id, rereadBucket{nil, begin, key})
	default:
		return nil, false, nil
	}
	return b, true, nil
}

// provesGone reports whether a bucket is gone if it is neither under this name nor renamed. The name of a kept copy
// does not prove that: a directory that was restored to before the rename has the first name, and no trace of this one.
func provesGone(name string, id ashlar.BucketID) bool {
	return !strings.HasSuffix(name, catalog.KeptSuffix(id))
}

// remember caches a record that was read after a time.
func (r *Finder) remember(b *catalog.Bucket, read time.Time) {
	r.cache(b.ID, rereadBucket{b, read, row.BucketKey(b.Name)})
}

func (r *Finder) cache(id ashlar.BucketID, entry rereadBucket) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reread == nil || len(r.reread) >= goneMax {
		r.reread = map[ashlar.BucketID]rereadBucket{}
	}
	r.reread[id] = entry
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
func (r Reader) get(ctx context.Context, shard ashlar.ShardID, key []byte) (*meta.Row, error) {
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
	return &catalog.Bucket{
		ID: ashlar.BucketID(b.Id), Name: string(rw.Key[1:]), Version: rw.Version,
		Row: &row.Bucket{Layout: b.Layout, State: b.State}, Layout: layout,
	}, nil
}
