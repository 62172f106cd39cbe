package store

import (
	"context"

	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/buckets/catalog"
)

// BucketAck returns how many pieces are durable when a write to the bucket is
// acknowledged. Errors: ErrNoSuchBucket.
func (s *Store) BucketAck(ctx context.Context, name string) (wire.Ack, error) {
	b, err := s.catalog.LookupFresh(ctx, name)
	if err != nil {
		return wire.AckQuorum, fail("acknowledgement", name, err)
	}
	return b.Ack(), nil
}

// SetBucketAck changes that. Gateways see it within two seconds. Errors:
// ErrNoSuchBucket.
func (s *Store) SetBucketAck(ctx context.Context, name string, a wire.Ack) error {
	if a == wire.AckQuorum {
		return s.PutSetting(ctx, name, catalog.SettingAck, nil)
	}
	return s.PutSetting(ctx, name, catalog.SettingAck, []byte(a.String()))
}
