package store

import (
	"context"
	"time"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/store/row"
)

// LockMode is the mode of a retention, in S3's words; empty means none.
type LockMode string

// The modes of a retention.
const (
	// Governance: whoever has the right to bypass it may delete the version.
	Governance LockMode = "GOVERNANCE"
	// Compliance: nobody may, and nobody may shorten it.
	Compliance LockMode = "COMPLIANCE"
)

// The states of a legal hold; empty means that it was never set.
const (
	HoldOn  = rowconv.HoldOn
	HoldOff = rowconv.HoldOff
)

// Lock is what keeps a version from being deleted: a retention until a moment,
// a legal hold, or both. The moment is judged by the clock of the gateway that
// commits the deletion.
type Lock struct {
	Mode  LockMode
	Until time.Time
	Hold  string
}

func (l Lock) empty() bool { return l.Mode == "" && l.Hold == "" }

// DefaultLock is the retention that a bucket gives to versions that come
// without one. Either Days or Years is set.
type DefaultLock struct {
	Mode        LockMode
	Days, Years int
}

func defaultLock(m *row.DefaultLock) *DefaultLock {
	if m == nil {
		return nil
	}
	return &DefaultLock{Mode: LockMode(rowconv.Modes[m.Mode]), Days: int(m.Days), Years: int(m.Years)}
}

// lockable returns the bucket of a write that asks for a lock. Its record is
// read anew, because a wrong "there is no object lock" would refuse the write.
func (s *Store) lockable(ctx context.Context, name string, l Lock) (*catalog.Bucket, error) {
	if l.empty() || l == (Lock{Hold: HoldOff}) {
		return s.catalog.Lookup(ctx, name)
	}
	b, err := s.catalog.LookupFresh(ctx, name)
	if err == nil && b.Row.Versioning != row.Bucket_LOCKED {
		err = ErrNoObjectLock
	}
	return b, err
}

// SetObjectLock gives a bucket object lock, which can never be taken back, and
// sets its default retention, or none. Versioning must be enabled. When it
// returns it holds for every later write, whatever gateway it goes through.
// Errors: ErrNoSuchBucket, ErrBucketState.
func (s *Store) SetObjectLock(ctx context.Context, name string, d *DefaultLock) error {
	return fail("set object lock", name, s.catalog.Change(ctx, name, func(b *catalog.Bucket, rec *row.Bucket) error {
		if !rowconv.VersioningEnabled(rec.Versioning) {
			return ErrBucketState
		}
		if rec.Versioning != row.Bucket_LOCKED {
			if err := s.catalog.MarkVersioning(ctx, b, row.Bucket_LOCKED); err != nil {
				return err
			}
			rec.Versioning = row.Bucket_LOCKED
		}
		rec.DefaultLock = nil
		if d != nil {
			rec.DefaultLock = &row.DefaultLock{Mode: rowconv.RowModes[rowconv.LockMode(d.Mode)], Days: uint32(d.Days), Years: uint32(d.Years)}
		}
		return nil
	}))
}

// SetRetention sets the retention of a version, or takes it off if it has no
// mode; an empty version is the current one. A retention that still holds can
// only be extended in its mode; with bypass, one in governance mode can be
// changed at will. Errors: those of HeadObject, ErrNoObjectLock, ErrLocked.
func (s *Store) SetRetention(ctx context.Context, bucketName, key, version string, mode LockMode, until time.Time, bypass bool) error {
	err := s.setLock(ctx, bucketName, key, version, func(ch *keytxn.Change, l *Lock) error {
		ch.Bypass = bypass
		was := Lock{Mode: l.Mode, Until: l.Until}
		l.Mode, l.Until = mode, until
		if mode == was.Mode && !until.Before(was.Until) {
			return nil
		}
		return ch.CheckLock(was.internal())
	})
	return fail("set retention", named(bucketName, key), err)
}

// SetLegalHold puts a legal hold on a version or takes it off. Errors: those of
// HeadObject, ErrNoObjectLock.
func (s *Store) SetLegalHold(ctx context.Context, bucketName, key, version string, on bool) error {
	err := s.setLock(ctx, bucketName, key, version, func(_ *keytxn.Change, l *Lock) error {
		l.Hold = HoldOff
		if on {
			l.Hold = HoldOn
		}
		return nil
	})
	return fail("set legal hold", named(bucketName, key), err)
}

func (s *Store) setLock(ctx context.Context, bucketName, key, version string, fn func(*keytxn.Change, *Lock) error) error {
	b, err := s.catalog.LookupFresh(ctx, bucketName)
	if err != nil {
		return err
	}
	if b.Row.Versioning != row.Bucket_LOCKED {
		return ErrNoObjectLock
	}
	_, err = s.changeVersion(ctx, bucketName, key, version, func(ch *keytxn.Change, m *row.Object) error {
		l := lock(m.Lock, m.ModifiedNs)
		if err := fn(ch, &l); err != nil {
			return err
		}
		m.Lock = rowLock(l)
		return nil
	})
	return err
}

// LastDate is the last instant that S3's date formats can express.
var LastDate = rowconv.LastDate

func (l Lock) internal() rowconv.Lock {
	return rowconv.Lock{Mode: rowconv.LockMode(l.Mode), Until: l.Until, Hold: l.Hold}
}

func rowLock(l Lock) *row.Lock { return rowconv.RowLock(l.internal()) }

// lock reads the lock of a version or upload that was written at writtenNS.
func lock(m *row.Lock, writtenNS int64) Lock {
	l := rowconv.LockOf(m, writtenNS)
	return Lock{Mode: LockMode(l.Mode), Until: l.Until, Hold: l.Hold}
}
