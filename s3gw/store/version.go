package store

import (
	"context"
	"time"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/store/row"
)

var versionings = map[row.Bucket_Versioning]Versioning{
	row.Bucket_ENABLED: VersioningEnabled, row.Bucket_SUSPENDED: VersioningSuspended, row.Bucket_LOCKED: VersioningEnabled,
}

// MarkerError is the answer where a read meets a delete marker. It is
// ErrNoSuchKey if the marker is current, ErrDeleteMarker if it was asked for by
// its id.
type MarkerError struct {
	Version  string
	Modified time.Time
	Named    bool // the request named the version
}

func (e *MarkerError) Error() string { return e.Unwrap().Error() + ": version " + e.Version }

// Unwrap returns the sentinel that applies.
func (e *MarkerError) Unwrap() error {
	if e.Named {
		return ErrDeleteMarker
	}
	return ErrNoSuchKey
}

// SetVersioning enables or suspends versioning. When it returns, every later
// write follows it, whatever gateway it goes through. Errors: ErrNoSuchBucket,
// ErrBucketState (object lock keeps versioning enabled), ErrReplicated.
func (s *Store) SetVersioning(ctx context.Context, name string, v Versioning) error {
	state := row.Bucket_ENABLED
	if v == VersioningSuspended {
		state = row.Bucket_SUSPENDED
	}
	return fail("set versioning", name, s.catalog.Change(ctx, name, func(b *catalog.Bucket, rec *row.Bucket) error {
		switch {
		case rec.Versioning == row.Bucket_LOCKED && state == row.Bucket_SUSPENDED:
			return ErrBucketState
		case rec.Versioning == row.Bucket_LOCKED:
			return nil
		case b.Replication != nil && state == row.Bucket_SUSPENDED:
			return ErrReplicated
		}
		if err := s.catalog.MarkVersioning(ctx, b, state); err != nil {
			return err
		}
		rec.Versioning = state
		return nil
	}))
}

// judgeVersion judges the conditions of a DELETE of one version. A delete
// marker has no ETag; only "*" means it.
func judgeVersion(c Conditions, m *row.Object) error {
	if err := judgeDelete(c, m); err != nil {
		return err
	}
	if len(c.IfMatch) == 0 {
		return nil
	}
	tag := rowconv.ETag(m.EtagMd5, m.EtagParts)
	if m.DeleteMarker {
		tag = "*"
	}
	if !matches(c.IfMatch, tag) {
		return unmet("If-Match")
	}
	return nil
}
