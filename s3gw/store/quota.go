package store

import (
	"cmp"
	"context"
	"math"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/limits/quotas"
	"ashlar/s3gw/store/row"
)

// Quota bounds what a bucket holds; 0 is no bound.
//
// The counters of a bucket lie in its slots, on several shards, and no
// transaction spans two. So the quota is dealt out: each slot has a limit row, and
// what adds to the slot carries the condition that the slot stays within it. The sum
// of the limits is never above the quota, so neither is the sum of what is there.
// When a slot has reached its limit and the bucket has not, the room is dealt out
// anew (deal): first every limit is pinned, which lets nothing but deletes pass; then
// what the slots hold is read, then each gets its limit. A limit is set only in place
// of one's own pin, so of two who deal at the same time one begins again.
type Quota = quotas.Quota

// QuotaMax is the greatest bound.
const QuotaMax = math.MaxInt64

// SetQuota changes a bucket's quota, the zero Quota to none. It holds for every
// write that begins after SetQuota returned nil; what is there already stays, and
// what is above the quota lets nothing be added until enough was deleted. Errors:
// ErrNoSuchBucket; kinds besides: Invalid, Unavailable (the quota may be in force or not).
func (s *Store) SetQuota(ctx context.Context, name string, q Quota) error {
	return s.ChangeQuota(ctx, name, &q.Bytes, &q.Objects)
}

// ChangeQuota is SetQuota that keeps a limit which is nil.
func (s *Store) ChangeQuota(ctx context.Context, name string, bytes, objects *uint64) error {
	if bytes != nil && *bytes > QuotaMax || objects != nil && *objects > QuotaMax {
		return fail("set quota", name, invalid("a quota is at most %d", int64(QuotaMax)))
	}
	err := s.catalog.Change(ctx, name, func(_ *catalog.Bucket, rec *row.Bucket) error {
		q := Quota{Bytes: *cmp.Or(bytes, new(rec.Quota.GetBytes())), Objects: *cmp.Or(objects, new(rec.Quota.GetObjects()))}
		rec.Quota = nil
		if q != (Quota{}) {
			rec.Quota = &row.Quota{Bytes: q.Bytes, Objects: q.Objects}
		}
		return nil
	})
	if err == nil {
		var b *catalog.Bucket
		if b, err = s.catalog.LookupFresh(ctx, name); err == nil {
			err = s.quotas.Redistribute(ctx, b)
		}
	}
	return fail("set quota", name, err)
}
