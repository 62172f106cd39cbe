package salvage

import (
	"context"
	"errors"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/keytxn"
	"ashlar/s3gw/internal/rowconv"
	"ashlar/s3gw/internal/storeerr"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

// Requeue queues an event that the other history has not sent, if it announces the current version of its key.
// Any other event is left out: it would get the highest sequencer, and tell its reader a state that the key
// does not have. Requeue comes after Add for all rows, ignores other rows, and is safe for concurrent use.
func (a *Adopter) Requeue(ctx context.Context, r meta.Row) error {
	var event row.Event
	entry, ok := row.ParseEvent(r.Key)
	if !ok || row.Decode(r.Key, r.Value, &event) != nil || !isCreation(event.Name) {
		return nil
	}
	err := a.mutate(ctx, entry.Bucket, entry.Key, func(ch *keytxn.Change) error {
		if !announces(&event, ch.Current.Row) {
			return storeerr.ErrNothing
		}
		return ch.Requeue(ctx, entry, &event)
	})
	if errors.Is(err, ErrNotAdopted) { // Add has named its object
		return nil
	}
	return err
}

func isCreation(name string) bool {
	switch name {
	case notify.Put, notify.Post, notify.Copy, notify.Complete, notify.MarkerCreated, notify.ExpiredByMarker:
		return true
	}
	return false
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
