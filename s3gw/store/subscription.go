package store

import (
	"context"
	"errors"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// ErrSubscriptionChanged says that somebody else saved, or that the subscription has ended.
var ErrSubscriptionChanged = errors.New("the subscription was changed meanwhile")

// Reader is one use of a bucket's feed. The feed is recorded while it has a reader.
type Reader struct {
	// Name is that of the bucket's setting, too, that holds the reader's configuration.
	Name string
	// A change that the reader is not done with is kept for Keep, unless KeepChanges newer
	// ones have come in the bucket.
	Keep        time.Duration
	KeepChanges uint64
}

// Subscribe is ChangeSetting of the reader's setting; the reader is subscribed while that is
// not nil. When it returns, every later write is recorded, whatever gateway it goes through.
// A reader that was subscribed keeps what it saved.
func (s *Store) Subscribe(ctx context.Context, name string, r Reader, fn func(Access) ([]byte, error)) error {
	feed := &Feed{s: s}
	err := s.changeBucket(ctx, name, func(b *bucket, rec *row.Bucket) error {
		feed.b = b
		value, err := fn(b.access())
		if err != nil {
			return err
		}
		if err := putSetting(rec, r.Name, value); err != nil {
			return err
		}
		id, slots := newSeriesID(), uint64(len(b.layout.Partitions))
		for _, sl := range b.slots() {
			err := s.changeRules(ctx, b, sl, func(m *row.LifecycleMark, txn *meta.Txn) error {
				if value == nil {
					return unsubscribe(sl, r.Name, m, txn)
				}
				return s.subscribe(sl, &row.Reader{Name: r.Name, Id: id, KeepNs: int64(r.Keep), KeepChanges: (r.KeepChanges + slots - 1) / slots}, m, txn)
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		feed.Wake(ctx)
	}
	return fail("subscribe", name, err)
}

func newSeriesID() uint64 { return uint64(ashlar.NewWriteID()) | 1 }

func readerNamed(feed *row.Feed, name string) *row.Reader {
	for _, r := range feed.GetReaders() {
		if r.Name == name {
			return r
		}
	}
	return nil
}

func (s *Store) subscribe(sl slot, r *row.Reader, m *row.LifecycleMark, txn *meta.Txn) error {
	if old := readerNamed(m.Feed, r.Name); old != nil {
		old.KeepNs, old.KeepChanges = r.KeepNs, r.KeepChanges
		return nil
	}
	if m.Feed == nil {
		m.Feed = &row.Feed{Id: r.Id, StartedNs: s.now().UnixNano()}
		txn.Adds = append(txn.Adds, meta.Add{Key: sl.Series(row.KindChange, r.Id)})
	}
	m.Feed.Readers = append(m.Feed.Readers, r)
	value, err := row.Encode(&row.Subscription{Format: row.Format, Bucket: m.Bucket, Reader: r})
	txn.Puts = append(txn.Puts, meta.Put{Key: sl.Subscription(r.Name), Value: value})
	return err
}

func unsubscribe(sl slot, name string, m *row.LifecycleMark, txn *meta.Txn) error {
	txn.Deletes = append(txn.Deletes, sl.Subscription(name))
	if m.Feed == nil {
		return nil
	}
	m.Feed.Readers = slices.DeleteFunc(m.Feed.Readers, func(r *row.Reader) bool { return r.Name == name })
	if len(m.Feed.Readers) == 0 {
		txn.Deletes = append(txn.Deletes, sl.Series(row.KindChange, m.Feed.Id))
		m.Feed = nil
	}
	return nil
}

// Subscription is what one reader has saved in one slot. It has rows of its own, too, which
// are removed when it ends. Save must not run beside another method.
type Subscription struct {
	Feed *Feed
	Slot int
	// Done and State are those of the last Save, and zero before the first.
	Done  Cursor
	State []byte

	reader  *row.Reader
	version uint64
}

// Splits is how often the slot's keys were divided. After a split both halves have the same State.
func (u *Subscription) Splits() int {
	p := u.Feed.b.layout.Partitions[u.Slot]
	return int(p.Depth + p.Cuts)
}

// Subscription reads what a reader has saved in a slot. Errors: ErrNoFeed.
func (f *Feed) Subscription(ctx context.Context, reader string, slot int) (*Subscription, error) {
	m, version, err := f.s.readSubscription(ctx, f.b.slot(slot), reader)
	if err != nil {
		return nil, fail("subscription", f.b.Name, err)
	}
	return &Subscription{Feed: f, Slot: slot, Done: Cursor{m.DoneEpoch, m.DoneSeq}, State: m.State, reader: m.Reader, version: version}, nil
}

func (s *Store) readSubscription(ctx context.Context, sl slot, reader string) (*row.Subscription, uint64, error) {
	r, err := s.getIn(ctx, sl, sl.Subscription(reader))
	if err != nil {
		return nil, 0, err
	}
	if r == nil {
		return nil, 0, ErrNoFeed
	}
	m := &row.Subscription{}
	return m, r.Version, row.Decode(r.Key, r.Value, m)
}

// Save stores, in one transaction, up to where the reader needs the changes no more, its
// state, and changes to its own rows: first the deletes, then the puts. After an error the
// subscription must be read again. Errors: ErrSubscriptionChanged.
func (u *Subscription) Save(ctx context.Context, done Cursor, state []byte, puts []meta.Put, deletes [][]byte) error {
	return fail("save subscription", u.Feed.b.Name, u.save(ctx, done, state, puts, deletes))
}

func (u *Subscription) save(ctx context.Context, done Cursor, state []byte, puts []meta.Put, deletes [][]byte) error {
	s, sl := u.Feed.s, u.Feed.b.slot(u.Slot)
	m := &row.Subscription{
		Format: row.Format, Bucket: u.Feed.b.Name, Reader: u.reader, DoneEpoch: done.Epoch, DoneSeq: done.Seq, State: state, Save: newSeriesID(),
	}
	value, err := row.Encode(m)
	if err != nil {
		return err
	}
	key := sl.Subscription(u.reader.GetName())
	txn := &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: u.version}}, Puts: []meta.Put{{Key: key, Value: value}}}
	prefix := u.prefix()
	for _, p := range puts {
		txn.Puts = append(txn.Puts, meta.Put{Key: slices.Concat(prefix, p.Key), Value: p.Value})
	}
	for _, key := range deletes {
		txn.Deletes = append(txn.Deletes, slices.Concat(prefix, key))
	}
	if err = s.commitIn(ctx, sl, txn); err != nil {
		if _, _, refused := conditionAt(err); refused {
			return ErrSubscriptionChanged
		}
		return err
	}
	// A commit does not tell the version that it gave the row.
	stored, version, err := s.readSubscription(ctx, sl, u.reader.GetName())
	if err == ErrNoFeed || err == nil && stored.Save != m.Save {
		return ErrSubscriptionChanged
	}
	if err == nil {
		u.Done, u.State, u.version = done, state, version
	}
	return err
}

func (u *Subscription) prefix() []byte {
	return u.Feed.b.slot(u.Slot).Series(row.KindDerived, u.reader.GetId())
}

// Scan reads the subscription's own rows, under the keys that Save was given.
func (u *Subscription) Scan(ctx context.Context, start, end []byte, limit int) (meta.ScanPage, error) {
	prefix := u.prefix()
	req := meta.ScanRequest{Start: slices.Concat(prefix, start), End: row.Successor(prefix), Limit: limit}
	if len(end) > 0 {
		req.End = slices.Concat(prefix, end)
	}
	page, err := u.Feed.s.scanIn(ctx, u.Feed.b.slot(u.Slot), req)
	for i := range page.Rows {
		page.Rows[i].Key = page.Rows[i].Key[len(prefix):]
	}
	if page.Next != nil {
		page.Next = page.Next[len(prefix):]
	}
	return page, fail("scan subscription", u.Feed.b.Name, err)
}
