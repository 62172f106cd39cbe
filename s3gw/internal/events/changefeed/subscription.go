package changefeed

import (
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// Reader is one use of a bucket's feed. The feed is recorded while it has a reader.
type Reader struct {
	// Name is that of the bucket's setting, too, that holds the reader's configuration.
	Name string
	// A change that the reader is not done with is kept for Keep, unless KeepChanges newer
	// ones have come in the bucket.
	Keep        time.Duration
	KeepChanges uint64
}

// ChangeReader sets the bucket's setting for a reader to what fn returns, and subscribes the reader in
// every partition first. A nil value removes both. fn may run again.
func (s *Service) ChangeReader(ctx context.Context, name string, r Reader, fn func(*catalog.Bucket) ([]byte, error)) error {
	var changed *catalog.Bucket
	err := s.Catalog.Change(ctx, name, func(b *catalog.Bucket, rec *row.Bucket) error {
		changed = b
		value, err := fn(b)
		if err != nil {
			return err
		}
		if err := catalog.PutSetting(rec, r.Name, value); err != nil {
			return err
		}
		id, slots := NewSeriesID(), uint64(len(b.Layout.Partitions))
		return b.EachPartition(func(pt metadb.Partition) error {
			return s.Catalog.ChangeRules(ctx, b, pt, func(m *row.LifecycleMark, txn *meta.Txn) error {
				if value == nil {
					return Unsubscribe(pt, r.Name, m, txn)
				}
				return s.Subscribe(pt, &row.Reader{Name: r.Name, Id: id, KeepNs: int64(r.Keep), KeepChanges: (r.KeepChanges + slots - 1) / slots}, m, txn)
			})
		})
	})
	if err == nil {
		s.WakeReaders(ctx, changed)
	}
	return storeerr.Wrap("subscribe", name, err)
}

func NewSeriesID() uint64 { return uint64(ashlar.NewWriteID()) | 1 }

func (s *Service) Subscribe(pt metadb.Partition, r *row.Reader, m *row.LifecycleMark, txn *meta.Txn) error {
	if old := catalog.ReaderNamed(m.Feed, r.Name); old != nil {
		old.KeepNs, old.KeepChanges = r.KeepNs, r.KeepChanges
		return nil
	}
	if m.Feed == nil {
		m.Feed = &row.Feed{Id: r.Id, StartedNs: s.DB.Now().UnixNano()}
		txn.Adds = append(txn.Adds, meta.Add{Key: pt.Series(row.KindChange, r.Id)})
	}
	m.Feed.Readers = append(m.Feed.Readers, r)
	value, err := row.Encode(&row.Subscription{Format: row.Format, Bucket: m.Bucket, Reader: r})
	txn.Puts = append(txn.Puts, meta.Put{Key: pt.Subscription(r.Name), Value: value})
	return err
}

func Unsubscribe(pt metadb.Partition, name string, m *row.LifecycleMark, txn *meta.Txn) error {
	txn.Deletes = append(txn.Deletes, pt.Subscription(name))
	if m.Feed == nil {
		return nil
	}
	m.Feed.Readers = slices.DeleteFunc(m.Feed.Readers, func(r *row.Reader) bool { return r.Name == name })
	if len(m.Feed.Readers) == 0 {
		txn.Deletes = append(txn.Deletes, pt.Series(row.KindChange, m.Feed.Id), pt.Mark(row.MarkTrimmed))
		m.Feed = nil
	}
	return nil
}

// Subscription is what one reader has saved in one partition. It has rows of its own, too, which
// are removed when it ends. Save must not run beside another method.
type Subscription struct {
	Feed      *Feed
	Partition int
	// Done and State are those of the last Save, and zero before the first.
	Done  Cursor
	State []byte

	// Reader is the row's description of its reader, and Version the version of that row.
	Reader  *row.Reader
	Version uint64
}

// Subscription reads what a reader has saved in a partition. Errors: ErrNoFeed.
func (f *Feed) Subscription(ctx context.Context, reader string, partition int) (*Subscription, error) {
	m, version, err := f.Service.readSubscription(ctx, f.Bucket.Partition(partition), reader)
	if err != nil {
		return nil, storeerr.Wrap("subscription", f.Bucket.Name, err)
	}
	return &Subscription{Feed: f, Partition: partition, Done: f.cursor(m.DoneEpoch, m.DoneSeq), State: m.State, Reader: m.Reader, Version: version}, nil
}

func (s *Service) readSubscription(ctx context.Context, pt metadb.Partition, reader string) (*row.Subscription, uint64, error) {
	r, err := s.DB.GetIn(ctx, pt, pt.Subscription(reader))
	if err != nil {
		return nil, 0, err
	}
	if r == nil {
		return nil, 0, storeerr.ErrNoFeed
	}
	m := &row.Subscription{}
	return m, r.Version, row.Decode(r.Key, r.Value, m)
}

// Save stores, in one transaction, up to where the reader needs the changes no more, its
// state, and changes to its own rows: first the deletes, then the puts. After an error the
// subscription must be read again. Errors: ErrSubscriptionChanged.
func (u *Subscription) Save(ctx context.Context, done Cursor, state []byte, puts []meta.Put, deletes [][]byte) error {
	return storeerr.Wrap("save subscription", u.Feed.Bucket.Name, u.save(ctx, done, state, puts, deletes))
}

func (u *Subscription) save(ctx context.Context, done Cursor, state []byte, puts []meta.Put, deletes [][]byte) error {
	s, pt := u.Feed.Service, u.Feed.Bucket.Partition(u.Partition)
	m := &row.Subscription{
		Format: row.Format, Bucket: u.Feed.Bucket.Name, Reader: u.Reader, DoneEpoch: done.Epoch, DoneSeq: done.Seq, State: state, Save: NewSeriesID(),
	}
	value, err := row.Encode(m)
	if err != nil {
		return err
	}
	key := pt.Subscription(u.Reader.GetName())
	txn := &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: u.Version}}, Puts: []meta.Put{{Key: key, Value: value}}}
	prefix := u.prefix()
	for _, p := range puts {
		txn.Puts = append(txn.Puts, meta.Put{Key: slices.Concat(prefix, p.Key), Value: p.Value})
	}
	for _, key := range deletes {
		txn.Deletes = append(txn.Deletes, slices.Concat(prefix, key))
	}
	if err = s.DB.CommitIn(ctx, pt, txn); err != nil {
		if _, _, rejected := metadb.ConditionAt(err); rejected {
			return storeerr.ErrSubscriptionChanged
		}
		return err
	}
	// A commit does not tell the version that it gave the row.
	stored, version, err := s.readSubscription(ctx, pt, u.Reader.GetName())
	if err == storeerr.ErrNoFeed || err == nil && stored.Save != m.Save {
		return storeerr.ErrSubscriptionChanged
	}
	if err == nil {
		u.Done, u.State, u.Version = done, state, version
	}
	return err
}

func (u *Subscription) prefix() []byte {
	return u.Feed.Bucket.Partition(u.Partition).Series(row.KindDerived, u.Reader.GetId())
}

// Scan reads the subscription's own rows, under the keys that Save was given.
func (u *Subscription) Scan(ctx context.Context, start, end []byte, limit int) (meta.ScanPage, error) {
	prefix := u.prefix()
	req := meta.ScanRequest{Start: slices.Concat(prefix, start), End: row.Successor(prefix), Limit: limit}
	if len(end) > 0 {
		req.End = slices.Concat(prefix, end)
	}
	page, err := u.Feed.Service.DB.ScanIn(ctx, u.Feed.Bucket.Partition(u.Partition), req)
	for i := range page.Rows {
		page.Rows[i].Key = page.Rows[i].Key[len(prefix):]
	}
	if page.Next != nil {
		page.Next = page.Next[len(prefix):]
	}
	return page, storeerr.Wrap("scan subscription", u.Feed.Bucket.Name, err)
}
