package striperefs

import (
	"context"
	"fmt"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// EachBucket calls fn for the buckets, until fn fails. It holds one page of the directory at a time.
//
// It misses no bucket that exists from its start to its end. A standby site can rename one to a name that
// the scan has passed, so those that were renamed meanwhile follow at the end. Only they can come twice.
func (r *Finder) EachBucket(ctx context.Context, fn func(*catalog.Bucket) error) error {
	var failure error // of fn
	err := r.eachBucket(ctx, func(b *catalog.Bucket) error {
		failure = fn(b)
		return failure
	})
	if err != nil && failure == nil {
		return fmt.Errorf("the list of buckets cannot be read: %w", err)
	}
	return err
}

func (r *Finder) eachBucket(ctx context.Context, fn func(*catalog.Bucket) error) error {
	renames, earlier := writegate.Key(writegate.SortRenamed), map[string]uint64{}
	err := r.Scan(ctx, metadb.DirectoryShard, renames, func(rw meta.Row) error {
		earlier[string(rw.Key)] = rw.Version
		return nil
	})
	if err != nil {
		return err
	}
	err = r.Scan(ctx, metadb.DirectoryShard, []byte{row.KindBucket}, func(rw meta.Row) error {
		b, err := decodeLayout(rw)
		if err != nil {
			return err
		}
		return fn(b)
	})
	if err != nil {
		return err
	}
	return r.Scan(ctx, metadb.DirectoryShard, renames, func(rw meta.Row) error {
		if earlier[string(rw.Key)] == rw.Version {
			return nil
		}
		var id ashlar.BucketID
		copy(id[:], rw.Key[len(renames):])
		b, err := r.renamed(ctx, id)
		if b == nil {
			return err
		}
		return fn(b)
	})
}

// renamed returns a bucket under the name that it was given last. It is nil if the bucket is gone, or has never
// been renamed.
func (r *Finder) renamed(ctx context.Context, id ashlar.BucketID) (*catalog.Bucket, error) {
	ctx, cancel := metadb.Bounded(ctx, metadb.ReadTimeout)
	defer cancel()
	for tried := uint64(0); ; { // it can be renamed again between the two reads
		name, err := r.get(ctx, metadb.DirectoryShard, catalog.RenamedKey(id))
		if name == nil || name.Version == tried {
			return nil, err
		}
		if b, err := r.under(ctx, row.BucketKey(string(name.Value)), id); b != nil || err != nil {
			return b, err
		}
		tried = name.Version
	}
}
