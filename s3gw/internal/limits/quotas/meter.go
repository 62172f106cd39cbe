package quotas

import (
	"cmp"
	"context"
	"slices"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
)

// Meter follows the sizes of buckets, and enforces the quotas of accounts.
type Meter interface {
	// Reserve may reject a write that adds bytes. Otherwise Changed must follow.
	Reserve(ctx context.Context, owner string, bytes int64) error
	// Changed releases a reservation. The bucket may have changed, by about added bytes.
	Changed(owner, bucket string, reserved, added int64)
}

// CommitMetered is metadb.DB.CommitKey for a transaction that may change the bucket's size.
func (s *Service) CommitMetered(ctx context.Context, b *catalog.Bucket, pt metadb.Partition, key string, txn *meta.Txn) error {
	g := growthOf(txn)
	if s.Meter == nil || g == (Amount{}) {
		return s.DB.CommitKey(ctx, pt, key, txn)
	}
	reserved := max(g.Bytes, 0)
	if reserved > 0 {
		if err := s.Meter.Reserve(ctx, b.Owner, reserved); err != nil {
			return s.unlessReplacing(ctx, pt, key, txn, err)
		}
	}
	err := s.DB.CommitKey(ctx, pt, key, txn)
	if _, _, rejected := metadb.ConditionAt(err); rejected {
		g.Bytes = 0
	}
	s.Meter.Changed(b.Owner, b.Name, reserved, g.Bytes)
	return err
}

// CommitCopied is CommitMetered for a write that the other site has already accepted. No quota rejects it.
func (s *Service) CommitCopied(ctx context.Context, b *catalog.Bucket, pt metadb.Partition, key string, txn *meta.Txn) error {
	err := s.DB.CommitKey(ctx, pt, key, txn)
	if g := growthOf(txn); err == nil && s.Meter != nil && g != (Amount{}) {
		s.Meter.Changed(b.Owner, b.Name, 0, g.Bytes)
	}
	return err
}

// unlessReplacing returns the rejection, unless the transaction assumes that its key is new and the key exists. Then
// it returns storeerr.ErrKeyChanged, because an overwrite adds fewer bytes and may still fit.
func (s *Service) unlessReplacing(ctx context.Context, pt metadb.Partition, key string, txn *meta.Txn, rejection error) error {
	object := pt.Object(key)
	if slices.ContainsFunc(txn.Conds, func(c meta.Cond) bool { return c.Kind == meta.CondAbsent && slices.Equal(c.Key, object) }) {
		if r, err := s.DB.GetIn(ctx, pt, object); r != nil || err != nil {
			return cmp.Or(err, storeerr.ErrKeyChanged)
		}
	}
	return rejection
}

// Shrank tells the meter that parts may have been dropped.
func (s *Service) Shrank(b *catalog.Bucket) {
	if s.Meter != nil {
		s.Meter.Changed(b.Owner, b.Name, 0, -1)
	}
}
