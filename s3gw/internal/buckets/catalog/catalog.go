package catalog

import (
	"context"
	"sync"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/dircache"
	"ashlar/s3gw/internal/metadata/dirindex"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// Catalog is the records of all buckets. Its methods may be called from many goroutines.
type Catalog struct {
	DB *metadb.DB
	*shared
}

// shared is what all views of a Catalog have in common. Set its functions before the first call.
type shared struct {
	// Index finds buckets by owner, id and replication target.
	Index *dirindex.Index
	// Gates admits the writes of a paired cluster.
	Gates writegate.Keeper
	// Cache has the records that were read lately.
	Cache BucketCache

	// RecordFormats, if set, tells the placement quorum of a format before it is first written.
	RecordFormats func(context.Context, topology.StoredFormats) error
	// HelpSwitch, if set, is called while a request waits too long for a split of a bucket. It gets the
	// options of that request, and must return at once.
	HelpSwitch func(context.Context, metadb.Options, ashlar.BucketID)
	// Dropped, if set, is told of each bucket whose record was deleted.
	Dropped func(*Bucket)

	rules       ruleCache
	layoutWaits sync.Map // layoutID to *layoutWait
}

// New returns the Catalog of db, which must have no other.
func New(db *metadb.DB) *Catalog {
	c := &Catalog{DB: db, shared: &shared{Index: NewIndex(db.Jobs)}}
	c.Cache.Unchanged = dircache.Cache[*Bucket]{Kind: row.KindBucket, Meta: db.Meta, Map: db.Maps, Now: db.Clock, Lag: CacheFor}
	c.Gates.Get, c.Gates.Map = db.Get, db.NewestMap
	db.BeforeDirectoryCommit = c.beforeCommit
	return c
}

// With returns a view of c whose calls to the metadata have these options too.
func (c *Catalog) With(options metadb.Options) *Catalog {
	return &Catalog{DB: c.DB.With(options), shared: c.shared}
}

// beforeCommit keeps older releases from the records that txn writes, and the caches of all gateways
// from the records that it replaces.
func (c *Catalog) beforeCommit(ctx context.Context, txn *meta.Txn) (after func(), err error) {
	if err := c.RequireFormats(ctx, formatsOfPuts(txn.Puts)); err != nil {
		return nil, err
	}
	announced := c.Cache.Unchanged.Announce(txn)
	return func() { c.Cache.Unchanged.Invalidate(announced) }, nil
}
