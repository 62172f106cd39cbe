package rowrepair

// Kept content is copied, and never referred to again: a daemon may have decided to free it already, and all
// who free rely on references moving only towards the trash. So a revert is an ordinary write, which one
// transaction commits. If it is interrupted, it leaves orphans and nothing else.

import (
	"bytes"
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/objectdata/stripeio"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

// The reasons for which a version stays unreadable.
var (
	errNotKept    = errors.New("no content was found that can replace it")
	errOffline    = errors.New("a disk or host that does not respond may have its pieces, or a repair may still rebuild them")
	errKeyMissing = errors.New("its earlier content needs an encryption key that the keyring lacks")
	errPaired     = errors.New("the other site may have it, and earlier content would replace that copy")
	errSuspended  = errors.New("a new null version would replace an older one: enable the bucket's versioning")
	errChanged    = errors.New("the key or its pieces have changed meanwhile")
	errCovered    = errors.New("the lost version stays as a noncurrent one")
)

// Copying an extent may take copyTimeout, and a second more for each copyRateMin bytes.
const (
	copyTimeout = 2 * time.Minute
	copyRateMin = ashlar.MiB
)

// Revert gives a key the content that Plan has offered, and records the result in u.
func (r *Reverter) Revert(ctx context.Context, u *Unreadable) {
	var err error
	if u.uncovers {
		err = r.adopter.mutate(ctx, u.bucket, u.key, func(ch *keytxn.Change) error { return r.uncover(ctx, ch, u) })
	} else {
		err = r.copyBack(ctx, u)
	}
	u.Reverted = err == nil
	if err != nil {
		u.Reason = err.Error()
	}
}

// checkUnpaired fails if a change of the key would reach another site, or make the sites differ.
func (r *Reverter) checkUnpaired(ctx context.Context, ch *keytxn.Change) error {
	g, err := r.adopter.s.Catalog.Gates.Read(ctx, ch.Partition.Shard)
	if err == nil && g.Paired() && !ch.Bucket.Local() {
		return errPaired
	}
	return err
}

// checkReplaceable fails unless the key's current version is the one that Plan examined, the disks still lack
// its content, and the bucket has no other site.
func (r *Reverter) checkReplaceable(ctx context.Context, ch *keytxn.Change, u *Unreadable) error {
	if !isSameCopy(ch.Current, u.lost) {
		return errChanged
	}
	if _, lost := r.evidence.Examine(ctx, u.bucket, u.key, u.lost.Extents); !lost {
		return errChanged
	}
	return r.checkUnpaired(ctx, ch)
}

// uncover deletes the lost current version, if the offered one is still below it.
func (r *Reverter) uncover(ctx context.Context, ch *keytxn.Change, u *Unreadable) error {
	source, err := ch.ByID(ctx, row.VersionID(u.source.Row.Version))
	if err == storeerr.ErrNothing {
		return errChanged
	}
	if err != nil {
		return err
	}
	if readable, _ := r.evidence.Examine(ctx, u.bucket, u.key, source.Extents); !readable || !isRemovable(ch, ch.Current.Row) {
		return errChanged
	}
	if err := r.checkReplaceable(ctx, ch, u); err != nil {
		return err
	}
	_, err = ch.DeleteVersion(ctx, u.Version)
	return err
}

// copyBack copies the stored bytes of the source, which needs no encryption key, and commits them.
func (r *Reverter) copyBack(ctx context.Context, u *Unreadable) (err error) {
	s := r.adopter.s
	b, err := s.Catalog.LookupID(ctx, u.Bucket, u.bucket)
	if err != nil {
		return err
	}
	class, store := rowconv.ClassOf(u.source.Row), r.putEarlier
	if u.Kept.Same {
		class, store = rowconv.ClassOf(u.lost.Row), replaceOwn
	}
	copied, written := u.source.Clone(), stripeio.Written{Began: r.data.Now(), At: time.Now().Round(0)}
	defer func() {
		if err != nil {
			r.data.Release(ctx, b, u.key, written.Extents, err)
		}
	}()
	for i, x := range u.source.Extents {
		if x.Bytes == 0 {
			continue
		}
		copied.Extents[i], err = r.copyExtent(ctx, b, u.key, class, x)
		if err != nil {
			return err
		}
		written.Extents = append(written.Extents, copied.Extents[i])
	}
	return r.data.CommitConfirmed(ctx, b, u.key, written.Extents, written.Began, func(options metadb.Options) error {
		return s.Txns.With(options).Mutate(ctx, b, u.key, func(ch *keytxn.Change) error {
			if err := written.Fresh(); err != nil {
				return err
			}
			return store(ctx, ch, u, copied)
		})
	})
}

func (r *Reverter) copyExtent(ctx context.Context, b *catalog.Bucket, key, class string, x ashlar.Extent) (ashlar.Extent, error) {
	ctx, cancel := context.WithTimeout(ctx, copyTimeout+time.Duration(x.Bytes/copyRateMin)*time.Second)
	defer cancel()
	source, err := r.data.Read(ctx, b.ID, key, []ashlar.Extent{x}, 0, x.Bytes)
	if err != nil {
		return ashlar.Extent{}, err
	}
	defer source.Close()
	m := r.data.DB.Maps()
	req := wire.WriteRequest{Bucket: b.ID, Key: key, Part: x.Part, Bytes: int64(x.Bytes), Epoch: m.Epoch, Ack: b.Ack(), Class: rowconv.WriteClass(m, class)}
	return r.data.WriteStripes(ctx, req, source)
}

// replaceOwn undoes a rewrite. Clients see no change, so no lock forbids it.
func replaceOwn(ctx context.Context, ch *keytxn.Change, u *Unreadable, c content.Content) error {
	now, at, err := ch.VersionAt(ctx, row.VersionID(u.lost.Row.Version))
	if err == storeerr.ErrNothing || err == nil && !isSameCopy(now, u.lost) {
		return errChanged
	}
	if err != nil {
		return err
	}
	m := proto.CloneOf(now.Row)
	if !sameWrite(now, u.source) {
		m.Encryption = u.source.Row.Encryption
	}
	ch.Unrecorded = true
	if err := metadb.Trash(&ch.Txn, ch.Partition, ch.Key, now.Extents, ch.At); err != nil {
		return err
	}
	return ch.ReplaceContent(at, m, c)
}

// putEarlier writes the source as a new version, so that caches, feeds and lifecycle rules see a write of now.
func (r *Reverter) putEarlier(ctx context.Context, ch *keytxn.Change, u *Unreadable, c content.Content) error {
	if err := r.checkReplaceable(ctx, ch, u); err != nil {
		return err
	}
	current := ch.Current.Row
	if !rowconv.VersioningEnabled(ch.Versioning) && len(current.NullAt) > 0 {
		return errSuspended
	}
	m := proto.CloneOf(u.source.Row)
	m.Lock, m.Replication = nil, nil
	if !bytes.Equal(m.Acl, current.Acl) { // an old row may have grants that were revoked since
		m.Acl = nil
	}
	if err := ch.Put(ctx, m, c); err != nil {
		return err
	}
	ch.Bounded = false // a quota has admitted it before
	if !m.NullVersion || !current.NullVersion {
		u.Reason = errCovered.Error()
	}
	ch.Recovering = true
	return ch.Notify(ctx, notify.Copy, m)
}
