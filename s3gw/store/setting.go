package store

import (
	"context"

	"google.golang.org/protobuf/proto"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

// Setting returns a configuration of a bucket, nil if there is none. Errors:
// ErrNoSuchBucket; kinds besides: Unavailable.
func (s *Store) Setting(ctx context.Context, name, setting string) ([]byte, error) {
	b, err := s.catalog.LookupFresh(ctx, name)
	if err != nil {
		return nil, fail("setting", name, err)
	}
	setting = catalog.StoredName(b.Row.Settings, setting)
	for _, m := range b.Row.Settings {
		if m.Name == setting {
			return m.Value, nil
		}
	}
	return nil, nil
}

// PutSetting stores a configuration in place of an older one; a nil value
// removes it. Errors: ErrNoSuchBucket; kinds besides: Unavailable, Invalid
// (larger than 64 KiB).
func (s *Store) PutSetting(ctx context.Context, name, setting string, value []byte) error {
	return s.ChangeSetting(ctx, name, setting, func(Access) ([]byte, error) { return value, nil })
}

// ChangeSetting is PutSetting of what fn says, which sees the bucket as it is when
// the configuration is stored. fn may run again. Errors: those of PutSetting, and
// fn's.
func (s *Store) ChangeSetting(ctx context.Context, name, setting string, fn func(Access) ([]byte, error)) error {
	return fail("put setting", name, s.catalog.ChangeSetting(ctx, name, setting, func(b *catalog.Bucket) ([]byte, error) { return fn(accessOf(b)) }))
}

// SetTags replaces the tags of a version of an object; an empty version is the
// current one. It returns the version. Nothing else of the object changes, not
// even its time. Errors: those of HeadObject.
func (s *Store) SetTags(ctx context.Context, bucketName, key, version string, tags map[string]string) (string, error) {
	name := notify.TagsPut
	if len(tags) == 0 {
		name = notify.TagsDeleted
	}
	v, err := s.changeVersion(ctx, bucketName, key, version, func(ch *keytxn.Change, m *row.Object) error {
		if m.Attributes == nil {
			m.Attributes = &row.Attributes{}
		}
		m.Attributes.Tags = rowconv.RowTags(tags)
		return ch.Notify(ctx, name, m)
	})
	return v, fail("set tags", named(bucketName, key), err)
}

// changeVersion changes what is said about a version of an object; fn gets a
// copy of its row and may run again. An empty version is the current one. It
// returns the version. Errors: those of HeadObject, and fn's.
func (s *Store) changeVersion(ctx context.Context, bucketName, key, version string, fn func(ch *keytxn.Change, m *row.Object) error) (changed string, err error) {
	if err := rowconv.CheckKey(key); err != nil {
		return "", err
	}
	missing := ErrNoSuchKey
	if version != "" {
		missing = ErrNoSuchVersion
	}
	err = s.catalog.Reading(ctx, bucketName, missing, func(b *catalog.Bucket) error {
		err := s.txns.Mutate(ctx, b, key, func(ch *keytxn.Change) error {
			m, at, err := s.pick(ctx, ch, version)
			if err != nil {
				return err
			}
			next := proto.CloneOf(m)
			if err := fn(ch, next); err != nil {
				return err
			}
			ch.Restamp(m, next)
			changed = rowconv.VersionIn(ch.Versioning, m)
			if m == ch.Current.Row {
				return ch.StoreCurrent(next)
			}
			return ch.ChangeOther(at, next)
		})
		if err == storeerr.ErrNothing {
			return s.catalog.Absent(ctx, b.PartitionOf(key), missing)
		}
		return err
	})
	return changed, err
}

// pick finds a version that is an object, and the key of its row. The
// transaction depends on it.
func (s *Store) pick(ctx context.Context, ch *keytxn.Change, version string) (m *row.Object, at []byte, err error) {
	cur := ch.Current.Row
	switch {
	case cur == nil:
		return nil, nil, storeerr.ErrNothing
	case version == "" || rowconv.VersionOf(cur) == version:
		m, at = cur, ch.Partition.Object(ch.Key)
	default:
		if at = keytxn.OtherKey(ch.Partition, ch.Key, cur, version); at == nil {
			return nil, nil, storeerr.ErrNothing
		}
		old, err := ch.Other(ctx, at)
		if err != nil {
			return nil, nil, err
		}
		m = old.Row
	}
	if m.DeleteMarker {
		return nil, nil, &MarkerError{Version: rowconv.VersionOf(m), Modified: rowconv.FromNS(m.ModifiedNs), Named: version != ""}
	}
	return m, at, nil
}
