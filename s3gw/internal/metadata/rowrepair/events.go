package rowrepair

import (
	"bytes"
	"context"
	"errors"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

// IsVersionEvent reports whether a row is a queued event of a version that was created or removed.
func IsVersionEvent(r meta.Row) bool {
	_, event := versionEvent(r)
	return event != nil
}

// versionEvent returns nil for any other row.
func versionEvent(r meta.Row) (row.QueueEntry, *row.Event) {
	var event row.Event
	entry, ok := row.ParseEvent(r.Key)
	if !ok || row.Decode(r.Key, r.Value, &event) != nil {
		return entry, nil
	}
	switch event.Name {
	case notify.Put, notify.Post, notify.Copy, notify.Complete, notify.MarkerCreated, notify.ExpiredByMarker, notify.Delete, notify.Expired:
		return entry, &event
	}
	return entry, nil
}

// Requeue queues an event that the other history has not sent, if it is true of its key now. Any other event is
// left out: it would get the highest sequencer, and tell its reader a state that the key does not have.
// Requeue comes after Add for all rows, ignores other rows, and is safe for concurrent use.
func (a *Adopter) Requeue(ctx context.Context, r meta.Row) error {
	entry, event := versionEvent(r)
	if event == nil {
		return nil
	}
	err := a.mutate(ctx, entry.Bucket, entry.Key, func(ch *keytxn.Change) error {
		holds, err := isTrue(ctx, ch, entry.ID, event)
		if err != nil {
			return err
		}
		if !holds {
			return storeerr.ErrNothing
		}
		return ch.Requeue(ctx, entry, event)
	})
	if errors.Is(err, ErrNotAdopted) || ashlar.Is(err, ashlar.Corrupt) { // a key that no request can use must not stop the recovery
		return nil
	}
	return err
}

// isTrue reports whether an event announces the current version, or removes one that the key does not have
// and is later than the current one.
func isTrue(ctx context.Context, ch *keytxn.Change, eventID row.VersionID, event *row.Event) (bool, error) {
	if event.Name != notify.Delete && event.Name != notify.Expired {
		return announces(event, ch.Current.Row), nil
	}
	if ch.Current.Row == nil {
		return true, nil
	}
	id, hasID := row.ParseVersionID(event.Version)
	if !hasID || bytes.Compare(eventID[:], ch.Current.Row.Version) < 0 { // without an id, the event says that the key is gone
		return false, nil
	}
	_, err := ch.ByID(ctx, id)
	if err == storeerr.ErrNothing {
		return true, nil
	}
	return false, err
}

// announces reports whether the event of a creation describes a version, which may be nil.
func announces(event *row.Event, m *row.Object) bool {
	if m == nil || event.Version != rowconv.WrittenVersion(m) {
		return false
	}
	if m.DeleteMarker {
		return event.Etag == ""
	}
	return event.Etag == rowconv.ETag(m.EtagMd5, m.EtagParts) && event.Bytes == m.Bytes
}
