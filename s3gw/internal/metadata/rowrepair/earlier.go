package rowrepair

// The daemons free nothing of a key while one of its versions is unreadable. But pieces are of no use without
// their row, which has the lengths, the salts and the sealed key. This file finds such rows.

import (
	"bytes"
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/stripeio"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// Evidence is what a Reverter cannot find in the metadata.
type Evidence interface {
	// Examine asks the disks for some extents. They are neither readable nor lost if disks that do not
	// respond may have what they lack.
	Examine(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) (readable, lost bool)
	// Opens reports whether the keyring opens the data key in an object row, if it has to.
	Opens(context.Context, meta.Row) bool
}

// Reverter returns keys whose content is lost to earlier content. Its user calls Inspect for the suspected keys,
// Search for each source of earlier rows, Plan, and then Revert. Only Revert changes anything. It may run
// beside gateways, but is not safe for concurrent use.
type Reverter struct {
	adopter  *Adopter
	data     *stripeio.Service
	evidence Evidence
	keys     []*damagedKey
	byName   map[keyName]*damagedKey
}

type keyName struct {
	bucket ashlar.BucketID
	key    string
}

// damagedKey is a key with an unreadable version.
type damagedKey struct {
	keyName
	bucketName string
	// versions are those that the key has, newest first, and former those that it had.
	versions []examined
	former   []keytxn.Version
	// obstacle, if set, keeps the key from getting other content.
	obstacle error
}

type examined struct {
	keytxn.Version
	readable, lost bool
	// removable: neither a lock nor replication is in the way of its deletion.
	removable bool
}

// NewReverter returns a Reverter that copies content through data.
func (s *Service) NewReverter(data *stripeio.Service, evidence Evidence) *Reverter {
	origin := &metadb.Origin{Operation: "Recover", Principal: keytxn.ByS3, Actor: keytxn.ByS3}
	recovering := *s
	recovering.Txns = s.Txns.With(metadb.Options{Origin: origin})
	return &Reverter{adopter: recovering.NewAdopter(), data: data, evidence: evidence, byName: map[keyName]*damagedKey{}}
}

// Inspect examines all versions of a key. Errors: ErrNotAdopted if the bucket is gone.
func (r *Reverter) Inspect(ctx context.Context, bucket ashlar.BucketID, key string) error {
	k := &damagedKey{keyName: keyName{bucket, key}}
	if r.byName[k.keyName] != nil {
		return nil
	}
	err := r.adopter.mutate(ctx, bucket, key, func(ch *keytxn.Change) error {
		if err := r.readVersions(ctx, ch, k); err != nil {
			return err
		}
		return storeerr.ErrNothing
	})
	if err != nil {
		return err
	}
	for i := range k.versions {
		v := &k.versions[i]
		v.readable, v.lost = r.evidence.Examine(ctx, bucket, key, v.Extents)
	}
	if slices.ContainsFunc(k.versions, func(v examined) bool { return !v.readable }) {
		r.keys = append(r.keys, k)
		r.byName[k.keyName] = k
	}
	return context.Cause(ctx)
}

func (r *Reverter) readVersions(ctx context.Context, ch *keytxn.Change, k *damagedKey) error {
	s := r.adopter.s
	k.bucketName, k.versions, k.obstacle = ch.BucketName, nil, r.checkUnpaired(ctx, ch)
	if ch.Current.Row == nil {
		return nil
	}
	k.versions = append(k.versions, examined{Version: ch.Current, removable: isRemovable(ch, ch.Current.Row)})
	scan := meta.Scanner(func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
		return s.DB.ScanIn(ctx, ch.Partition, req)
	})
	for older, err := range scan.Rows(ctx, metadb.Under(ch.Partition.OldObjects(ch.Key), 0)) {
		if err != nil {
			return err
		}
		v, exists, err := s.Txns.Load(ctx, ch.Partition, &older)
		if err != nil {
			return err
		}
		if exists && bytes.Compare(v.Row.Version, ch.Current.Row.Version) < 0 { // a client may have written meanwhile
			k.versions = append(k.versions, examined{Version: v, removable: isRemovable(ch, v.Row)})
		}
	}
	return nil
}

// isRemovable is false in a replicated bucket, because a deletion could reach an intact replica.
func isRemovable(ch *keytxn.Change, m *row.Object) bool {
	return ch.CheckLock(rowconv.LockOf(m.Lock, m.ModifiedNs)) == nil && catalog.ReaderNamed(ch.Rules.Feed, replication.Setting) == nil
}

// Search looks for former versions of the inspected keys among rows of any age: of objects, manifests and the
// trash. Of two rows with the same content, the one that it sees later counts. It reads the source a second
// time if it needs manifests, which do not name their keys.
func (r *Reverter) Search(source func(see func(meta.Row)) error) error {
	if len(r.keys) == 0 {
		return nil
	}
	waiting := map[string]meta.Row{} // object rows, by the manifest that they need
	err := source(func(found meta.Row) {
		if e, isTrash := replacedIn(found); isTrash {
			found = e
		}
		r.remember(found, func(manifest []byte) (*meta.Row, error) {
			waiting[manifestID(manifest)] = meta.Row{Key: bytes.Clone(found.Key), Value: bytes.Clone(found.Value)}
			return nil, nil
		})
	})
	if err != nil || len(waiting) == 0 {
		return err
	}
	return source(func(found meta.Row) {
		if len(found.Key) > row.HeaderBytes && found.Key[0] == row.KindManifest {
			r.remember(waiting[manifestID(found.Key)], func([]byte) (*meta.Row, error) { return &found, nil })
		}
	})
}

// replacedIn returns the object row that a trash row describes.
func replacedIn(r meta.Row) (meta.Row, bool) {
	if r.Key[0] != trash.Kind {
		return r, false
	}
	e, err := trash.Decode(r)
	return meta.Row{Key: row.Slot{Bucket: e.Bucket}.Object(e.Key), Value: e.Replaced}, err == nil && e.Replaced != nil
}

// remember keeps an object row of an inspected key, and ignores any other row.
func (r *Reverter) remember(found meta.Row, manifest func(key []byte) (*meta.Row, error)) {
	slot, _, ok := row.CutHeader(found.Key)
	if !ok || found.Key[0] != row.KindObject {
		return
	}
	key, _, _ := row.UserKey(found.Key)
	k := r.byName[keyName{slot.Bucket, key}]
	if k == nil {
		return
	}
	v, complete, err := keytxn.LoadFrom(slot, &found, manifest)
	if err != nil || !complete || !v.Live() {
		return
	}
	k.former = slices.DeleteFunc(k.former, func(other keytxn.Version) bool { return isSameCopy(v, other) })
	k.former = append(k.former, v)
}

func isSameCopy(a, b keytxn.Version) bool {
	return bytes.Equal(a.Row.GetVersion(), b.Row.GetVersion()) && slices.Equal(a.Extents, b.Extents)
}

// Unreadable is a version that cannot be read. Fields are only ever added.
type Unreadable struct {
	Bucket   string    `json:"bucket"`
	Key      string    `json:"key"`
	Version  string    `json:"version"`
	Modified time.Time `json:"modified"`
	// Kept is the content that Revert gives the key, or nil.
	Kept *Kept `json:"kept,omitempty"`
	// Reverted says that it has done so.
	Reverted bool `json:"reverted"`
	// Reason says why the version stays unreadable.
	Reason string `json:"reason,omitempty"`
	// Paired says that the bucket is at another site too.
	Paired bool `json:"paired,omitempty"`

	keyName
	lost, source keytxn.Version
	// uncovers says that the source is a noncurrent version, which deletions make the current one.
	uncovers bool
}

// Kept describes content that is still on the disks.
type Kept struct {
	Modified time.Time `json:"modified"`
	Bytes    uint64    `json:"bytes"`
	// Same says that it is the version's own content from before a rewrite, so that nothing is lost.
	Same bool `json:"same"`
}

func (u *Unreadable) offer(source keytxn.Version) {
	u.source, u.Reason = source, ""
	u.Kept = &Kept{Modified: rowconv.FromNS(source.Row.ModifiedNs), Bytes: source.Row.Bytes, Same: bytes.Equal(source.Row.Version, u.lost.Row.Version)}
}

// Plan returns the unreadable versions of the inspected keys, in the order in which Revert needs them.
func (r *Reverter) Plan(ctx context.Context) (all []*Unreadable) {
	for _, k := range r.keys {
		slices.SortStableFunc(k.former, func(a, b keytxn.Version) int { return bytes.Compare(b.Row.Version, a.Row.Version) })
		var others []*Unreadable
		for i, v := range k.versions {
			if v.readable {
				continue
			}
			u := &Unreadable{Bucket: k.bucketName, Key: k.key, Version: rowconv.VersionOf(v.Row), Modified: rowconv.FromNS(v.Row.ModifiedNs),
				Paired: k.obstacle == errPaired, keyName: k.keyName, lost: v.Version}
			err := r.offerOwnContent(ctx, k, v, u)
			k.versions[i].readable, k.versions[i].lost = err == nil, err == errNotKept
			if err == nil {
				all = append(all, u)
				continue
			}
			u.Reason = err.Error()
			others = append(others, u)
		}
		// Only the current version gets other content, and each one that a deletion uncovers.
		for i := 0; i < len(others) && k.versions[i].lost && (i == 0 || others[i-1].uncovers); i++ {
			if err := r.offerEarlierContent(ctx, k, i, others[i]); err != nil {
				others[i].Reason = err.Error()
			}
		}
		all = append(all, others...)
	}
	return all
}

func (r *Reverter) offerOwnContent(ctx context.Context, k *damagedKey, v examined, u *Unreadable) error {
	if !v.lost {
		return errOffline
	}
	return r.offerFormer(ctx, k, u, func(former keytxn.Version) bool {
		return bytes.Equal(former.Row.Version, v.Row.Version) && sameContent(former, v.Version)
	})
}

// offerEarlierContent finds the newest content before the version at a position.
func (r *Reverter) offerEarlierContent(ctx context.Context, k *damagedKey, at int, u *Unreadable) error {
	if k.obstacle != nil {
		return k.obstacle
	}
	older := k.versions[at+1:]
	next := slices.IndexFunc(older, func(v examined) bool { return v.Live() && !v.lost })
	err := r.offerFormer(ctx, k, u, func(former keytxn.Version) bool {
		if bytes.Compare(former.Row.Version, u.lost.Row.Version) >= 0 {
			return false
		}
		// A former version with an id was deleted on purpose, so any that the key still has is better.
		return next < 0 || former.Row.NullVersion && bytes.Compare(former.Row.Version, older[next].Row.Version) > 0
	})
	if err != errNotKept || next < 0 {
		return err
	}
	if !older[next].readable {
		return errOffline
	}
	u.offer(older[next].Version)
	u.uncovers = k.versions[at].removable && !slices.ContainsFunc(older[:next], func(v examined) bool { return v.Row.DeleteMarker })
	return nil
}

// offerFormer offers the newest of some former versions that is not lost. It does not pass over one that may
// become usable, because a revert ends the protection of the key's garbage.
func (r *Reverter) offerFormer(ctx context.Context, k *damagedKey, u *Unreadable, suits func(keytxn.Version) bool) error {
	for _, former := range k.former {
		if !suits(former) {
			continue
		}
		readable, lost := r.evidence.Examine(ctx, k.bucket, k.key, former.Extents)
		switch {
		case lost:
			continue
		case !readable:
			return errOffline
		case !r.opens(ctx, u, former):
			return errKeyMissing
		}
		u.offer(former)
		return nil
	}
	return errNotKept
}

// opens reports whether gateways can decrypt a former version. No rewrap has reached its row, so its key may
// have been removed.
func (r *Reverter) opens(ctx context.Context, u *Unreadable, former keytxn.Version) bool {
	was, is := former.Row.Encryption, u.lost.Row.Encryption
	if was.GetMode() == is.GetMode() && was.GetKeyId() == is.GetKeyId() {
		return true
	}
	if bytes.Equal(former.Row.Version, u.lost.Row.Version) && sameWrite(former, u.lost) {
		return true
	}
	value, err := row.Encode(former.Row)
	return err == nil && r.evidence.Opens(ctx, meta.Row{Key: row.Slot{Bucket: u.bucket}.Object(u.key), Value: value})
}
