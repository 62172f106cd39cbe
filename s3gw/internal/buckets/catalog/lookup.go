package catalog

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// Read reads the directory row of a bucket, whatever its state, or nil.
func (c *Catalog) Read(ctx context.Context, name string) (*Bucket, error) {
	if name == "" || len(name) > bucketNameMax || strings.IndexByte(name, 0) >= 0 {
		return nil, storeerr.ErrBadBucket
	}
	r, err := c.DB.Get(ctx, metadb.DirectoryShard, row.BucketKey(name))
	if err != nil || r == nil {
		return nil, err
	}
	return Decode(name, r)
}

// Lookup returns the bucket, from the cache if it may.
func (c *Catalog) Lookup(ctx context.Context, name string) (b *Bucket, err error) {
	if b = c.lookupCached(ctx, name); b == nil {
		b, err = c.LookupFresh(ctx, name)
	}
	if session := metadb.SessionOf(ctx); err == nil && session != nil {
		session.Allow(b.Reads())
	}
	return b, err
}

// lookupCached returns nil if the record must be read. It needs no deadline.
func (c *Catalog) lookupCached(ctx context.Context, name string) *Bucket {
	b := c.recent(name)
	if b == nil {
		b, _ = c.Cache.Unchanged.Get(ctx, name)
	}
	return b
}

// recent returns a record that was read within CacheFor, or nil.
func (c *Catalog) recent(name string) *Bucket {
	b, renew := c.Cache.get(name, c.DB.Clock())
	if renew {
		go c.renew(b.Name) // ends within CacheFor
	}
	return b
}

// renew reads a record before it expires, unless Cache.Unchanged takes over then.
func (c *Catalog) renew(name string) {
	defer c.Cache.endRenewal()
	ctx, cancel := context.WithTimeout(context.Background(), CacheFor)
	defer cancel()
	if _, ok := c.Cache.Unchanged.Get(ctx, name); !ok {
		_, _ = c.LookupFresh(ctx, name) // after a failure, a request reads it
	}
}

// LookupFresh reads the bucket's record, and caches it. Errors: ErrNoSuchBucket.
func (c *Catalog) LookupFresh(ctx context.Context, name string) (*Bucket, error) {
	since, asked := c.Cache.since(), c.DB.Clock() // a slow read must not prolong an old policy
	from := c.Cache.Unchanged.Begin()
	name = strings.Clone(name) // the caches must not hold on to the request
	b, err := c.Read(ctx, name)
	if err != nil {
		return nil, err
	}
	if !b.Exists() {
		c.Forget(name)
		return nil, storeerr.ErrNoSuchBucket
	}
	c.Cache.put(name, b, asked, c.DB.Clock(), since, from)
	return b, nil
}

// LookupID returns the bucket of a name if it has that id, or ErrNoSuchBucket.
func (c *Catalog) LookupID(ctx context.Context, name string, id ashlar.BucketID) (*Bucket, error) {
	b, err := c.Lookup(ctx, name)
	if err == nil && b.ID != id {
		b, err = c.LookupFresh(ctx, name)
	}
	if err == nil && b.ID != id {
		err = storeerr.ErrNoSuchBucket
	}
	return b, err
}

// Reading runs fn on the right incarnation of the bucket. A cached record may
// name one that is gone, and then "nothing found" means nothing: fn returns
// storeerr.ErrGone if it found nothing and the partition's marker is not there either. If the
// bucket is what it was after all, the result is missing.
func (c *Catalog) Reading(ctx context.Context, name string, missing error, fn func(*Bucket) error) error {
	b, err := c.Lookup(ctx, name)
	if err != nil {
		return err
	}
	return c.readingFrom(ctx, name, b, missing, fn)
}

func (c *Catalog) readingFrom(ctx context.Context, name string, b *Bucket, missing error, fn func(*Bucket) error) error {
	for {
		err := fn(b)
		if err == storeerr.ErrPartitionMoved {
			if b, err = c.NextLayout(ctx, b); err == nil {
				continue
			}
		}
		if err != storeerr.ErrGone {
			return err
		}
		fresh, err := c.LookupFresh(ctx, name)
		if err != nil {
			return err
		}
		if fresh.ID == b.ID {
			return missing
		}
		b = fresh
	}
}

// Absent returns missing if the bucket is open in this partition, which proves that
// it existed when nothing was found, and storeerr.ErrGone otherwise.
func (c *Catalog) Absent(ctx context.Context, pt metadb.Partition, missing error) error {
	marker, err := c.DB.GetIn(ctx, pt, pt.Header(row.KindOpen))
	if err != nil {
		return err
	}
	if marker == nil {
		return storeerr.ErrGone
	}
	return missing
}

// follow returns a view of the bucket whose reads of rows are what it allows. A request
// without a session gets linearizable reads.
func (c *Catalog) follow(ctx context.Context, b *Bucket) *Bucket {
	session, reads := metadb.SessionOf(ctx), b.Reads()
	store, ok := c.DB.Meta.(meta.Followers)
	if session == nil || session.Newest || reads == (metadb.Reads{}) || !ok {
		return b
	}
	session.Allow(reads)
	// A follower of a source does not know what the session has written to its targets.
	reads.Follower = reads.Follower && !slices.ContainsFunc(b.Layout.Partitions, (*row.Partition).GetLogged)
	view := *b // others share b
	view.follows = &metadb.Following{Session: session, Reads: reads, Store: store}
	return &view
}

// ReadingAt is Reading for requests that change nothing: fn gets a view whose
// reads are what the bucket allows.
func (c *Catalog) ReadingAt(ctx context.Context, name string, missing error, fn func(*Bucket) error) error {
	b, err := c.LookupAt(ctx, name)
	if err != nil {
		return err
	}
	return c.readingFrom(ctx, name, b, missing, func(b *Bucket) error { return fn(c.follow(ctx, b)) })
}

// LookupAt is Lookup, which falls back to an old record of the bucket if that
// allows stale reads. Whether it does is known only when there is a record: any
// other bucket has the patience of its caller.
func (c *Catalog) LookupAt(ctx context.Context, name string) (*Bucket, error) {
	session := metadb.SessionOf(ctx)
	store, ok := c.DB.Meta.(meta.Followers)
	if session == nil || session.Newest || !ok {
		return c.Lookup(ctx, name)
	}
	if b := c.lookupCached(ctx, name); b != nil { // without the cost of a timer
		session.Allow(b.Reads())
		return b, nil
	}
	try, cancel := context.WithTimeout(ctx, c.DB.Trouble.Patience())
	defer cancel()
	b, err := c.Lookup(try, name)
	if err == nil || !ashlar.Is(err, ashlar.Unavailable) || ctx.Err() != nil {
		return b, err
	}
	c.DB.Trouble.Saw(false)
	if old, seen, err := store.GetAt(ctx, metadb.DirectoryShard, row.BucketKey(name), meta.At{Index: session.Has(metadb.DirectoryShard), OrNewest: true}); err == nil {
		if b, err = Decode(name, &old); err == nil && b.Exists() && b.Reads().Stale {
			session.NoteAge(seen.Age)
			return b, nil
		}
	}
	b, err = c.Lookup(ctx, name)
	c.DB.Trouble.Saw(!ashlar.Is(err, ashlar.Unavailable))
	return b, err
}

// KeptSuffix ends the name under which a standby keeps the copy of a deleted bucket.
func KeptSuffix(id ashlar.BucketID) string { return fmt.Sprintf("-deleted-%x", id[len(id)-4:]) }

func RenamedKey(id ashlar.BucketID) []byte { return writegate.Key(writegate.SortRenamed, id[:]...) }

// Renamed returns the name that a bucket was given last, or "" if it has its first one.
func Renamed(ctx context.Context, get func(context.Context, ashlar.ShardID, []byte) (*meta.Row, error), id ashlar.BucketID) (string, error) {
	r, err := get(ctx, metadb.DirectoryShard, RenamedKey(id))
	if r == nil {
		return "", err
	}
	return string(r.Value), nil
}
