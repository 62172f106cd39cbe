package split

// Which partitions merge, and into which. Only empty ones do, so a merge never makes a split due. And each half of a
// split by range has a key, so it does not merge until that is deleted.

import (
	"bytes"
	"context"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/striperefs"
	"ashlar/s3gw/store/row"
)

// beginMerges begins a merge in up to so many buckets. It returns how many, and the first error.
func (s *Splitter) beginMerges(ctx context.Context, z *sizes, names *striperefs.Finder, most int) (begun int, failure error) {
	seen := map[ashlar.BucketID]bool{}
	for _, op := range z.anticipated {
		seen[op.BucketID] = true
	}
	for shard := range ashlar.ShardID(len(z.Shards)) {
		if z.unread[shard] != nil {
			continue
		}
		// Only a slot that has had a split has guards, so the many small buckets cost nothing.
		req := metadb.Under([]byte{row.KindGuard}, 0)
		req.KeysOnly, req.Collapse = true, []meta.Collapse{{Delim: row.Slot{}.Copies()[row.HeaderBytes:], From: row.HeaderBytes}}
		for r, err := range s.DB.On(shard).Rows(ctx, req) {
			if err != nil || begun >= most {
				return begun, err
			}
			slot, _, _ := row.CutHeader(r.Key)
			if guard, _ := row.GuardOf(r.Key); guard == 0 || seen[slot.Bucket] || z.Partitions[metadb.Place{Slot: slot, Shard: shard}] > 0 {
				continue
			}
			seen[slot.Bucket] = true
			op, err := s.beginFirstMerge(ctx, names, slot.Bucket, z.unread)
			if op != nil {
				begun++
			}
			if failure == nil { // the other buckets need not wait for this one
				failure = err
			}
		}
	}
	return begun, failure
}

// beginFirstMerge returns nil if no partition of the bucket can merge.
func (s *Splitter) beginFirstMerge(ctx context.Context, names *striperefs.Finder, id ashlar.BucketID, unread map[ashlar.ShardID]error) (*Operation, error) {
	var b *catalog.Bucket
	name, err := names.Name(ctx, id)
	if name != "" {
		b, err = s.Catalog.Read(ctx, name)
	}
	if b == nil || b.ID != id {
		return nil, err
	}
	for number, p := range b.Layout.Partitions {
		if successor := successorOf(b, number); successor < 0 || unread[ashlar.ShardID(p.Shard)] != nil || unread[b.Partition(successor).Shard] != nil {
			continue
		}
		if op, err := s.beginMerge(ctx, b, number); op != nil || err != nil {
			return op, err
		}
	}
	return nil, nil
}

// mergeRest follows a merge, and merges the other empty partitions of its bucket one after the other.
// Each takes a moment, so they do not wait for a measurement.
func (s *Splitter) mergeRest(ctx context.Context, name string) error {
	b, err := s.Catalog.Read(ctx, name)
	if b == nil {
		return err
	}
	for _, p := range b.Layout.Partitions {
		if s.DB.Maps().Settings.MovesPaused || !b.Exists() {
			return nil
		}
		op, err := s.beginMerge(ctx, b, numberOf(b, p))
		if op != nil {
			if err = op.completeOrRecord(ctx); err == nil {
				b, err = s.Catalog.Read(ctx, name)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// successorOf returns the number of the partition that could take the keys of another, or -1. Partition 0 stays,
// because feed readers keep there what concerns the entire bucket.
func successorOf(b *catalog.Bucket, number int) int {
	if number <= 0 || b.Layout.Partitions[number].Moves == movesMax {
		return -1
	}
	source := b.Layout.Partitions[number]
	if next := slices.IndexFunc(b.Layout.Partitions, source.Precedes); next >= 0 {
		return next
	}
	return slices.IndexFunc(b.Layout.Partitions, func(p *row.Partition) bool { return p.Precedes(source) })
}

// beginMerge returns nil if the partition cannot merge now.
func (s *Splitter) beginMerge(ctx context.Context, b *catalog.Bucket, number int) (*Operation, error) {
	successor := successorOf(b, number)
	if successor < 0 || b.Row.State != row.Bucket_ACTIVE {
		return nil, nil
	}
	s = s.With(s.DB.Fence())
	op, err := s.beginIfEmpty(ctx, b, number, successor)
	if _, _, changed := metadb.ConditionAt(err); changed || err == storeerr.ErrPartitionMoved {
		return nil, nil
	}
	return op, err
}

func (s *Splitter) beginIfEmpty(ctx context.Context, b *catalog.Bucket, number, successor int) (*Operation, error) {
	source := b.Partition(number)
	// A recovery can leave rows of the source's keys with the successor. They are outdated, and must not come back.
	for _, pt := range []metadb.Partition{source, b.Partition(successor)} {
		if has, err := s.hasObjects(ctx, pt, b.Layout.Partitions[number]); has || err != nil {
			return nil, err
		}
	}
	if err := s.sweepEndedUploads(ctx, source); err != nil {
		return nil, err
	}
	if empty, err := s.isEmpty(ctx, source); !empty {
		return nil, err
	}
	if running, err := s.RunningIn(ctx, b.ID); len(running) > 0 || err != nil {
		return nil, err
	}
	op, rec, err := s.newMerge(ctx, b, number, successor)
	if err == nil {
		err = op.recordFormats(ctx)
	}
	if err == nil {
		op.s = s.With(metadb.Options{Journaled: true})
		err = op.save(ctx, b, rec) // fails if a split has begun since b was read
	}
	if err != nil {
		return nil, err
	}
	return op, nil
}

// hasObjects reports whether a partition has a version of a key in the range of p.
func (s *Splitter) hasObjects(ctx context.Context, pt metadb.Partition, p *row.Partition) (bool, error) {
	req := objectsIn(pt, p.From, p.To)
	req.Limit, req.KeysOnly = 1, true
	page, err := s.DB.ScanIn(ctx, pt, req)
	return len(page.Rows) > 0, err
}

// objectsIn returns the scan of a range of keys. An empty to is no bound.
func objectsIn(pt metadb.Partition, from, to []byte) meta.ScanRequest {
	req := meta.ScanRequest{Start: append(pt.Header(row.KindObject), from...), End: append(pt.Header(row.KindObject), to...)}
	if len(to) == 0 {
		req.End = row.Successor(req.End)
	}
	return req
}

// sweepEndedUploads throws away the parts that a crash has left. Otherwise a later upload to the partition does,
// which an emptied one may never get. It stops at the parts of an upload that has not ended.
func (s *Splitter) sweepEndedUploads(ctx context.Context, pt metadb.Partition) error {
	req := metadb.Under(pt.Header(row.KindPart), 1)
	for req.KeysOnly = true; bytes.Compare(req.Start, req.End) < 0; {
		page, err := s.DB.ScanIn(ctx, pt, req)
		if len(page.Rows) == 0 {
			return err
		}
		id, _, _ := row.PartNumber(page.Rows[0].Key)
		if done, err := s.DB.GetIn(ctx, pt, pt.Done(id)); done == nil {
			return err
		}
		if err := s.Catalog.SweepParts(ctx, pt, pt.Parts(id)); err != nil {
			return err
		}
		req.Start = row.Successor(pt.Parts(id))
	}
	return nil
}
