package catalog

import (
	"cmp"
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

const (
	// partitionsDefault is the number of partitions of a bucket if the map names none.
	partitionsDefault = 4
	// CacheFor is how long a bucket record may be used without another look.
	// It only decides which partitions are asked; whether the bucket still exists is
	// evaluated by its markers. A PUT through a record that another gateway made
	// obsolete fails with ErrConflict, after its body; hence so short. It also
	// leaves a stream the time to end within two seconds of a new policy.
	CacheFor = 1750 * time.Millisecond
	// RenewalsMax bounds the cached records that are read in the background at a time.
	RenewalsMax = 16
	// CacheMax bounds the number of cached records.
	CacheMax        = 4096
	bucketNameMax   = 255
	DirectoryScan   = 1000
	GenerationFirst = 1
)

// Bucket is a directory row as it was read.
type Bucket struct {
	ID           ashlar.BucketID
	Name         string
	Owner        string // account id
	Row          *row.Bucket
	Layout       *row.Partitioning
	Version      uint64
	rowBytes     int
	Lifecycle    *lifecycle.Config   // nil: none is set
	Notification *notify.Config      // nil: nobody is told of events
	Replication  *replication.Config // nil: none is set
	follows      *metadb.Following   // nil: reads are linearizable
}

func Decode(name string, r *meta.Row) (*Bucket, error) {
	rec := &row.Bucket{}
	if err := row.Decode(r.Key, r.Value, rec); err != nil {
		return nil, err
	}
	b := &Bucket{Row: rec, Version: r.Version, rowBytes: len(r.Value), Lifecycle: rowconv.LifecycleConfig(rec.Lifecycle), Notification: rowconv.Notification(rec.Notification)}
	var err error
	if b.Layout, err = row.PartitioningOf(rec); err != nil {
		return nil, ashlar.E("store: directory", name, ashlar.Corrupt, err)
	}
	b.ID, b.Name, b.Owner = ashlar.BucketID(rec.Id), name, rec.Owner
	if b.Replication, err = replication.Decode(b.Setting(replication.Setting)); err != nil {
		return nil, ashlar.E("store: directory", name, ashlar.Corrupt, err)
	}
	return b, nil
}

// Exists reports whether the bucket exists for a client: while it is being
// deleted it does, until the deletion cannot be taken back any more.
func (b *Bucket) Exists() bool { return b != nil && b.Row.State != row.Bucket_DROPPING }

func (b *Bucket) PartitionOf(key string) metadb.Partition { return b.Partition(b.Layout.Of(key)) }

func (b *Bucket) Partition(i int) metadb.Partition {
	pt := metadb.PartitionAt(b.ID, i, b.Layout.Partitions[i])
	pt.Follows = b.follows
	return pt
}

func (b *Bucket) Partitions() []metadb.Partition {
	out := make([]metadb.Partition, len(b.Layout.Partitions))
	for i := range out {
		out[i] = b.Partition(i)
	}
	return out
}

// KeyRange returns the bounds of a partition's keys. An empty to is no bound.
func (b *Bucket) KeyRange(pt metadb.Partition) (from, to string) {
	p := b.Layout.Partitions[pt.Number]
	return string(p.From), string(p.To)
}

// OneIn says that a partition has one key in so many of its range.
func (b *Bucket) OneIn(pt metadb.Partition) int {
	return len(b.Row.Slots) << b.Layout.Partitions[pt.Number].Depth
}

const (
	// FormerFor is how long a partition remembers a shard that it has left.
	FormerFor = 24 * time.Hour
)

func DefaultPartitions(m *topology.Map) int {
	return cmp.Or(int(m.Settings.BucketShards), partitionsDefault)
}

// StartedShards returns how many shards a new bucket can use. Shards start within seconds,
// unless one of their hosts has failed.
func (c *Catalog) StartedShards(ctx context.Context) int {
	ctx, cancel := context.WithTimeout(ctx, metadb.ReadTimeout)
	defer cancel()
	for n := 0; ; n++ {
		if m := c.DB.Maps(); m.StartedShards() == len(m.Shards) || metadb.Backoff.Sleep(ctx, n) != nil {
			return m.StartedShards()
		}
	}
}
