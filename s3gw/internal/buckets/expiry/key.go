package expiry

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

const (
	// visitSteps bounds the transactions of one visit; the rest waits in the agenda.
	visitSteps = 64
	// visitDrops bounds the versions that one of them deletes.
	visitDrops = 100
	// visitRows is how many older versions are read at once.
	visitRows = 500
	// keptMax is the greatest NewerNoncurrentVersions of a rule.
	keptMax = 100
)

// anyDue lets visitKey look at a key whenever its place in the agenda is.
const anyDue = -1

// visitKey looks at a key and does what its rules want. storeerr.ErrNothing says that the
// key has no such place in the agenda, storeerr.ErrIdle that nothing changes.
func (s *Service) visitKey(ctx context.Context, b *catalog.Bucket, key string, due int64) error {
	s.Visits.Add(1)
	ofAudit := b.Setting(catalog.SettingAuditLog) != nil
	for range visitSteps {
		paused, err := s.isPaused(ctx, b)
		if err != nil {
			return err
		}
		var did visit
		err = s.Txns.Mutate(ctx, b, key, func(ch *keytxn.Change) (err error) {
			if ch.Current.Row == nil || due != anyDue && ch.Current.Row.DueNs != due {
				return storeerr.ErrNothing
			}
			ch.ByRule = true
			if paused {
				return s.postpone(ch)
			}
			did, err = s.expire(ctx, ch, ofAudit)
			return err
		})
		if err != nil {
			return err
		}
		s.Expired.Add(int64(did.drops))
		if !did.more {
			return nil
		}
		due = anyDue
	}
	return nil
}

func (s *Service) isPaused(ctx context.Context, b *catalog.Bucket) (bool, error) {
	if s.Paused == nil {
		return false, nil
	}
	return s.Paused(ctx, b.Owner)
}

// postpone moves a key's entry to the next day. Entries that stayed due would be read again in every turn.
func (s *Service) postpone(ch *keytxn.Change) error {
	var next keytxn.Soonest
	next.At(ch.At.Add(s.dayOf()))
	ch.Visited, ch.Next = true, next
	return ch.StoreCurrent(proto.CloneOf(ch.Current.Row))
}

// visit is what one look at a key did.
type visit struct {
	drops int
	more  bool // there is more to do now
}

// expire fills the transaction with what the rules want of the key now, and with
// the time of the next look. With awaitLock, the current version does not expire while it is locked.
func (s *Service) expire(ctx context.Context, ch *keytxn.Change, awaitLock bool) (did visit, err error) {
	cur, now := ch.Current.Row, ch.At.UnixNano()
	v := rowconv.LifecycleVersion(ch.Key, cur)
	expiry := ch.Rules.Expiry(v, s.Txns.Days)
	if l := rowconv.LockOf(cur.Lock, cur.ModifiedNs); awaitLock && expiry.Reached(ch.At) && ch.CheckLock(l) != nil {
		expiry.At = s.afterLock(ch, l)
	}
	move := ch.Rules.Transition(v, ch.At, s.Txns.Days)
	if expiry.Reached(ch.At) {
		if ch.Versioning != row.Bucket_NEVER && move.Changes(v) { // the marker does not wait for the copy; see dueMoves
			if err := queueTransition(ch); err != nil {
				return did, err
			}
		}
		// In a bucket with versions that is a delete marker, which a lock allows.
		_, err = ch.DeleteCurrent(ctx, ch.Rules.Owner)
		return visit{drops: 1, more: ch.Versioning != row.Bucket_NEVER}, err
	}
	var next keytxn.Soonest
	next.Due(expiry)
	old, err := s.expireOld(ctx, ch, &next)
	if err != nil {
		return did, err
	}
	next.At(move.Next)
	moves := old.moves || move.Changes(v)
	if moves {
		if err := queueTransition(ch); err != nil {
			return did, err
		}
	}
	did.drops, did.more = old.drops, old.more
	m := proto.CloneOf(cur)
	if old.nullGone {
		m.NullAt = nil
	}
	if cur.DeleteMarker && old.left == 0 {
		switch lone := ch.Rules.Lone(v, s.Txns.Days); {
		case !lone.Reached(ch.At):
			next.Due(lone)
		case s.AwaitsReplication(ch.Bucket, ch.Key, cur):
			next.At(ch.At.Add(s.dayOf()))
		case old.drops > 0:
			did.more = true // alone from the next transaction on
		default:
			if err := ch.NotifyRemoved(ctx, cur, false); err != nil {
				return did, err
			}
			return visit{drops: 1}, ch.RemoveCurrent(ctx)
		}
	}
	if did.more {
		next.Add(now)
	}
	if did.drops == 0 && !moves && int64(next) == cur.DueNs {
		return did, storeerr.ErrIdle
	}
	ch.Visited, ch.Next = true, next
	return did, ch.StoreCurrent(m)
}

// expired says what became of the older versions of a key.
type expired struct {
	drops, left int
	nullGone    bool
	more        bool
	moves       bool // one is due for another storage class
}

// coversSince returns when a version made its predecessor noncurrent. An imported file keeps its modification
// time, which can be years earlier, so its id says that.
func coversSince(m *row.Object) time.Time {
	since := rowconv.FromNS(m.ModifiedNs)
	if m.GetReplication().GetImported() && row.VersionID(m.Version).Time().After(since) {
		return row.VersionID(m.Version).Time()
	}
	return since
}

// expireOld deletes older versions that are due, up to visitDrops of them, and
// finds out when others will be.
//
// A version is due because of its successor and the newest ones that stay. A client can delete
// those without changing the current row, so the transaction depends on each.
func (s *Service) expireOld(ctx context.Context, ch *keytxn.Change, next *keytxn.Soonest) (x expired, err error) {
	if ch.Versioning == row.Bucket_NEVER {
		return x, nil
	}
	since, newer := coversSince(ch.Current.Row), 0
	var reasons []*meta.Row // of the next deletion, unless an earlier one has them
	for page, err := range s.DB.In(ch.Partition).Pages(ctx, metadb.Under(ch.Partition.OldObjects(ch.Key), visitRows)) {
		if err != nil {
			return x, err
		}
		for i := range page.Rows {
			r := &page.Rows[i]
			m, err := rowconv.DecodeObject(r)
			if err != nil {
				return x, err
			}
			v := rowconv.LifecycleVersion(ch.Key, m)
			due := ch.Rules.Noncurrent(v, since, newer, s.Txns.Days).At
			move := ch.Rules.NoncurrentTransition(v, since, newer, ch.At, s.Txns.Days)
			since, newer = coversSince(m), newer+1
			gone, err := s.expireOne(ctx, ch, r, m, due, next, &x)
			if err != nil {
				return x, err
			}
			if gone {
				for _, reason := range reasons {
					ch.Expect(reason)
				}
				reasons = nil
				continue
			}
			x.left++
			if x.left > keptMax+1 && len(reasons) > 0 { // that one is no successor any more
				reasons = reasons[:len(reasons)-1]
			}
			reasons = append(reasons, r)
			x.moves = x.moves || move.Changes(v)
			next.At(move.Next)
		}
		if x.more {
			break
		}
	}
	return x, nil
}

// expireOne deletes an older version if it is due and not locked.
func (s *Service) expireOne(ctx context.Context, ch *keytxn.Change, r *meta.Row, m *row.Object, due time.Time, next *keytxn.Soonest, x *expired) (gone bool, err error) {
	switch l := rowconv.LockOf(m.Lock, m.ModifiedNs); {
	case due.IsZero():
		return false, nil
	case due.After(ch.At):
		next.At(due)
		return false, nil
	case ch.CheckLock(l) != nil:
		next.At(s.afterLock(ch, l))
		return false, nil
	case s.AwaitsReplication(ch.Bucket, ch.Key, m):
		next.At(ch.At.Add(s.dayOf()))
		return false, nil
	case x.drops == visitDrops:
		x.more = true
		return false, nil
	}
	old, ok, err := s.Txns.Load(ctx, ch.Partition, r)
	if err == nil && !ok {
		err = storeerr.ErrKeyChanged
	}
	if err != nil {
		return false, err
	}
	ch.Expect(r)
	x.drops++
	x.nullGone = x.nullGone || m.NullVersion
	if err := ch.DropOther(old, r.Key); err != nil {
		return false, err
	}
	return true, ch.NotifyRemoved(ctx, m, false)
}

// afterLock returns when to look again at a version that is locked.
func (s *Service) afterLock(ch *keytxn.Change, l rowconv.Lock) time.Time {
	if l.Hold == rowconv.HoldOn { // a hold has no end
		return ch.At.Add(s.dayOf())
	}
	return l.Until
}

// dayOf is how long the worker waits where a lock has no end.
func (s *Service) dayOf() time.Duration {
	if s.Txns.Days.Day > 0 {
		return s.Txns.Days.Day
	}
	return 24 * time.Hour
}

func queueTransition(ch *keytxn.Change) error {
	return ch.Write(row.TransitionKey(ch.Partition.Bucket, ch.Key), &row.Mark{Format: row.Format})
}
