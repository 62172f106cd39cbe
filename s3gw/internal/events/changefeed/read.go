package changefeed

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// Feed reads the changes of one bucket. All changes of a key are in one partition, in commit
// order. Its methods may be called from many goroutines.
type Feed struct {
	Service *Service
	Bucket  *catalog.Bucket
}

// Reopen returns the feed as it is after ErrPartitionMoved, which any call on a partition can return.
// Errors: ErrNoSuchBucket.
func (f *Feed) Reopen(ctx context.Context) (*Feed, error) {
	b, err := f.Service.Catalog.NextLayout(ctx, f.Bucket)
	if err == nil && b.ID != f.Bucket.ID {
		err = storeerr.ErrNoSuchBucket
	}
	if err != nil {
		return nil, storeerr.Wrap("feed", f.Bucket.Name, err)
	}
	return &Feed{f.Service, b}, nil
}

// restored turns the id of a feed into the epoch of its cursors, and back. A restore or recovery of
// the metadata changes it: the numbers of the changes that were lost are given out again.
func (s *Service) restored(id uint64) uint64 { return id ^ epochMask(s.DB.NewestMap()) }

func epochMask(m *topology.Map) uint64 {
	if m == nil {
		return 0
	}
	return binary.BigEndian.Uint64(m.Restore.Run[8:]) ^ m.Generation
}

// bindEpoch returns a view whose reads fail after a later recovery, and the mask of restored.
func (s *Service) bindEpoch() (*Service, uint64) {
	m := s.DB.NewestMap()
	return s.With(metadb.Options{Generation: new(metadb.GenerationOf(m))}), epochMask(m)
}

// Head returns the point behind the newest change of a partition. Errors: ErrNoFeed.
func (f *Feed) Head(ctx context.Context, partition int) (Cursor, error) {
	pt := f.Bucket.Partition(partition)
	s, mask := f.Service.bindEpoch()
	rules, err := s.Catalog.ReadRules(ctx, pt)
	if err != nil {
		return Cursor{}, storeerr.Wrap("feed", f.Bucket.Name, err)
	}
	seq, err := s.lastChange(ctx, pt, rules.Feed.GetId())
	if err == storeerr.ErrCursorGone {
		err = storeerr.ErrNoFeed
	}
	return f.cursor(rules.Feed.GetId()^mask, seq), storeerr.Wrap("feed", f.Bucket.Name, err)
}

func (s *Service) lastChange(ctx context.Context, pt metadb.Partition, id uint64) (uint64, error) {
	r, err := s.DB.GetIn(ctx, pt, pt.Series(row.KindChange, id))
	if err != nil {
		return 0, err
	}
	if r == nil {
		return 0, storeerr.ErrCursorGone
	}
	n, err := metadb.Counter(r)
	return uint64(n), err
}

// Read returns changes as they are stored, and the number of the newest one of the partition.
func (f *Feed) Read(ctx context.Context, pt metadb.Partition, after Cursor, limit int) (list []*row.Change, last uint64, err error) {
	s, mask := f.Service.bindEpoch()
	id := after.Epoch ^ mask
	if last, err = s.lastChange(ctx, pt, id); err != nil || last == after.Seq {
		return nil, last, err
	}
	if after.Seq > last {
		return nil, last, storeerr.ErrCursorGone
	}
	series := pt.Series(row.KindChange, id)
	page, err := s.DB.ScanIn(ctx, pt, meta.ScanRequest{
		Start: meta.SequenceKey(series, after.Seq+1), End: meta.SequenceKey(series, last+1), Limit: limit,
	})
	if err != nil {
		return nil, last, err
	}
	for i := range page.Rows {
		if !bytes.Equal(page.Rows[i].Key, meta.SequenceKey(series, after.Seq+1+uint64(i))) {
			break
		}
		m, err := decodeChange(&page.Rows[i])
		if err != nil {
			return nil, last, err
		}
		list = append(list, m)
	}
	if len(list) == 0 {
		return nil, last, storeerr.ErrCursorGone
	}
	return list, last, nil
}

func decodeChange(r *meta.Row) (*row.Change, error) {
	m := &row.Change{}
	if err := row.Decode(r.Key, r.Value, m); err != nil {
		return nil, err
	}
	bad := func(o *row.Object) bool { return o != nil && len(o.Version) != len(row.VersionID{}) }
	for _, e := range m.Edits {
		if bad(e.Before) || bad(e.After) || e.Before == nil && (e.After == nil || e.Same) {
			return nil, ashlar.E("store: change row", fmt.Sprintf("key=%x", r.Key), ashlar.Corrupt, nil)
		}
	}
	return m, nil
}

// Seek returns the point of a partition at which the times of changes reach since. The times are
// those of several clocks, so callers ask for a little more than they need. It reports false
// if changes since then were not recorded or are not kept. Errors: ErrNoFeed.
func (f *Feed) Seek(ctx context.Context, partition int, since time.Time) (at Cursor, complete bool, err error) {
	head, err := f.Head(ctx, partition)
	if err != nil {
		return at, false, err
	}
	pt := f.Bucket.Partition(partition)
	rules, err := f.Service.Catalog.ReadRules(ctx, pt)
	if err != nil {
		return at, false, storeerr.Wrap("feed", f.Bucket.Name, err)
	}
	at, complete = f.cursor(head.Epoch, 0), !since.Before(rowconv.FromNS(rules.Feed.GetStartedNs()))
	for high := head.Seq; at.Seq < high; {
		middle := at.Seq + (high-at.Seq)/2
		list, _, err := f.Read(ctx, pt, Cursor{Epoch: head.Epoch, Seq: middle}, 1)
		switch {
		case err != nil && err != storeerr.ErrCursorGone:
			return at, false, storeerr.Wrap("feed", f.Bucket.Name, err)
		case err != nil || rowconv.FromNS(list[0].AtNs).Before(since):
			at.Seq, complete = middle+1, err == nil
		default:
			high = middle
		}
	}
	if !complete && at.Seq > 0 { // the change before the point is gone
		trimmed, err := f.Service.readTrimmed(ctx, pt, f.Service.restored(head.Epoch))
		if err != nil {
			return at, false, storeerr.Wrap("feed", f.Bucket.Name, err)
		}
		complete = trimmed.Last >= at.Seq && rowconv.FromNS(trimmed.ChangedNs).Before(since)
	}
	return at, complete && !f.mergedSince(since), nil
}

// Cursor is a point in the changes of one partition. The zero Cursor is none of any feed.
type Cursor struct {
	// Epoch differs once the feed was stopped and started, or the metadata restored or recovered.
	Epoch uint64
	// Seq is the number of the last change before the point; 0 is the start of the feed.
	Seq uint64
	// Merges is how many the bucket had had. It tells Feed.Extend how the slots of a Position are numbered.
	Merges uint64 `json:",omitempty"`
}

// Identity tells a bucket from every other one, in any cluster. A restore or recovery of the
// metadata changes it, because the bucket may then lack what was written last.
func (s *Service) Identity(bucket ashlar.BucketID) string {
	return fmt.Sprintf("%x-%x", bucket[:], s.restored(0))
}
