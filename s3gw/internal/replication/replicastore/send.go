package replicastore

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// changeByID writes what fn makes of a copy of a version's row, if that differs. Errors:
// ErrNoSuchVersion.
func (s *Service) changeByID(ctx context.Context, b *catalog.Bucket, key string, id row.VersionID, fn func(*keytxn.Change, *row.Object) error) error {
	err := s.Txns.Mutate(ctx, b, key, func(ch *keytxn.Change) error {
		found, err := ch.ByID(ctx, id)
		if err != nil {
			return err
		}
		next := proto.CloneOf(found.Row)
		if next.Replication == nil {
			next.Replication = &row.Replication{}
		}
		switch err := fn(ch, next); {
		case err != nil:
			return err
		case proto.Equal(next, found.Row):
			return storeerr.ErrIdle
		case found.Row == ch.Current.Row:
			return ch.StoreCurrent(next)
		}
		return ch.ChangeOther(ch.Partition.OldObject(key, id), next)
	})
	switch err {
	case storeerr.ErrNothing:
		return storeerr.ErrNoSuchVersion
	case storeerr.ErrIdle:
		return nil
	}
	return err
}

// Version reads a version or a delete marker, and reports whether it is current. The zero id is
// the current one. Errors: ErrNoSuchVersion.
func (s *Service) Version(ctx context.Context, b *catalog.Bucket, key string, id row.VersionID) (found keytxn.Version, latest bool, err error) {
	err = s.Txns.Mutate(ctx, b, key, func(ch *keytxn.Change) (err error) {
		found = ch.Current
		if id != (row.VersionID{}) || found.Row == nil {
			if found, err = ch.ByID(ctx, id); err != nil {
				return err
			}
		}
		latest = found.Row == ch.Current.Row
		return storeerr.ErrIdle
	})
	switch err {
	case storeerr.ErrNothing:
		err = storeerr.ErrNoSuchVersion
	case storeerr.ErrIdle:
		err = nil
	}
	return found, latest, storeerr.Wrap("version", storeerr.Subject(b.Name, key), err)
}

// SetDelivery replaces what a version knows of its copy at one remote. That is no change in the feed.
// Errors: ErrNoSuchVersion.
func (s *Service) SetDelivery(ctx context.Context, b *catalog.Bucket, key string, id row.VersionID, next *row.Delivery) error {
	return storeerr.Wrap("set delivery", storeerr.Subject(b.Name, key), s.changeByID(ctx, b, key, id, func(ch *keytxn.Change, m *row.Object) error {
		others := slices.DeleteFunc(m.Replication.Deliveries, func(old *row.Delivery) bool { return old.Remote == next.Remote })
		m.Replication.Deliveries = append(others, next)
		ch.Unrecorded, ch.Noted = true, true
		return nil
	}))
}

// SetByLifecycle flags a delete marker as made by a lifecycle rule. That is no change in the feed.
// Errors: ErrNoSuchVersion.
func (s *Service) SetByLifecycle(ctx context.Context, b *catalog.Bucket, key string, id row.VersionID) error {
	return storeerr.Wrap("flag marker", storeerr.Subject(b.Name, key), s.changeByID(ctx, b, key, id, func(ch *keytxn.Change, m *row.Object) error {
		m.Replication.ByLifecycle = m.DeleteMarker
		ch.Unrecorded, ch.Noted = true, true
		return nil
	}))
}
