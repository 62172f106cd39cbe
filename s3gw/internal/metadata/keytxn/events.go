package keytxn

import (
	"context"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

const (
	// ByS3 stands for who does what a rule of the bucket wants.
	ByS3 = "s3.amazonaws.com"
)

// Notify adds an event about a version of the key to the transaction, if a notification rule of the bucket matches.
// If the target's queue is full, it returns storeerr.ErrQueueFull, and the change must fail.
func (ch *Change) Notify(ctx context.Context, name string, m *row.Object) error {
	rule := ch.notification.Match(name, ch.Key)
	if rule == nil || ch.Pass.Writer == writegate.Primary { // the primary site has told of it
		return nil
	}
	target := rule.Target()
	if !ch.Recovering {
		if err := ch.s.Queues.Admit(ctx, ch.Partition.Shard, target, ch.Partition.Bucket); err != nil {
			return err
		}
	}
	e := &row.Event{
		Format: row.Format, Name: name, AtNs: ch.At.UnixNano(), Rule: rule.ID, Bucket: ch.BucketName, Owner: ch.owner,
		Version: rowconv.WrittenVersion(m), Moves: ch.Partition.Moves, Principal: ByS3, Source: ByS3, Minio: rule.MinIOARN() != "",
	}
	if !ch.ByRule {
		ch.Options().Origin.Describe(e)
	}
	if name != notify.Delete && name != notify.Expired && !m.DeleteMarker {
		e.Etag, e.Bytes = rowconv.ETag(m.EtagMd5, m.EtagParts), m.Bytes
	}
	id := row.NewVersionID(ch.At)
	if ch.Current.Row != nil {
		id = id.Above(ch.Current.Row.Version)
	}
	return ch.enqueue(target, id, e)
}

func (ch *Change) enqueue(target string, id row.VersionID, e *row.Event) error {
	ch.targets = append(ch.targets, target)
	ch.Adds = append(ch.Adds, meta.Add{Key: row.Queued(target, row.CountEvents), Delta: 1})
	return ch.Write(ch.Partition.Event(target, ch.Key, id), e)
}

// Requeue queues an event of another history. It keeps its id, by which readers recognize a duplicate.
// It may exceed the queue's limit, because the other history has admitted it. storeerr.ErrNothing says that the queue has it.
func (ch *Change) Requeue(ctx context.Context, entry row.QueueEntry, e *row.Event) error {
	at := ch.Partition.Event(entry.Target, ch.Key, entry.ID)
	queued, err := ch.s.DB.GetIn(ctx, ch.Partition, at)
	if err != nil {
		return err
	}
	if queued != nil {
		return storeerr.ErrNothing
	}
	ch.RowConds = append(ch.RowConds, len(ch.Conds))
	ch.Conds = append(ch.Conds, meta.Cond{Key: at, Kind: meta.CondAbsent})
	e.Moves = ch.Partition.Moves
	return ch.enqueue(entry.Target, entry.ID, e)
}

// NotifyRemoved is tell for a version that goes, or a delete marker that comes.
func (ch *Change) NotifyRemoved(ctx context.Context, m *row.Object, marker bool) error {
	name := notify.Delete
	switch {
	case ch.ByRule && marker:
		name = notify.ExpiredByMarker
	case ch.ByRule:
		name = notify.Expired
	case marker:
		name = notify.MarkerCreated
	}
	return ch.Notify(ctx, name, m)
}
