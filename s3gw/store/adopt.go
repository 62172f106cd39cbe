package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/gate"
	"ashlar/s3gw/store/row"
)

// Adopter adds buckets and object versions from another history of the metadata, whose pieces are on
// the disks already. Versions keep their ids, so the result is the same in any order and after any
// number of repetitions. It may run beside gateways.
type Adopter struct {
	s          *Store
	references *References
	manifests  map[string]*meta.Row
}

// NewAdopter returns an Adopter that writes to m. Its user calls Prepare for all rows, then
// MendBuckets, and then Add for all rows.
func NewAdopter(m meta.Store) *Adopter {
	return &Adopter{s: New(m, nil, nil, Options{}), references: NewReferences(m), manifests: map[string]*meta.Row{}}
}

// Prepare adds the record of a bucket unless its name is in use, and keeps a manifest for Add. It
// ignores other rows.
func (a *Adopter) Prepare(ctx context.Context, r meta.Row) error {
	if r.Key[0] == row.KindManifest {
		a.manifests[string(r.Key)] = &meta.Row{Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
	}
	if r.Key[0] != row.KindBucket {
		return nil
	}
	b, err := decodeBucket(string(r.Key[1:]), &r)
	if err != nil {
		return err
	}
	txn := &meta.Txn{Conds: []meta.Cond{{Key: r.Key, Kind: meta.CondAbsent}}, Puts: []meta.Put{{Key: r.Key, Value: r.Value}}}
	a.s.index.Update(txn, r.Key, nil, termsOf(b.rec))
	requireOwner(txn, b.Owner)
	err = a.s.commit(ctx, directoryShard, txn)
	if _, _, refused := conditionAt(err); refused { // Add names its objects
		return nil
	}
	return err
}

// ErrNotAdopted says that a version does not fit the bucket as it is now.
var ErrNotAdopted = errors.New("it cannot be added")

// Add adds the version in an object row, unless a later write has replaced it. If the key has it, only its
// lock is added. It ignores other rows, and is safe for concurrent use. Errors: ErrNotAdopted.
func (a *Adopter) Add(ctx context.Context, r meta.Row) error {
	key, _, ok := row.UserKey(r.Key)
	if r.Key[0] != row.KindObject || !ok {
		return nil
	}
	from := row.Slot{Bucket: ashlar.BucketID(r.Key[1 : row.HeaderBytes-1]), Slot: r.Key[row.HeaderBytes-1]}
	version, complete, err := completeFrom(from, &r, func(key []byte) (*meta.Row, error) { return a.manifests[string(key)], nil })
	if err != nil || !complete {
		return errors.Join(ErrNotAdopted, cmp.Or(err, errors.New("its list of parts is missing")))
	}
	name, err := a.references.Name(ctx, from.Bucket)
	if err != nil {
		return err
	}
	if name == "" {
		return errors.Join(ErrNotAdopted, ErrNoSuchBucket)
	}
	err = a.s.reading(ctx, name, ErrNoSuchVersion, func(b *bucket) error {
		if b.ID != from.Bucket {
			return ErrNoSuchBucket
		}
		return a.s.mutate(ctx, b, key, func(ch *change) error {
			ch.pass.Writer = gate.Recovery
			return ch.adopt(ctx, version)
		})
	})
	switch {
	case err == errNothing:
		return nil
	case errors.Is(err, ErrNoSuchBucket), errors.Is(err, ErrBucketState), errors.Is(err, ErrLocked):
		return errors.Join(ErrNotAdopted, err)
	}
	return err
}

// adopt puts a version where its id belongs. errNothing says that there is nothing to do.
func (ch *change) adopt(ctx context.Context, version current) error {
	m, cur := proto.CloneOf(version.row), ch.cur.row
	m.NullAt, m.DueNs = nil, 0
	if !m.NullVersion && ch.versioning == row.Bucket_NEVER {
		return ErrBucketState
	}
	if found, err := ch.byID(ctx, VersionID(m.Version)); err == nil {
		return ch.adoptLock(found.row, lock(m.Lock, m.ModifiedNs))
	} else if err != errNothing {
		return err
	}
	onTop := bytes.Compare(m.Version, cur.GetVersion()) > 0
	if onTop {
		if slices.Equal(ch.cur.extents, version.extents) { // a copy onto itself has kept the content
			ch.cur.extents = nil
		}
		if err := ch.displace(ctx, m); err != nil {
			return err
		}
	} else if err := ch.makeSpaceBelow(ctx, m); err != nil {
		return err
	}
	if err := ch.setContent(m, version.extents, version.sums, version.salts); err != nil {
		return err
	}
	ch.bounded = false // a quota has admitted it before
	if ch.tally(m, onTop, 1); onTop {
		return ch.storeCurrent(m)
	}
	return ch.store(ch.sl.OldObject(ch.key, VersionID(m.Version)), m)
}

// adoptLock gives a version that both histories have the protection of both.
func (ch *change) adoptLock(m *row.Object, other Lock) error {
	own := lock(m.Lock, m.ModifiedNs)
	joined := joinLocks(own, other, time.Now())
	if joined == own {
		return errNothing
	}
	m = proto.CloneOf(m)
	if m.Lock = rowLock(joined); bytes.Equal(m.Version, ch.cur.row.Version) {
		return ch.storeCurrent(m)
	}
	return ch.store(ch.sl.OldObject(ch.key, VersionID(m.Version)), m)
}

// joinLocks returns a lock that protects whenever one of two does.
func joinLocks(own, other Lock, now time.Time) Lock {
	joined := own
	if other.Hold == HoldOn {
		joined.Hold = HoldOn
	}
	if other.Until.After(own.Until) {
		joined.Until, joined.Mode = other.Until, other.Mode
	}
	// A version has one retention, and a compliance period must not be lifted while it lasts.
	for _, l := range []Lock{own, other} {
		if l.Mode == Compliance && l.Until.After(now) {
			joined.Mode = Compliance
		}
	}
	return joined
}

// makeSpaceBelow prepares for a version that is older than the current one. Of two null versions, the later one stays.
func (ch *change) makeSpaceBelow(ctx context.Context, m *row.Object) error {
	top := proto.CloneOf(ch.cur.row)
	if m.NullVersion {
		if top.NullVersion || bytes.Compare(top.NullAt, m.Version) > 0 {
			return errNothing
		}
		if at := otherKey(ch.sl, ch.key, top, NullVersion); at != nil {
			old, err := ch.other(ctx, at)
			if err == nil {
				err = ch.dropOther(old, at)
			}
			if err != nil {
				return err
			}
		}
		top.NullAt = m.Version
	}
	if ch.life.Touches(ch.key) {
		ch.visited, ch.next = true, soonest(ch.at.UnixNano())
	}
	return ch.storeCurrent(top) // whoever has read the older versions depends on it
}
