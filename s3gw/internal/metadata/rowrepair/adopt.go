package rowrepair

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
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/striperefs"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// Adopter adds buckets and object versions from another history of the metadata, whose pieces are on
// the disks already. Versions keep their ids, so the result is the same in any order and after any
// number of repetitions. It may run beside gateways.
type Adopter struct {
	s           *Service
	references  *striperefs.Finder
	manifests   *keptManifests
	countPieces PieceCounter
}

// NewAdopter returns an Adopter. Its user calls Prepare for all rows, then RepairBuckets, and then Add
// for all rows.
func (s *Service) NewAdopter() *Adopter {
	return &Adopter{s: s, references: striperefs.New(s.DB.Meta), manifests: &keptManifests{byID: map[string]keptManifest{}}}
}

// Prepare adds the record of a bucket unless its name is in use, and keeps a manifest for Add. It
// ignores other rows.
func (a *Adopter) Prepare(ctx context.Context, r meta.Row) error {
	if r.Key[0] == row.KindManifest {
		a.manifests.put(r)
	}
	if r.Key[0] != row.KindBucket {
		return nil
	}
	b, err := catalog.Decode(string(r.Key[1:]), &r)
	if err != nil {
		return err
	}
	txn := &meta.Txn{Conds: []meta.Cond{{Key: r.Key, Kind: meta.CondAbsent}}, Puts: []meta.Put{{Key: r.Key, Value: r.Value}}}
	a.s.Catalog.Index.Update(txn, r.Key, nil, catalog.TermsOf(b.Row))
	catalog.RequireOwner(txn, b.Owner)
	err = a.s.DB.Commit(ctx, metadb.DirectoryShard, txn)
	if _, _, rejected := metadb.ConditionAt(err); rejected { // Add names its objects
		return nil
	}
	return err
}

// Locate returns the bucket of an object row, and the partition that has its key now. The name is empty if
// the bucket is gone.
func (a *Adopter) Locate(ctx context.Context, r meta.Row) (bucket string, at metadb.Place, err error) {
	from, _, _ := row.CutHeader(r.Key)
	name, err := a.references.Name(ctx, from.Bucket)
	if err != nil || name == "" {
		return "", at, err
	}
	b, err := a.s.Catalog.LookupID(ctx, name, from.Bucket)
	if errors.Is(err, storeerr.ErrNoSuchBucket) {
		return "", at, nil
	}
	if err != nil {
		return "", at, err
	}
	key, _, _ := row.UserKey(r.Key)
	return name, b.PartitionOf(key).Place, nil
}

// ErrNotAdopted says that a version does not fit the bucket as it is now.
var ErrNotAdopted = errors.New("it cannot be added")

// Add adds the version in an object row, unless a later write has replaced it. If the key has it, that gets only
// its lock, and its extents in place of freed ones. It ignores other rows, and is safe for concurrent use. Errors: ErrNotAdopted.
func (a *Adopter) Add(ctx context.Context, r meta.Row) error {
	return a.change(ctx, r, func(ch *keytxn.Change, version keytxn.Version) error { return a.adopt(ctx, ch, version) })
}

// Differs reports whether the key has the version in an object row with other pieces, keys, tags or grants, which
// Add leaves as they are. It changes nothing. Errors: ErrNotAdopted.
func (a *Adopter) Differs(ctx context.Context, r meta.Row) (differs bool, err error) {
	err = a.change(ctx, r, func(ch *keytxn.Change, version keytxn.Version) error {
		m := version.Row
		found, err := ch.ByID(ctx, row.VersionID(m.Version))
		differs = err == nil && !(slices.Equal(found.Extents, version.Extents) && proto.Equal(found.Row.Encryption, m.Encryption) &&
			proto.Equal(found.Row.Attributes, m.Attributes) && bytes.Equal(found.Row.Acl, m.Acl))
		return cmp.Or(err, storeerr.ErrNothing)
	})
	return differs, err
}

// Renew gives a version its latest row, if it still has an outdated one. It keeps its lock, and frees no piece.
// Errors: ErrNotAdopted.
func (a *Adopter) Renew(ctx context.Context, outdated, latest meta.Row) error {
	was, err := rowconv.DecodeObject(&outdated)
	if err != nil {
		return errors.Join(ErrNotAdopted, err)
	}
	return a.change(ctx, latest, func(ch *keytxn.Change, version keytxn.Version) error {
		found, err := ch.ByID(ctx, row.VersionID(version.Row.Version))
		if err != nil {
			return err
		}
		m := inPlaceOf(version.Row, found.Row)
		if !proto.Equal(inPlaceOf(was, found.Row), found.Row) || proto.Equal(m, found.Row) {
			return storeerr.ErrNothing
		}
		return replace(ch, found.Row, m, version)
	})
}

// replace stores the row m, with the content of a version, in place of another row of that version.
func replace(ch *keytxn.Change, was, m *row.Object, version keytxn.Version) error {
	current := bytes.Equal(m.Version, ch.Current.Row.Version)
	ch.Tally(was, current, -1)
	if len(was.Manifest) > 0 {
		ch.Deletes = append(ch.Deletes, ch.Partition.Manifest(was.Manifest))
	}
	return store(ch, m, version, current)
}

// inPlaceOf returns a copy of a version's row with the lock of another, and with what that has from its position.
func inPlaceOf(m, other *row.Object) *row.Object {
	m = proto.CloneOf(m)
	m.Lock, m.NullAt, m.DueNs = other.Lock, other.NullAt, other.DueNs
	return m
}

// change calls fn in a transaction of the key that an object row has.
func (a *Adopter) change(ctx context.Context, r meta.Row, fn func(*keytxn.Change, keytxn.Version) error) error {
	key, _, ok := row.UserKey(r.Key)
	if r.Key[0] != row.KindObject || !ok {
		return nil
	}
	from := row.Slot{Bucket: ashlar.BucketID(r.Key[1 : row.HeaderBytes-1]), Slot: r.Key[row.HeaderBytes-1]}
	var unread error // which is no fault of the version
	version, complete, err := keytxn.LoadFrom(from, &r, func(key []byte) (manifest *meta.Row, _ error) {
		manifest, unread = a.manifests.get(key)
		return manifest, unread
	})
	if unread != nil {
		return unread
	}
	if err != nil || !complete {
		return errors.Join(ErrNotAdopted, cmp.Or(err, errors.New("its list of parts is missing")))
	}
	return a.mutate(ctx, from.Bucket, key, func(ch *keytxn.Change) error { return fn(ch, version) })
}

// mutate calls fn in a transaction of a key. Errors: ErrNotAdopted.
func (a *Adopter) mutate(ctx context.Context, bucket ashlar.BucketID, key string, fn func(*keytxn.Change) error) error {
	name, err := a.references.Name(ctx, bucket)
	if err != nil {
		return err
	}
	if name == "" {
		return errors.Join(ErrNotAdopted, storeerr.ErrNoSuchBucket)
	}
	err = a.s.Catalog.Reading(ctx, name, storeerr.ErrNoSuchVersion, func(b *catalog.Bucket) error {
		if b.ID != bucket {
			return storeerr.ErrNoSuchBucket
		}
		return a.s.Txns.Mutate(ctx, b, key, func(ch *keytxn.Change) error {
			ch.Pass.Writer = writegate.Recovery
			return fn(ch)
		})
	})
	switch {
	case err == storeerr.ErrNothing:
		return nil
	case errors.Is(err, storeerr.ErrNoSuchBucket), errors.Is(err, storeerr.ErrBucketState), errors.Is(err, storeerr.ErrLocked):
		return errors.Join(ErrNotAdopted, err)
	}
	return err
}

// adopt puts a version where its id belongs. storeerr.ErrNothing says that there is nothing to do.
func (a *Adopter) adopt(ctx context.Context, ch *keytxn.Change, version keytxn.Version) error {
	m, cur := proto.CloneOf(version.Row), ch.Current.Row
	m.NullAt, m.DueNs = nil, 0
	if !m.NullVersion && ch.Versioning == row.Bucket_NEVER {
		return storeerr.ErrBucketState
	}
	if found, err := ch.ByID(ctx, row.VersionID(m.Version)); err == nil {
		return a.join(ctx, ch, found, version)
	} else if err != storeerr.ErrNothing {
		return err
	}
	onTop := bytes.Compare(m.Version, cur.GetVersion()) > 0
	if onTop {
		if slices.Equal(ch.Current.Extents, version.Extents) { // a copy onto itself has kept the content
			ch.Current.Extents = nil
		}
		if err := ch.Displace(ctx, m); err != nil {
			return err
		}
	} else if err := ch.MakeSpaceBelow(ctx, m); err != nil {
		return err
	}
	return store(ch, m, version, onTop)
}

// store writes the row m with the content of a version.
func store(ch *keytxn.Change, m *row.Object, version keytxn.Version, onTop bool) error {
	ch.ForeignID = true // another key may have the id, and an earlier manifest of this version may have had it
	if err := ch.SetContent(m, version.Content); err != nil {
		return err
	}
	ch.Bounded = false // a quota has admitted it before
	ch.Tally(m, onTop, 1)
	if onTop {
		return ch.StoreCurrent(m)
	}
	return ch.Write(ch.Partition.OldObject(ch.Key, row.VersionID(m.Version)), m)
}

// join gives a version that both histories have the protection of both, and extents that are not freed.
func (a *Adopter) join(ctx context.Context, ch *keytxn.Change, found, other keytxn.Version) error {
	m := proto.CloneOf(found.Row)
	own := rowconv.LockOf(m.Lock, m.ModifiedNs)
	joined := rowconv.JoinLocks(own, rowconv.LockOf(other.Row.Lock, other.Row.ModifiedNs), time.Now())
	if joined != own {
		m.Lock = rowconv.RowLock(joined)
	}
	usable, encryption := a.usableContent(ctx, ch, found, other)
	switch {
	case ctx.Err() != nil: // the disks have not been asked
		return context.Cause(ctx)
	case !slices.Equal(usable.Extents, found.Extents):
		found.Content, m.Encryption = usable, encryption
		return replace(ch, found.Row, m, found)
	case joined == own:
		return storeerr.ErrNothing
	case bytes.Equal(m.Version, ch.Current.Row.Version):
		return ch.StoreCurrent(m)
	}
	return ch.Write(ch.Partition.OldObject(ch.Key, row.VersionID(m.Version)), m)
}
