package store

import (
	"context"
	"time"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// The lifecycle rules of a bucket. Package keytxn plans when a key must be looked at, and package
// expiry does what is due.

// Lifecycle returns the lifecycle configuration of a bucket, nil if it has
// none. Errors: ErrNoSuchBucket.
func (s *Store) Lifecycle(ctx context.Context, name string) (*lifecycle.Config, error) {
	b, err := s.catalog.LookupFresh(ctx, name)
	if err != nil {
		return nil, fail("lifecycle", name, err)
	}
	return b.Lifecycle, nil
}

// SetLifecycle replaces the lifecycle configuration of a bucket; nil removes it.
// When it returns, every later write follows it, whatever gateway it goes
// through, and what was there before is being entered in the background.
// Errors: ErrNoSuchBucket.
func (s *Store) SetLifecycle(ctx context.Context, name string, c *lifecycle.Config) error {
	return fail("set lifecycle", name, s.catalog.Change(ctx, name, func(b *catalog.Bucket, rec *row.Bucket) error {
		rec.Lifecycle = rowconv.RowLifecycle(c)
		return s.catalog.MarkLifecycles(ctx, b, rec)
	}))
}

// foretell says when the current version of an object will expire, as S3
// announces it: in days of 24 hours, whatever the worker takes a day to be.
func foretell(b *catalog.Bucket, o *Object) {
	d := b.Lifecycle.Expiry(&lifecycle.Version{Key: o.Key, Bytes: o.Bytes, Tags: o.Tags, Modified: o.Modified}, lifecycle.Clock{})
	if !d.At.After(LastDate) { // clients cannot parse a later date
		o.ExpiresAt, o.ExpiryRule = d.At, d.Rule
	}
}

func foretellAbort(b *catalog.Bucket, u *Upload) {
	d := b.Lifecycle.Abort(u.Key, u.Started, lifecycle.Clock{})
	if !d.At.After(LastDate) {
		u.Aborts, u.AbortRule = d.At, d.Rule
	}
}

// SettingAuditLog marks a bucket of the audit log. No rule hides a locked object there behind a
// delete marker, because copies of the bucket would then lack it.
const SettingAuditLog = catalog.SettingAuditLog

// RunLifecycle expires what is due, looking every so often, until ctx ends. Any
// number of Stores may run it: for each shard the one with the lease works, and
// another takes over when a lease has run out. So an expiry is late by at most
// the interval, the length of a lease (three intervals, at least 10 s) if a
// worker died, and the time that what was due before takes.
func (s *Store) RunLifecycle(ctx context.Context, every time.Duration) {
	s.expiry.Run(ctx, every)
}

// Expire does everything that is due now, under leases of the given length. It
// goes on with other shards where one fails.
func (s *Store) Expire(ctx context.Context, lease time.Duration) error {
	return s.expiry.RunOnce(ctx, lease)
}

// OperationLifecycle is the Origin.Operation of what a lifecycle rule does.
const OperationLifecycle = keytxn.OperationLifecycle

// OperationSite is the Origin.Operation of what the other site of a pair has changed. Such a change
// has the time of its arrival, and may stand for several.
const OperationSite = keytxn.OperationSite
