package store

import (
	"cmp"
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/account"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/limits/quotas"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// bucketOf returns what clients see of a bucket's record.
func bucketOf(b *catalog.Bucket) Bucket {
	rec := b.Row
	return Bucket{
		ID: b.ID, Name: b.Name, Owner: rec.Owner, Created: rowconv.FromNS(rec.CreatedNs),
		Region: rec.Region, Shards: uint8(len(rec.Slots)), Versioning: versionings[rec.Versioning],
		ObjectLock: rec.Versioning == row.Bucket_LOCKED, DefaultLock: defaultLock(rec.DefaultLock),
		Encryption: encryption(rec.DefaultEncryption), Quota: quotas.Of(rec.Quota),
	}
}

// HeadBucket returns the bucket's record or ErrNoSuchBucket.
func (s *Store) HeadBucket(ctx context.Context, name string) (Bucket, error) {
	b, err := s.catalog.LookupFresh(ctx, name)
	if err != nil {
		return Bucket{}, fail("head bucket", name, err)
	}
	return bucketOf(b), nil
}

// ListBuckets returns at most limit buckets of the owner whose names begin with
// prefix and are greater than after, in byte order, and whether there are more.
// A limit below 1 or above ListMax means ListMax.
func (s *Store) ListBuckets(ctx context.Context, owner, prefix, after string, limit int) (list []Bucket, more bool, err error) {
	if limit < 1 || limit > ListMax {
		limit = ListMax
	}
	start := row.BucketKey(prefix)
	end := row.Successor(start)
	if after >= prefix {
		start = append(row.BucketKey(after), 0)
	}
	if string(start) >= string(end) {
		return nil, false, nil
	}
	err = s.catalog.Index.Search(ctx, catalog.ByOwner+owner, start, end, limit+1, func(r *meta.Row) (bool, error) {
		b, err := catalog.Decode(string(r.Key[1:]), r)
		if err != nil || b.Owner != owner || !b.Exists() {
			return false, err
		}
		list = append(list, bucketOf(b))
		return true, nil
	})
	if err != nil {
		return nil, false, fail("list buckets", owner, err)
	}
	return list[:min(len(list), limit)], len(list) > limit, nil
}

// CreateBucket makes a bucket. It returns ErrBucketOwned or ErrBucketExists if
// the name is taken by the same or by another account.
func (s *Store) CreateBucket(ctx context.Context, owner, name, region string) error {
	return s.CreateBucketWith(ctx, owner, name, region, BucketOptions{})
}

// BucketOptions are what is decided about a bucket when it is made, and stays.
type BucketOptions struct {
	// Locked gives it object lock, and with it versioning, from the beginning.
	Locked bool
	// Slots is how many slots its keys are spread over, 1 to SlotsMax; 0 is what
	// the cluster's settings say.
	Slots int
	// Settings and Encryption it has from the beginning; they can be changed later.
	Settings   map[string][]byte
	Encryption *Encryption
	// AtStandby lets a standby site create it too. Only an audit bucket is that site's own.
	AtStandby bool
}

// SlotsMax is the largest number of slots of a bucket.
const SlotsMax = row.SlotsMax

// KeyBytesMax is the length of the longest key of an object.
const KeyBytesMax = row.KeyBytesMax

// CreateBucketWith is CreateBucket with options. Kinds besides: Invalid.
func (s *Store) CreateBucketWith(ctx context.Context, owner, name, region string, opt BucketOptions) error {
	if opt.Slots < 0 || opt.Slots > SlotsMax {
		return fail("create bucket", name, invalid("%d slots: want 1 to %d", opt.Slots, SlotsMax))
	}
	for n := range metadb.AttemptsMax {
		b, err := s.catalog.Read(ctx, name)
		if err == nil && b != nil && b.Row.State != row.Bucket_ACTIVE {
			err = s.catalog.Settle(ctx, name)
			if err == nil {
				continue
			}
		}
		switch {
		case err != nil:
			return fail("create bucket", name, err)
		case b != nil && b.Owner == owner:
			return fail("create bucket", name, ErrBucketOwned)
		case b != nil:
			return fail("create bucket", name, ErrBucketExists)
		}
		err = s.tryCreate(ctx, owner, name, region, opt)
		if _, _, taken := metadb.ConditionAt(err); !taken {
			return fail("create bucket", name, err)
		}
		_ = metadb.Backoff.Sleep(ctx, n)
	}
	return fail("create bucket", name, storeerr.ErrContended)
}

// tryCreate puts the markers of a fresh bucket and then claims the name. A
// *meta.ConditionError says that the name was taken meanwhile.
func (s *Store) tryCreate(ctx context.Context, owner, name, region string, opt BucketOptions) error {
	m, err := s.db.Formed()
	if err != nil {
		return err
	}
	if region == "" {
		region = s.region
	}
	slots := cmp.Or(opt.Slots, catalog.DefaultPartitions(m))
	state := row.Bucket_NEVER
	if opt.Locked {
		state = row.Bucket_LOCKED
	}
	fenced := s.catalog.With(s.db.Fence())
	write := &writegate.Write{}
	if opt.AtStandby {
		write.Writer = writegate.Recovery
	}
	g, err := s.catalog.Gates.Admit(ctx, metadb.DirectoryShard, write)
	if err != nil {
		return err
	}
	id := ashlar.BucketID(ashlar.NewID())
	b := &catalog.Bucket{ID: id, Name: name, Row: &row.Bucket{
		Id: id[:], Owner: owner, CreatedNs: s.db.Now().UnixNano(), Region: region,
		Slots: row.SpreadSlots(id, min(slots, row.SlotsMax), s.catalog.StartedShards(ctx)), Generation: catalog.GenerationFirst,
		Versioning: state, DefaultEncryption: defaultEncryption(opt.Encryption),
	}}
	if b.Layout, err = row.PartitioningOf(b.Row); err != nil {
		return err
	}
	b.Row.Settings = catalog.InitialSettings(owner, opt.Settings)
	if s.compressNew {
		if err := catalog.PutSetting(b.Row, row.SettingCompression, []byte(catalog.CompressionOn)); err != nil {
			return err
		}
	}
	b.Row.Format = row.FormatOf(b.Row)
	mark, err := row.Encode(&row.Mark{Format: row.Format})
	if err != nil {
		return err
	}
	if err := s.eachShard(ctx, b, func(sl metadb.Partition, txn *meta.Txn) error {
		if state != row.Bucket_NEVER {
			txn.Puts = append(txn.Puts, catalog.VersioningMarks(sl, state, mark)...)
		}
		if g.Paired() {
			if err := catalog.PutRules(txn, sl, &row.LifecycleMark{Bucket: name, Owner: owner, Paired: true}); err != nil {
				return err
			}
		}
		put, err := catalog.MarkerPut(sl.Header(row.KindOpen), catalog.GenerationFirst)
		txn.Puts = append(txn.Puts, put)
		return err
	}); err != nil {
		return err
	}
	value, err := row.Encode(b.Row)
	if err != nil {
		return err
	}
	key := row.BucketKey(name)
	txn := &meta.Txn{
		Conds: []meta.Cond{{Key: key, Kind: meta.CondAbsent}},
		Puts:  []meta.Put{{Key: key, Value: value}},
	}
	s.catalog.Index.Update(txn, key, nil, catalog.TermsOf(b.Row))
	catalog.RequireOwner(txn, owner)
	txn.Conds = append(txn.Conds, g.Cond()) // the marks were chosen by it
	err = fenced.Commit(ctx, writegate.Pass{}, b, txn)
	if at, _, taken := metadb.ConditionAt(err); taken {
		if at == len(txn.Conds)-1 {
			_, _ = s.catalog.Gates.Read(ctx, metadb.DirectoryShard) // otherwise the next attempt ends here too
		} else if at == 1 && account.IDOf(owner) != "" {
			err = errOwnerDeleted
		}
		// The markers of the id that lost mean nothing to anybody; an error here
		// leaves a few bytes behind.
		_ = s.eachShard(ctx, b, func(sl metadb.Partition, txn *meta.Txn) error {
			txn.Deletes = append(txn.Deletes, sl.Header(row.KindOpen))
			if g.Paired() {
				txn.Deletes = append(txn.Deletes, sl.Mark(row.MarkLifecycle), sl.Mark(row.MarkRules))
			}
			for _, put := range catalog.VersioningMarks(sl, state, nil) {
				txn.Deletes = append(txn.Deletes, put.Key)
			}
			return nil
		})
	}
	return err
}

// eachShard commits one transaction on every shard that holds slots of the
// bucket, filled by fn for each slot.
func (s *Store) eachShard(ctx context.Context, b *catalog.Bucket, fn func(metadb.Partition, *meta.Txn) error) error {
	txns := map[ashlar.ShardID]*meta.Txn{}
	for _, sl := range b.Partitions() {
		if txns[sl.Shard] == nil {
			txns[sl.Shard] = &meta.Txn{}
		}
		if err := fn(sl, txns[sl.Shard]); err != nil {
			return err
		}
	}
	for shard, txn := range txns {
		if err := s.db.Commit(ctx, shard, txn); err != nil {
			return err
		}
	}
	return nil
}

// Usage is what a bucket holds: exact sums over its slots. The slots are read
// one after the other, so a sum may mix moments while writes go on.
type Usage = catalog.Usage

// BucketUsage adds up the bucket's counters.
func (s *Store) BucketUsage(ctx context.Context, name string) (Usage, error) {
	b, err := s.catalog.LookupFresh(ctx, name)
	if err != nil {
		return Usage{}, fail("usage", name, err)
	}
	u, err := s.catalog.Usage(ctx, b)
	return u, fail("usage", name, err)
}
