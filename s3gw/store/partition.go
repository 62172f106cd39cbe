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

// Access to the rows of a partition. Every call names the guard that its view of the bucket has,
// and the shard rejects it if the partition has moved since. Package row has the protocol.

// ErrRelocated says that a partition was split or moved since the bucket was looked up.
var ErrRelocated = errors.New("a partition of the bucket was split or moved")

// helpAfter is how long a request waits for a switch before it completes that itself.
const helpAfter = 500 * time.Millisecond

// slot is one partition of a bucket, as some view of the bucket has it.
type slot struct {
	place
	// number is its position in that view, moves how often its keys have changed their place.
	number int
	moves  uint32
	// follows is that of the view.
	follows *following
	// shared, if not nil, merges its commits with those of other requests.
	shared *SharedCommits
}

// place is where the rows of a partition are, and under which guard.
type place struct {
	row.Slot
	shard  ashlar.ShardID
	guard  uint64
	logged bool
}

func slotAt(id ashlar.BucketID, number int, p *row.Partition) slot {
	return slot{place{row.Slot{Bucket: id, Slot: uint8(p.Slot)}, ashlar.ShardID(p.Shard), p.Guard, p.Logged}, number, p.Moves, nil, nil}
}

func (b *bucket) slotOf(key string) slot { return b.slot(b.layout.Of(key)) }

func (b *bucket) slot(i int) slot {
	sl := slotAt(b.ID, i, b.layout.Partitions[i])
	sl.follows = b.follows
	return sl
}

func (b *bucket) slots() []slot {
	out := make([]slot, len(b.layout.Partitions))
	for i := range out {
		out[i] = b.slot(i)
	}
	return out
}

// serving holds while the rows are the partition's.
func (p place) serving() meta.Guard { return meta.Guard{Key: p.Guard(p.guard), Exists: p.guard != 0} }

// readIn does a guarded read. A follower may not know yet that the partition has arrived.
func readIn[T any](ctx context.Context, sl slot, read func(context.Context, *following) (T, error)) (T, error) {
	ctx = meta.WithGuard(ctx, sl.serving())
	result, err := read(ctx, sl.follows)
	if _, _, fenced := conditionAt(err); fenced && sl.follows != nil {
		result, err = read(ctx, nil)
	}
	if _, _, fenced := conditionAt(err); fenced {
		err = ErrRelocated
	}
	return result, err
}

func (s *Store) getIn(ctx context.Context, sl slot, key []byte) (*meta.Row, error) {
	return readIn(ctx, sl, func(ctx context.Context, f *following) (*meta.Row, error) { return s.getAs(ctx, f, sl.shard, key) })
}

func (s *Store) scanIn(ctx context.Context, sl slot, req meta.ScanRequest) (meta.ScanPage, error) {
	return readIn(ctx, sl, func(ctx context.Context, f *following) (meta.ScanPage, error) { return s.scanAs(ctx, f, sl.shard, req) })
}

// in returns the scanner of a partition.
func (s *Store) in(sl slot) meta.Scanner {
	return func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) { return s.scanIn(ctx, sl, req) }
}

// under requests the rows under a prefix, limit at a time.
func under(prefix []byte, limit int) meta.ScanRequest {
	return meta.ScanRequest{Start: prefix, End: row.Successor(prefix), Limit: limit}
}

// commitIn is commitKey for a transaction that adds to no counter of the partition.
func (s *Store) commitIn(ctx context.Context, sl slot, txn *meta.Txn) error {
	return s.commitKey(ctx, sl, "", txn)
}

// commitKey commits a transaction that is about one object key. After ErrRelocated nothing was applied.
func (s *Store) commitKey(ctx context.Context, sl slot, key string, txn *meta.Txn) error {
	guarded := *txn
	guarded.Conds = append([]meta.Cond{sl.serving().Cond()}, txn.Conds...) // first: the others mean nothing without it
	if sl.logged {
		guarded.Puts, guarded.Adds = slices.Clip(txn.Puts), slices.Clip(txn.Adds)
		if err := appendRedo(&guarded, sl, key); err != nil {
			return err
		}
	}
	err := s.commitShared(ctx, sl.shared, sl.shard, &guarded)
	switch at, there, refused := conditionAt(err); {
	case !refused:
		return err
	case at == 0:
		return ErrRelocated
	default:
		return &meta.ConditionError{Index: at - 1, Row: there}
	}
}

// located runs fn, and again with a newer view for as long as it returns ErrRelocated.
func (s *Store) located(ctx context.Context, b *bucket, fn func(*bucket) error) error {
	for {
		err := fn(b)
		if err != ErrRelocated {
			return err
		}
		fresh, err := s.relocated(ctx, b)
		if err != nil {
			return err
		}
		if fresh.ID != b.ID {
			return ErrConflict
		}
		b = fresh
	}
}

// relocated returns the bucket of that name once it has another layout than b.
func (s *Store) relocated(ctx context.Context, b *bucket) (*bucket, error) {
	if cached := s.buckets.get(b.Name, s.clock()); cached != nil && cached.ID == b.ID && cached.rec.Layout > b.rec.Layout {
		return cached, nil
	}
	ctx, cancel := context.WithTimeout(ctx, metaTimeout)
	defer cancel()
	for view, own := (layoutID{b.ID, b.rec.Layout}), (&layoutWait{done: make(chan struct{})}); ctx.Err() == nil; {
		first, waits := s.layoutWaits.LoadOrStore(view, own)
		if !waits {
			own.fresh, own.err = s.awaitLayout(ctx, b, s.lookupFresh)
			s.layoutWaits.Delete(view)
			close(own.done)
			return own.fresh, own.err
		}
		shared := first.(*layoutWait)
		select {
		case <-shared.done:
			if shared.err == nil {
				return shared.fresh, shared.err
			}
		case <-ctx.Done():
		}
	}
	return nil, errMisplaced(b)
}

type layoutID struct {
	bucket ashlar.BucketID
	layout uint64
}

// layoutWait lets one request poll for all with the same view. A thousand would slow the switch
// that they wait for.
type layoutWait struct {
	done  chan struct{} // closed by that request
	fresh *bucket
	err   error
}

func errMisplaced(b *bucket) error {
	return ashlar.E("store: partition", b.Name, ashlar.Unavailable, errors.New("a partition is not where the bucket says: see `ashlar partition list`"))
}

func (s *Store) awaitLayout(ctx context.Context, b *bucket, read func(context.Context, string) (*bucket, error)) (*bucket, error) {
	waiting, cancel := context.WithTimeout(ctx, metaTimeout)
	defer cancel()
	for n, began := 0, time.Now(); ; n++ {
		fresh, err := read(waiting, b.Name)
		if err != nil || fresh == nil || fresh.ID != b.ID || fresh.rec.Layout != b.rec.Layout {
			return fresh, err
		}
		if time.Since(began) > helpAfter {
			s.helpSwitch(ctx, b.ID)
		}
		if backoff.Sleep(waiting, n) != nil {
			return nil, errMisplaced(b)
		}
	}
}

// errFilling says that a slot is the target of a copy.
var errFilling = errors.New("the partition is being filled")

// rulesAt is for workers that find rows by a scan of the shard. It returns the slot that they
// belong to, without number and moves, and its rules. Errors: errFilling, and ErrRelocated if
// the rows are left over.
func (s *Store) rulesAt(ctx context.Context, shard ashlar.ShardID, at row.Slot) (slot, ruleSet, error) {
	sl := slot{place: place{Slot: at, shard: shard}}
	rules, err := s.readRules(ctx, sl)
	if err != ErrRelocated {
		return sl, rules, err
	}
	page, err := s.scan(ctx, shard, meta.ScanRequest{Start: at.Guard(1), End: row.Successor(at.Copies())})
	if err != nil {
		return sl, rules, err
	}
	for _, r := range page.Rows {
		var guard row.Guard
		var copying row.Copy
		if id, ok := row.GuardOf(r.Key); ok { // the last is the newest
			err = row.Decode(r.Key, r.Value, &guard)
			sl.guard, sl.logged = id, guard.Logged
		} else if err = row.Decode(r.Key, r.Value, &copying); err == nil && copying.Stage != row.Copy_CLOSED {
			err = errFilling
		}
		if err != nil {
			return sl, rules, err
		}
	}
	if sl.guard == 0 {
		return sl, rules, ErrRelocated
	}
	if rules, err = s.readRules(ctx, sl); err == ErrRelocated {
		err = errFilling // it has another guard by now: nothing is known to be left over
	}
	return sl, rules, err
}
