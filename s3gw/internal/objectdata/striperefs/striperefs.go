// Package striperefs tells which rows refer to a stripe. The daemons know no objects, so they ask it before
// they free anything: the trash worker, and the search for orphans. A row that it missed would lose its data.
//
// A row that refers to a write moves only within its partition, and always forward: from a part to an
// object, and from an object to the trash. The rows are read in this order at the leaders. So a write that
// moves meanwhile is seen at least once by whoever asks here first, and reads the trash afterwards.
//
// The reads are under the partition's guard. One that has split or moved rejects them, and its successors
// are read from the start.
package striperefs

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// Finder tells what refers to the stripes of an upload. Its methods may be called from many goroutines.
type Finder struct {
	Reader
	// reading is held by whoever reads the directory. Others wait for it within their own deadline.
	reading chan struct{}

	mu sync.Mutex
	// reread has the buckets that were asked for lately. A record is not used for long: a shard that was
	// started again empty does not reject an old layout.
	reread map[ashlar.BucketID]rereadBucket
	// locator is from the last reading of the directory, or empty.
	locator locator
	// Gone ids were not in the directory at that time. An id is never used again,
	// but a backup or a primary site may bring one back: this is not trusted for long.
	Gone map[ashlar.BucketID]time.Time
}

// goneMax bounds the cached records, and the ids that are known to be gone. GoneFor is how long
// they are used: much shorter than the time between two looks at an orphan.
const (
	goneMax = 10_000
	GoneFor = time.Minute
)

// New returns References over the metadata.
func New(m meta.Store) *Finder {
	return &Finder{Reader: Reader{Meta: m}, reading: make(chan struct{}, 1)}
}

// Reference is one row that refers to writes.
type Reference struct {
	// What is "current version", "older version" or "part of an upload".
	What    string
	Bucket  string // its name
	Key     string
	Version string
	Upload  string
	Extents []ashlar.Extent
}

// Refers reports for each extent, of which Write and Part matter, whether a
// version of the key or a part of an upload refers to it. The trash is not asked.
func (r *Finder) Refers(ctx context.Context, id ashlar.BucketID, key string, extents []ashlar.Extent) ([]bool, error) {
	at := map[ashlar.WriteID][]int{}
	parts := map[uint32]bool{}
	for i, x := range extents {
		at[x.Write] = append(at[x.Write], i)
		if x.Part > 0 {
			parts[x.Part] = true
		}
	}
	refers := make([]bool, len(extents))
	err := r.Each(ctx, id, key, parts, func(ref Reference) {
		for _, x := range ref.Extents {
			for _, i := range at[x.Write] {
				refers[i] = true
			}
		}
	})
	return refers, err
}

// VersionExtents returns the extents of all versions of the key. An inline version has none.
func (r *Finder) VersionExtents(ctx context.Context, id ashlar.BucketID, key string) (extents []ashlar.Extent, err error) {
	noParts := map[uint32]bool{}
	err = r.Each(ctx, id, key, noParts, func(ref Reference) { extents = append(extents, ref.Extents...) })
	return extents, err
}

// Each calls fn for every row of a key that refers to stripes: of the uploads,
// those parts that are asked for, or all if parts is nil, and then the versions.
// In a bucket that is gone there are none.
func (r *Finder) Each(ctx context.Context, id ashlar.BucketID, key string, parts map[uint32]bool, fn func(Reference)) error {
	b, err := r.current(ctx, id)
	if err != nil || b == nil {
		return err
	}
	of := append([]byte(key), 0)
	for b != nil {
		var found []Reference
		err := r.rows(ctx, b, b.PartitionOf(key), of, parts, func(ref Reference) { found = append(found, ref) })
		if err != storeerr.ErrPartitionMoved {
			for _, ref := range found {
				fn(ref)
			}
			return err
		}
		if b, err = r.NextLayout(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// rows reads the parts and then the versions of a slot.
func (r *Finder) rows(ctx context.Context, b *catalog.Bucket, pt metadb.Partition, of []byte, parts map[uint32]bool, fn func(Reference)) error {
	guarded := Reader{Meta: meta.Bind(r.Meta, meta.Options{Guard: pt.Serving()})}
	var err error
	if parts == nil || len(parts) > 0 {
		err = guarded.parts(ctx, pt, b.Name, of, parts, fn)
	}
	if err == nil {
		err = guarded.versions(ctx, pt, b.Name, of, fn)
	}
	if _, _, fenced := metadb.ConditionAt(err); fenced {
		return storeerr.ErrPartitionMoved
	}
	return err
}

// walk reads all rows of the keys that a partition had. It may see some twice.
func (r *Finder) walk(ctx context.Context, b *catalog.Bucket, number int, fn func(Reference)) error {
	return r.follow(ctx, b, number, func(b *catalog.Bucket, pt metadb.Partition) error { return r.rows(ctx, b, pt, nil, nil, fn) })
}

// follow calls read for a partition, and for its successors if that returns storeerr.ErrPartitionMoved.
func (r *Finder) follow(ctx context.Context, b *catalog.Bucket, number int, read func(*catalog.Bucket, metadb.Partition) error) error {
	err := read(b, b.Partition(number))
	if err != storeerr.ErrPartitionMoved {
		return err
	}
	fresh, err := r.NextLayout(ctx, b)
	if fresh == nil {
		return err
	}
	for _, successor := range fresh.Layout.Heirs(b.Layout.Partitions[number]) {
		if err := r.follow(ctx, fresh, successor, read); err != nil {
			return err
		}
	}
	return nil
}

// NextLayout returns the bucket once it has another layout, nil if it is gone.
func (r *Finder) NextLayout(ctx context.Context, b *catalog.Bucket) (*catalog.Bucket, error) {
	c, begin := catalog.New(metadb.New(r.Meta, nil, nil, nil)), time.Now()
	fresh, err := c.AwaitLayout(ctx, b, func(ctx context.Context, name string) (*catalog.Bucket, error) {
		found, err := c.Read(ctx, name)
		if err != nil || found != nil && found.ID == b.ID {
			return found, err
		}
		if found, err = r.renamed(ctx, b.ID); found != nil || err != nil || provesGone(name, b.ID) {
			return found, err
		}
		return r.search(ctx, b.ID)
	})
	if err != nil || fresh == nil || fresh.ID != b.ID {
		return nil, err
	}
	r.remember(fresh, begin)
	return fresh, nil
}

// Owners walks through the rows of all buckets and returns the owners of those writes
// that one of them refers to.
func (r *Finder) Owners(ctx context.Context, writes map[ashlar.WriteID]bool) (map[ashlar.WriteID]ashlar.Owner, error) {
	found := map[ashlar.WriteID]ashlar.Owner{}
	err := r.EachBucket(ctx, func(b *catalog.Bucket) error {
		see := func(ref Reference) {
			for _, x := range ref.Extents {
				if writes[x.Write] {
					found[x.Write] = ashlar.Owner{Bucket: b.ID, Key: ref.Key, Part: x.Part}
				}
			}
		}
		for n := range b.Layout.Partitions {
			if err := r.walk(ctx, b, n, see); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return found, nil
}

// Extents calls fn with the extents of every part and version on some shards, until fn fails.
// A shard that cannot be read does not keep the others from being read. A partition counts for the
// shards that it has left lately too, so that calls for all shards miss none that moves between them.
func (r *Finder) Extents(ctx context.Context, shards []ashlar.ShardID, fn func(ashlar.BucketID, string, []ashlar.Extent) error) error {
	wanted, began := map[ashlar.ShardID]bool{}, time.Now()
	for _, id := range shards {
		wanted[id] = true
	}
	markers := newMarkerBalance()
	err := r.extents(ctx, fn, func(ctx context.Context, visit visitor) error {
		return r.EachBucket(ctx, func(b *catalog.Bucket) (err error) {
			for number, p := range b.Layout.Partitions {
				if wanted[ashlar.ShardID(p.Shard)] {
					markers.addPartition(b.Partition(number))
				}
				if err == nil && countsFor(wanted, p, began) {
					err = visit(b, number)
				}
			}
			return err
		})
	})
	if err != nil {
		return err
	}
	return r.checkMarkers(ctx, markers)
}

// visitor is given one partition of a bucket.
type visitor func(b *catalog.Bucket, number int) error

// extents is Extents for the partitions that each visits.
func (r *Finder) extents(ctx context.Context, fn func(ashlar.BucketID, string, []ashlar.Extent) error, each func(context.Context, visitor) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var failure error
	failed, searched, occupied := map[ashlar.ShardID]bool{}, map[ashlar.ShardID]bool{}, new(slotFilter)
	err := each(ctx, func(b *catalog.Bucket, number int) (err error) {
		pt := b.Partition(number)
		if failed[pt.Shard] {
			return nil
		}
		if pt.GuardID == 0 && !searched[pt.Shard] {
			searched[pt.Shard], err = true, r.addOccupied(ctx, pt.Shard, occupied)
		}
		if err == nil && (pt.GuardID != 0 || occupied.mayHave(pt.Shard, pt.Slot)) {
			err = r.walk(ctx, b, number, func(ref Reference) {
				if ctx.Err() != nil {
					return
				}
				if err := fn(b.ID, ref.Key, ref.Extents); err != nil {
					stop(err)
				}
			})
		}
		if err != nil {
			failed[pt.Shard], failure = true, unreadableShard(pt.Shard, err)
		}
		return context.Cause(ctx)
	})
	return cmp.Or(err, failure)
}

// countsFor reports whether a walk of some shards includes a partition, whose record it has read since it began.
//
// A record forgets a former shard after catalog.FormerFor. So a walk that has taken half of that, by its own
// clock, includes every partition that has ever moved: it may have been on one of the shards at the start.
func countsFor(shards map[ashlar.ShardID]bool, p *row.Partition, began time.Time) bool {
	return shards[ashlar.ShardID(p.Shard)] || slices.ContainsFunc(p.Former, func(f *row.Former) bool {
		left := shards[ashlar.ShardID(f.Shard)] && began.Sub(rowconv.FromNS(f.UntilNs)) < catalog.FormerFor
		return left || time.Since(began) > catalog.FormerFor/2
	})
}

// Bucket finds a bucket by its id, nil if there is none.
func (r *Finder) Bucket(ctx context.Context, id ashlar.BucketID) (*catalog.Bucket, error) {
	if k, ok := r.cached(id); ok {
		return k, nil
	}
	if b, known, err := r.readAgain(ctx, id); known {
		return b, err
	}
	select {
	case r.reading <- struct{}{}:
		defer func() { <-r.reading }()
	case <-ctx.Done():
		return nil, ashlar.E("store: find bucket", id.String(), ashlar.Unavailable, context.Cause(ctx))
	}
	if k, ok := r.cached(id); ok {
		return k, nil
	}
	if b, known, err := r.readAgain(ctx, id); known { // another lookup may just have read the directory
		return b, err
	}
	return r.search(ctx, id)
}

// search reads the whole directory, which alone proves that an id without a known name is gone.
func (r *Finder) search(ctx context.Context, id ashlar.BucketID) (found *catalog.Bucket, err error) {
	var fresh locator
	begin := time.Now()
	err = r.EachBucket(ctx, func(b *catalog.Bucket) error {
		fresh.add(b)
		if b.ID == id {
			found = b
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	fresh.seal()
	if found != nil {
		r.remember(found, begin)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.locator = fresh
	if found != nil {
		return found, nil
	}
	if len(r.Gone) >= goneMax || r.Gone == nil {
		r.Gone = map[ashlar.BucketID]time.Time{}
	}
	r.Gone[id] = begin
	delete(r.reread, id)
	return nil, nil
}

// cached is bucket without a read; false if the id is not known.
func (r *Finder) cached(id ashlar.BucketID) (*catalog.Bucket, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if last, ok := r.reread[id]; ok {
		return last.b, time.Since(last.at) < GoneFor
	}
	at, ok := r.Gone[id]
	return nil, ok && time.Since(at) < GoneFor
}

// Name returns the name of a bucket, empty if there is none of that id.
func (r *Finder) Name(ctx context.Context, id ashlar.BucketID) (string, error) {
	b, err := r.Bucket(ctx, id)
	if err != nil || b == nil {
		return "", err
	}
	return b.Name, nil
}

// ByName returns the id of a bucket, for people who name it.
func (r *Finder) ByName(ctx context.Context, name string) (ashlar.BucketID, error) {
	var id ashlar.BucketID
	ctx, cancel := metadb.Bounded(ctx, metadb.ReadTimeout)
	defer cancel()
	rw, err := r.Meta.Get(ctx, 0, row.BucketKey(name))
	if err != nil {
		return id, err
	}
	var b row.Bucket
	if err := row.Decode(rw.Key, rw.Value, &b); err != nil {
		return id, err
	}
	copy(id[:], b.Id)
	return id, nil
}
