package store

import (
	"context"
	"errors"

	"ashlar"
)

var errOwnerDeleted = ashlar.E("store", "", ashlar.Denied, errors.New("the account was deleted"))

// Meter follows the sizes of buckets, and enforces the quotas of accounts.
type Meter interface {
	// Reserve may reject a write that adds bytes. Otherwise Changed must follow.
	Reserve(ctx context.Context, owner string, bytes int64) error
	// Changed releases a reservation. The bucket may have changed, by about added bytes.
	Changed(owner, bucket string, reserved, added int64)
}

// SetMeter must be called before the Store is used.
func (s *Store) SetMeter(m Meter) { s.quotas.Meter = m }

// SizeOf returns what a quota counts of a bucket, or zeros if the owner has none of this name.
func (s *Store) SizeOf(ctx context.Context, owner, name string) (bytes, objects int64, err error) {
	bytes, objects, _, err = s.SizesOf(ctx, owner, name)
	return bytes, objects, err
}

// SizesOf is SizeOf, and also returns how many of the bytes compression has saved.
func (s *Store) SizesOf(ctx context.Context, owner, name string) (bytes, objects, saved int64, err error) {
	u, err := s.catalog.UsageOfOwned(ctx, owner, name)
	return u.Bytes + u.OtherBytes + u.PartBytes, u.Objects + u.Others, u.SavedBytes, fail("usage", name, err)
}
