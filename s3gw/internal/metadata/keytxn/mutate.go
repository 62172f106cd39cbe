package keytxn

import (
	"context"
	"errors"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

// Change is a transaction on one key in the making.
type Change struct {
	meta.Txn
	s            *Service
	BucketName   string
	Partition    metadb.Partition
	Key          string
	Current      Version
	Versioning   row.Bucket_Versioning
	At           time.Time      // of this attempt
	RowConds     []int          // conditions on versions that are not current
	counts       map[byte]int64 // what to add to the counters, by counter
	Bypass       bool           // a retention in governance mode does not hold
	Rules        catalog.Rules  // the lifecycle that the transaction is planned with
	Bounded      bool           // a quota holds it
	Recovering   bool           // it repairs a loss, so a full queue takes its event too
	Visited      bool           // next says when the key must be looked at
	Next         Soonest
	notification *notify.Config // the bucket's notifications
	owner        string         // of the bucket
	ByRule       bool           // a rule of the bucket wants it, and no client
	targets      []string       // the targets that it queues events for
	expected     []*meta.Row    // what it has read beside cur, and depends on
	written      []objectRow    // only where the partition has a feed, or is paired
	Unrecorded   bool           // it is no change for the feed, nor for the log of a pair
	Noted        bool           // it changes only the notes of bucket replication, which a standby needs too
	Repeated     bool           // an earlier attempt was disturbed
	Bucket       *catalog.Bucket
	ForeignID    bool           // the version has its id from elsewhere, where another key may have it too
	OwnLock      bool           // the version moves here with its lock, and gets no default retention
	Pass         writegate.Pass // who writes, in a paired cluster
	HoldLifted   bool           // the primary site has lifted the legal hold
	Inserted     bool           // it stores a version of the other site
	Prepares     bool           // it only makes way for one
	Evicts       bool           // it replaces a version by an older one, which the primary has sent
}

// The positions of the first conditions of every change.
const (
	CondOpen   = 0 // the bucket's open marker
	condObject = 1 // the key's current row
	condMarks  = 2 // the versioning marks, one or two, and the lifecycle mark
)

// ErrUnversioned makes Mutate read the versioning again: what the change assumes may be outdated.
var ErrUnversioned = errors.New("versioning is not enabled")

// Mutate runs a read-decide-write round on a key until it is not disturbed:
// fn fills the transaction from what is there now and may stop with an error.
// If a condition that fn added does not hold, the *meta.ConditionError is returned.
// A *metadb.UnknownError leaves the outcome open; any other error means that nothing
// was changed. An unconditional fn wins in the end: whoever disturbs a round
// has won his own.
func (s *Service) Mutate(ctx context.Context, b *catalog.Bucket, key string, fn func(*Change) error) error {
	return s.Catalog.Located(ctx, b, func(b *catalog.Bucket) error {
		pt := b.PartitionOf(key)
		defer s.AwaitTurn(ctx, pt)()
		s := s.With(s.DB.Fence())
		cur, err := s.ReadCurrent(ctx, pt, key)
		if err != nil {
			return err
		}
		return s.mutateFrom(ctx, b, key, cur, fn)
	})
}

// MutateExisting is Mutate for an fn that is likely to find an object and change it. It saves the round trip to a
// quorum: the first round starts from the nearest replica's row, and the commit's condition verifies that.
func (s *Service) MutateExisting(ctx context.Context, b *catalog.Bucket, key string, fn func(*Change) error) error {
	return s.Catalog.Located(ctx, b, func(b *catalog.Bucket) (err error) {
		pt := b.PartitionOf(key)
		defer s.AwaitTurn(ctx, pt)()
		s := s.With(s.DB.Fence())
		cur, ok := s.readRecent(ctx, pt, key)
		if !ok || cur.Row == nil {
			if cur, err = s.ReadCurrent(ctx, pt, key); err != nil {
				return err
			}
		}
		return s.mutateFrom(ctx, b, key, cur, fn)
	})
}

// MutateNew is Mutate for an fn that does not fail where there is nothing. It does not look first if the key is
// likely to be free. Otherwise it starts from the nearest replica's row, as MutateExisting does.
func (s *Service) MutateNew(ctx context.Context, b *catalog.Bucket, key string, fn func(*Change) error) error {
	return s.Catalog.Located(ctx, b, func(b *catalog.Bucket) error { return s.mutateGuessing(ctx, b, key, fn) })
}

func (s *Service) mutateGuessing(ctx context.Context, b *catalog.Bucket, key string, fn func(*Change) error) (err error) {
	pt := b.PartitionOf(key)
	defer s.AwaitTurn(ctx, pt)()
	s = s.With(s.DB.Fence())
	if !s.guess.free() {
		cur, ok := s.readRecent(ctx, pt, key)
		if !ok {
			if cur, err = s.ReadCurrent(ctx, pt, key); err != nil {
				return err
			}
		}
		s.guess.saw(cur.Row == nil)
		return s.mutateFrom(ctx, b, key, cur, fn)
	}
	rounds := 0
	err = s.mutateFrom(ctx, b, key, Version{}, func(ch *Change) error {
		rounds++
		return fn(ch)
	})
	s.guess.saw(rounds == 1)
	return err
}

// mutateFrom is Mutate behind the first look, which may have seen what is not so.
func (s *Service) mutateFrom(ctx context.Context, b *catalog.Bucket, key string, cur Version, fn func(*Change) error) error {
	pt := b.PartitionOf(key)
	state := b.Row.Versioning
	life, err := s.Catalog.RulesOf(ctx, b, pt)
	if err != nil {
		return err
	}
	leave := func() {}
	defer func() { leave() }()
	for n := range metadb.AttemptsMax {
		ch := &Change{s: s, Bucket: b, BucketName: b.Name, Partition: pt, Key: key, Current: cur, Versioning: state, Rules: life, At: s.DB.Now(), notification: b.Notification, owner: b.Owner, Repeated: n > 0}
		cond := meta.Cond{Key: pt.Object(key), Kind: meta.CondAbsent}
		if cur.Row != nil {
			cond.Kind, cond.Version = meta.CondVersion, cur.rowVersion
		}
		marks := catalog.VersioningConds(pt, state)
		marks = append(marks, life.Cond(pt))
		ch.Conds = append([]meta.Cond{{Key: pt.Header(row.KindOpen), Kind: meta.CondExists}, cond}, marks...)
		err, quota := fn(ch), -1
		if err == nil {
			err = ch.record()
		}
		if err == nil {
			ch.addCounts()
			if ch.Bounded {
				quota = s.Quotas.Guard(&ch.Txn, pt)
			}
			if err = ch.commit(ctx); err == nil {
				s.Queues.Wake(pt.Shard, ch.targets)
			}
		}
		at, _, rejected := metadb.ConditionAt(err)
		switch {
		case cur.unverified && !rejected && isDecision(err): // no condition has verified the row that it rests on
			err = nil
		case err == storeerr.ErrKeyChanged:
			err = nil
		case err == ErrUnversioned:
			if state, err = s.Catalog.ReadVersioning(ctx, pt); err == nil && !rowconv.VersioningEnabled(state) {
				err = storeerr.ErrBucketState
			}
		case rejected && at == quota:
			err = s.Quotas.MakeSpace(ctx, b, pt, &ch.Txn)
		case !rejected:
			return err
		case at == CondOpen:
			err = s.Catalog.Revive(ctx, b)
		case at == condObject || slices.Contains(ch.RowConds, at):
			err = nil
		case at == condMarks+len(marks)-1:
			life, err = s.Catalog.ReadRules(ctx, pt)
		case at < condMarks+len(marks):
			s.Catalog.Forget(b.Name)
			state, err = s.Catalog.ReadVersioning(ctx, pt)
		}
		if err != nil {
			return err
		}
		leave() // one that keeps losing against newcomers or other gateways must not hold up the line
		if n > 1 {
			err = metadb.Backoff.Sleep(ctx, n)
		}
		if n > 0 && err == nil {
			leave, err = s.lines.join(ctx, string(cond.Key))
		}
		if err != nil {
			return ashlar.E("store: change", key, ashlar.Busy, storeerr.ErrContended)
		}
		if cur, err = s.ReadCurrent(ctx, pt, key); err != nil {
			return err
		}
	}
	return storeerr.ErrConflict
}

// isDecision reports whether a round has failed without a change, and for another reason than a shard that
// does not respond.
func isDecision(err error) bool {
	_, unknown := errors.AsType[*metadb.UnknownError](err)
	return err != nil && !unknown && !ashlar.Is(err, ashlar.Unavailable) && !ashlar.Is(err, ashlar.Busy)
}

// isRemoval reports whether the change stores no content, and leaves fewer versions or bytes.
func (ch *Change) isRemoval() bool {
	c := ch.counts
	return !ch.Bounded && (c[row.CountObjects]+c[row.CountOthers] < 0 || c[row.CountBytes]+c[row.CountOtherBytes] < 0)
}

// Options returns those under which the change is committed.
func (ch *Change) Options() metadb.Options { return ch.s.DB.Options() }

// addCounts puts the counters' changes into the transaction.
func (ch *Change) addCounts() {
	for _, counter := range []byte{row.CountObjects, row.CountBytes, row.CountOthers, row.CountOtherBytes, row.CountSaved} {
		ch.Count(counter, ch.counts[counter])
	}
}

// Count adds to one of the partition's counters.
func (ch *Change) Count(counter byte, delta int64) {
	if delta != 0 {
		ch.Adds = append(ch.Adds, meta.Add{Key: ch.Partition.Counter(counter), Delta: delta})
	}
}

// Tally counts a version in or out: what is a current object, and what is not.
func (ch *Change) Tally(m *row.Object, current bool, n int64) {
	if ch.counts == nil {
		ch.counts = make(map[byte]int64, 4)
	}
	rowconv.CountVersion(ch.counts, m, current, n)
}

// Write adds a row to the transaction.
func (ch *Change) Write(key []byte, m row.Message) error {
	if o, ok := m.(*row.Object); ok && (ch.Rules.Feed != nil || ch.Rules.Paired) {
		ch.written = append(ch.written, objectRow{key, o})
	}
	value, err := row.Encode(m)
	ch.Puts = append(ch.Puts, meta.Put{Key: key, Value: value})
	return err
}
