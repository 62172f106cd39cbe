package store

import (
	"context"
	"errors"
	"maps"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

// The notifications of a bucket: how they are kept, and how what happens to an
// object is queued for those who are to be told. Package notifyqueue sends them.

// Origin is the request in which something happens, for those who are told of it.
type Origin = metadb.Origin

// Notification returns the notification configuration of a bucket, nil if it has
// none. Errors: ErrNoSuchBucket.
func (s *Store) Notification(ctx context.Context, name string) (*notify.Config, error) {
	b, err := s.catalog.LookupFresh(ctx, name)
	if err != nil {
		return nil, fail("notification", name, err)
	}
	return b.Notification, nil
}

// rulesOfEvents is notifyqueue.Queues.Rules.
func (s *Store) rulesOfEvents(ctx context.Context, name string, id ashlar.BucketID) (rules *notify.Config, exists bool, err error) {
	b, err := s.catalog.LookupFresh(ctx, name)
	if errors.Is(err, ErrNoSuchBucket) || err == nil && b.ID != id {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	return b.Notification, true, nil
}

// SetNotification replaces the notification configuration of a bucket; nil removes
// it. With test each target is told so, as S3 does it. Other Stores follow within
// catalog.CacheFor. Errors: ErrNoSuchBucket.
func (s *Store) SetNotification(ctx context.Context, name string, c *notify.Config, test bool) error {
	// A full store must let rules be removed, because a full queue rejects the deletions that make space.
	if b, err := s.catalog.LookupFresh(ctx, name); err == nil && countRules(c) < countRules(b.Notification) {
		s = s.With(CallOptions{Removal: true})
	}
	var told []string
	err := s.catalog.ChangeAnd(ctx, name, func(_ *catalog.Bucket, rec *row.Bucket, txn *meta.Txn) (err error) {
		rec.Notification, told = rowconv.RowNotification(c), nil
		if c != nil && test {
			told, err = s.tellTest(ctx, name, c, rec, txn)
		}
		return err
	})
	if err == nil {
		s.queues.Wake(metadb.DirectoryShard, told)
	}
	return fail("set notification", name, err)
}

func countRules(c *notify.Config) int {
	if c == nil {
		return 0
	}
	return len(c.Rules)
}

// tellTest queues a test for each target, in the transaction that sets the configuration. A full
// queue takes it too, so that rules can always be changed.
func (s *Store) tellTest(ctx context.Context, name string, c *notify.Config, rec *row.Bucket, txn *meta.Txn) (told []string, err error) {
	now := s.db.Clock()
	value, err := row.Encode(s.db.Options().Origin.Describe(&row.Event{
		Format: row.Format, Name: notify.Test, AtNs: now.UnixNano(), Bucket: name, Owner: rec.Owner, Principal: keytxn.ByS3, Source: keytxn.ByS3,
	}))
	if err != nil {
		return nil, err
	}
	var at row.Slot
	copy(at.Bucket[:], rec.Id)
	targets := map[string]bool{}
	for i := range c.Rules {
		if c.Rules[i].MinIOARN() == "" { // MinIO's receivers expect no test
			targets[c.Rules[i].Target()] = true
		}
	}
	for _, target := range slices.Sorted(maps.Keys(targets)) {
		told = append(told, target)
		txn.Adds = append(txn.Adds, meta.Add{Key: row.Queued(target, row.CountEvents), Delta: 1})
		txn.Puts = append(txn.Puts, meta.Put{Key: at.Event(target, "", row.NewVersionID(now)), Value: value})
	}
	return told, nil
}

// Queue is what waits for a target.
type Queue = notifyqueue.Queue

// Queues returns the queues of all targets that ever had an event, by name.
func (s *Store) Queues(ctx context.Context) ([]Queue, error) {
	m, err := s.db.Formed()
	if err != nil {
		return nil, fail("queues", "", err)
	}
	all, err := s.queues.List(ctx, len(m.Shards))
	return all, fail("queues", "", err)
}

// Deliver sends an event to a target. nil says that the target has it for good. It must
// return soon after ctx has ended, and within 11 seconds.
type Deliver func(ctx context.Context, e *notify.Event) error

// RunQueues sends the events of the targets until ctx ends. Any number of Stores may
// run it.
func (s *Store) RunQueues(ctx context.Context, targets map[string]Deliver) {
	var senders []*job.Worker
	for target, deliver := range targets {
		senders = append(senders, s.queues.Sender(target, deliver))
	}
	job.RunAll(ctx, append(senders, s.queues.Watcher(slices.Collect(maps.Keys(targets))))...)
}

// QueueStats say how the events of a target are doing.
type QueueStats = notifyqueue.Stats

// QueueStats returns those of a target. It may be called at any time.
func (s *Store) QueueStats(target string) QueueStats { return s.queues.Stats(target) }
