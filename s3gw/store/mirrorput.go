package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/gate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

// How a site stores the versions of the other one. Small content comes with its version. Other
// content is staged first, as the parts of an upload: rows must refer to stripes within an hour,
// and an interrupted transfer continues with the next part.

// errLacking says that a version cannot be stored without its content.
var errLacking = errors.New("the content is missing")

// arrival is a version on its way in.
type arrival struct {
	*VersionState
	row *row.Object
	// stored is the content, if it came with the version.
	stored *received
	// lacks is the result: the positions of the parts that must be sent.
	lacks []int
}

func newArrival(v *VersionState) (*arrival, error) {
	a := &arrival{VersionState: v, row: &row.Object{}}
	if err := row.Decode(nil, v.Row, a.row); err != nil {
		return nil, err
	}
	numbers := map[uint32]bool{}
	for _, p := range v.Parts {
		if numbers[stagedNumber(p)] || p.Number > PartsMax {
			return nil, invalid("the part number %d", p.Number)
		}
		numbers[stagedNumber(p)] = true
	}
	if len(a.row.Version) != len(VersionID{}) {
		return nil, invalid("a version id of %d bytes", len(a.row.Version))
	}
	return a, nil
}

func (a *arrival) id() VersionID { return VersionID(a.row.Version) }

// upload is the id of the upload that stages the content. Replicas of two keys can have one version id.
func (a *arrival) upload() VersionID {
	id := a.id()
	binary.BigEndian.PutUint64(id[8:], xxh3.Hash(append(append([]byte(a.Key), a.row.Version...), a.row.EtagMd5...)))
	return id
}

// stagedNumber is a part's number in an upload, which has no part 0.
func stagedNumber(p StoredPart) uint32 { return max(p.Number, 1) }

// sameContent reports whether a row of the same id has the arrival's content.
func (a *arrival) sameContent(m *row.Object) bool {
	return m != nil && m.Bytes == a.row.Bytes && bytes.Equal(m.EtagMd5, a.row.EtagMd5) && m.EtagParts == a.row.EtagParts &&
		m.DeleteMarker == a.row.DeleteMarker && m.Encryption.GetMode() == a.row.Encryption.GetMode()
}

// Put makes a standby's version equal to the primary's, which exists. content is nil, or that of
// the only part. If the content is needed and was not staged, nothing changes, and the result has
// the positions of the missing parts. Errors: ErrNoSuchBucket.
func (m *Mirror) Put(ctx context.Context, session uint64, v *VersionState, content io.Reader) (lacks []int, err error) {
	return m.arrive(ctx, gate.Pass{Writer: gate.Primary, Session: session}, v, content, func(ch *change, a *arrival) error {
		found, err := ch.version(ctx, a.id())
		switch {
		case err != nil:
			return err
		case found.row == nil:
			if err := ch.spareNull(ctx, a); err != nil || ch.prepares {
				return err
			}
			return ch.insert(ctx, a)
		case !a.sameContent(found.row), a.row.NullVersion && !found.row.NullVersion:
			return ch.evict(ctx, found)
		case a.stored != nil:
			return errIdle
		}
		return ch.update(found, a.row)
	})
}

// spareNull keeps a null version that was deleted, and that the arrival would replace at a standby.
// The version waits under its id for Purge, so later writes to the key leave it alone. If anything
// changes, the caller decides again.
func (ch *change) spareNull(ctx context.Context, a *arrival) error {
	if !a.row.NullVersion {
		return nil
	}
	old, err := ch.subject(ctx, VersionID{})
	if err != nil || old.row == nil || old.row.DeleteMarker {
		return err
	}
	// A bucket without versioning has no place for a second version.
	if waits := doomed(old.row) && ch.versioning != row.Bucket_NEVER; !waits && !a.row.DeleteMarker {
		return nil
	}
	next := proto.CloneOf(old.row)
	if !doomed(next) {
		ch.doom(next, ch.at)
	}
	next.NullVersion, ch.prepares = false, true
	return ch.replace(old, next)
}

// ReplaceContent gives a version the content that was staged for it, in place of one that is
// damaged. Nothing else of it changes, so no lock forbids that. The result is that of Put.
func (m *Mirror) ReplaceContent(ctx context.Context, pass gate.Pass, v *VersionState) (lacks []int, err error) {
	return m.arrive(ctx, pass, v, nil, func(ch *change, a *arrival) error {
		found, at, err := ch.versionAt(ctx, a.id())
		if err == errNothing || err == nil && !a.sameContent(found.row) {
			return ErrNoSuchVersion
		} else if err != nil {
			return err
		}
		extents, err := ch.content(ctx, a)
		if err != nil {
			return err
		}
		next := proto.CloneOf(found.row)
		if len(next.Manifest) > 0 {
			ch.Deletes = append(ch.Deletes, ch.sl.Manifest(next.Manifest))
		}
		ch.replica = &Replica{} // the manifest gets an id of its own
		if err := ch.setContent(next, extents, a.Sums, a.Salts); err != nil {
			return err
		}
		ch.bounded, ch.unrecorded = false, true
		return errors.Join(throwAway(&ch.Txn, ch.sl, ch.key, found.extents, ch.at), ch.store(at, next))
	})
}

// arrive receives the content, if any, and commits what fn decides.
func (m *Mirror) arrive(ctx context.Context, pass gate.Pass, v *VersionState, content io.Reader, fn func(*change, *arrival) error) ([]int, error) {
	a, err := newArrival(v)
	if err != nil {
		return nil, err
	}
	b, err := m.bucket(ctx, v.Object)
	if err != nil {
		return nil, err
	}
	r := received{}
	if content != nil {
		if len(v.Parts) != 1 {
			return nil, invalid("content for %d parts", len(v.Parts))
		}
		if r, err = m.receive(ctx, b, a, v.Parts[0], content); err != nil {
			return nil, err
		}
		a.stored = &r
	}
	used := false
	err = m.s.commitConfirmed(ctx, b, v.Key, r.extents, r.began, func(ctx context.Context) error {
		for again := true; again; {
			err := m.change(ctx, pass, v.Object, func(ch *change) error {
				a.lacks = nil
				err := fn(ch, a)
				used, again = err == nil && ch.inserted, err == nil && ch.prepares
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil || !used {
		m.s.release(ctx, b, v.Key, r.extents, err)
	}
	if err == errLacking {
		return a.lacks, nil
	}
	return nil, err
}

// receive stores a part as it comes. content fails instead of ending if it is not intact.
func (m *Mirror) receive(ctx context.Context, b *bucket, a *arrival, p StoredPart, content io.Reader) (received, error) {
	formed, err := m.s.formed()
	if err != nil {
		return received{}, err
	}
	req := wire.WriteRequest{Bucket: b.ID, Key: a.Key, Part: p.Number, Bytes: int64(p.Bytes), Epoch: formed.Epoch, Ack: b.ack(), Class: writeClass(formed, classOf(a.row))}
	if a.row.Encryption != nil {
		req.TagBytes = uint8(sse.SealedBytes(wire.TagInterval) - wire.TagInterval)
	}
	r := received{began: m.s.moment()}
	x, err := m.s.stripes.WriteStripes(ctx, req, content)
	if err != nil {
		return r, err
	}
	r.extents, r.at = []ashlar.Extent{x}, time.Now().Round(0)
	rest, err := io.Copy(io.Discard, content)
	if err == nil && (rest != 0 || x.Bytes != p.Bytes) {
		err = errBodyLength
	}
	if err != nil {
		m.s.discard(ctx, b, a.Key, r.extents)
	}
	return r, err
}

// Stage stores a part of a version, by its position. No client can read it. Errors: ErrNoSuchBucket.
func (m *Mirror) Stage(ctx context.Context, v *VersionState, i int, content io.Reader) error {
	a, err := newArrival(v)
	if err != nil {
		return err
	}
	if i < 0 || i >= len(v.Parts) {
		return invalid("part %d of %d", i, len(v.Parts))
	}
	b, err := m.bucket(ctx, v.Object)
	if err != nil {
		return err
	}
	r, err := m.receive(ctx, b, a, StoredPart{stagedNumber(v.Parts[i]), v.Parts[i].Bytes}, content)
	if err != nil {
		return err
	}
	err = m.s.commitConfirmed(ctx, b, v.Key, r.extents, r.began, func(ctx context.Context) error {
		return m.s.located(ctx, b, func(b *bucket) error { return m.commitStaged(ctx, b, a, &r) })
	})
	if err != nil {
		m.s.release(ctx, b, v.Key, r.extents, err)
	}
	return err
}

func (m *Mirror) commitStaged(ctx context.Context, b *bucket, a *arrival, r *received) error {
	sl, x, now := b.slotOf(a.Key), r.extents[0], m.s.now()
	uploadKey, partKey := sl.Upload(a.Key, a.upload()), sl.Part(a.upload(), uint16(x.Part))
	ch := &change{sl: sl}
	ch.Conds = []meta.Cond{{Key: sl.Header(row.KindOpen), Kind: meta.CondExists}, {Key: partKey, Kind: meta.CondAbsent}, {Key: uploadKey, Kind: meta.CondExists}}
	upload, err := m.s.getIn(ctx, sl, uploadKey)
	if err != nil {
		return err
	}
	if upload == nil {
		ch.Conds[2].Kind = meta.CondAbsent
		ch.add(row.CountUploads, 1)
		task := a.Object
		task.Version = a.upload()
		ch.Puts = append(ch.Puts, task.Task(gate.SortUpload, now))
		if err := ch.store(uploadKey, &row.Upload{Format: row.Format, StartedNs: now.UnixNano(), Owner: a.row.Owner}); err != nil {
			return err
		}
	}
	ch.add(row.CountPartBytes, int64(x.Bytes))
	part := &row.Part{Format: row.Format, Key: []byte(a.Key), Bytes: x.Bytes, ModifiedNs: now.UnixNano(), Md5: make([]byte, 16), Extents: row.FromExtents(r.extents)}
	if err := errors.Join(r.fresh(), ch.store(partKey, part)); err != nil {
		return err
	}
	return m.s.commitCopied(ctx, b, sl, a.Key, &ch.Txn)
}

// Unstage drops what was staged under the upload of a task, if it is still there.
func (m *Mirror) Unstage(ctx context.Context, task gate.Object) error {
	err := m.s.AbortUpload(ctx, task.Bucket, task.Key, task.Version.String())
	if errors.Is(err, ErrNoSuchUpload) || errors.Is(err, ErrNoSuchBucket) {
		return nil
	}
	return err
}

// content returns the extents of an arrival, and adds to the transaction that they are staged no more.
func (ch *change) content(ctx context.Context, a *arrival) ([]ashlar.Extent, error) {
	if a.stored != nil {
		return a.stored.extents, a.stored.fresh()
	}
	staged := map[uint32]storedPart{}
	up, err := ch.s.findUpload(ctx, ch.of, ch.key, a.upload().String())
	if err == nil {
		err = ch.s.eachPart(ctx, ch.sl, up.id, 0, meta.ScanRowsMax, func(p storedPart) bool {
			staged[uint32(p.Number)] = p
			return true
		})
	}
	if err != nil && err != ErrNoSuchUpload {
		return nil, err
	}
	var extents []ashlar.Extent
	for i, want := range a.Parts {
		switch p, ok := staged[stagedNumber(want)]; {
		case want.Bytes == 0:
			extents = append(extents, ashlar.Extent{Part: want.Number})
		case !ok:
			a.lacks = append(a.lacks, i)
		default:
			extents = append(extents, p.extent())
			ch.Conds = append(ch.Conds, meta.Cond{Key: p.key, Kind: meta.CondVersion, Version: p.version})
			ch.Deletes = append(ch.Deletes, p.key)
			ch.add(row.CountPartBytes, -int64(p.Bytes))
		}
	}
	if a.lacks != nil {
		return nil, errLacking
	}
	if up != nil {
		return extents, ch.endUpload(up, &row.Done{Aborted: true})
	}
	return extents, nil
}

// insert puts a version where its id belongs. A null version replaces the key's other one.
func (ch *change) insert(ctx context.Context, a *arrival) error {
	m, cur := proto.CloneOf(a.row), ch.cur.row
	if err := ch.sealHere(ctx, m.Encryption, a.DataKey); err != nil {
		return err
	}
	before := ch.Txn
	extents, err := ch.content(ctx, a)
	if err != nil {
		return err
	}
	onTop := bytes.Compare(m.Version, cur.GetVersion()) > 0
	if !onTop && m.NullVersion && (cur.NullVersion || len(cur.NullAt) > 0) {
		old, err := ch.subject(ctx, VersionID{})
		if err != nil {
			return err
		}
		if old.row == cur || bytes.Compare(old.row.GetVersion(), m.Version) > 0 { // a clock was set back, or a site has
			ch.Txn, ch.rows = before, nil
			return ch.evict(ctx, old)
		}
	}
	if onTop {
		err = ch.displace(ctx, m)
	} else {
		err = ch.makeSpaceBelow(ctx, m)
	}
	if err == nil {
		ch.replica = &Replica{} // the manifest gets an id of its own
		err = ch.setContent(m, extents, a.Sums, a.Salts)
	}
	if err == nil && !m.NullVersion {
		err = ch.allowVersions()
	}
	if err != nil {
		return err
	}
	ch.bounded, ch.inserted = false, true
	ch.Deletes = append(ch.Deletes, ch.of.objectOf(ch.key, m).TombstoneKey())
	if ch.tally(m, onTop, 1); onTop {
		return ch.storeCurrent(m)
	}
	return ch.store(ch.sl.OldObject(ch.key, VersionID(m.Version)), m)
}

// allowVersions marks a partition that gets a version before its bucket's record says that it has any.
func (ch *change) allowVersions() error {
	if ch.versioning != row.Bucket_NEVER {
		return nil
	}
	return ch.store(ch.sl.Mark(row.MarkVersioned), &row.Mark{Format: row.Format})
}

// sealHere seals a data key with this site's keys. SSE-KMS uses the key of the same name, or else the default.
func (ch *change) sealHere(ctx context.Context, e *row.Encryption, dataKey []byte) error {
	if e == nil || e.Mode == row.Encryption_SSE_C {
		return nil
	}
	if len(dataKey) != len(sse.Key{}) {
		return invalid("a data key of %d bytes", len(dataKey))
	}
	asked, data, began := &Encryption{Mode: encryptions[e.Mode]}, sse.Key(dataKey), time.Now()
	names := []string{""}
	if asked.Mode == SSEKMS {
		names = []string{e.KeyId, ""}
	}
	for _, asked.KeyID = range names {
		if ch.s.keys == nil {
			break
		}
		used, sealed, err := ch.s.keys.Seal(ctx, asked.Mode, asked.KeyID, data, sealedFor(ch.of.ID, ch.key))
		if errors.Is(err, ErrNoSuchEncryptionKey) {
			continue
		}
		if err != nil {
			return err
		}
		setSeal(e, e.KeyNamed, used, sealed)
		return ch.s.renewSeal(ctx, ch.of, ch.key, asked, e, &data, began)
	}
	return fmt.Errorf("%w: add one for %s to the keyring of the receiving site", ErrNoSuchEncryptionKey, asked.Mode)
}

// evict removes a version that is in the way of another. The caller then decides again.
func (ch *change) evict(ctx context.Context, found current) error {
	ch.bypass, ch.prepares = true, true
	_, err := ch.deleteVersion(ctx, versionOf(found.row), Conditions{})
	return err
}

// update gives a version the attributes of want. It shortens no compliance retention.
func (ch *change) update(found current, want *row.Object) error {
	m, old := proto.CloneOf(want), found.row
	m.Format, m.Extents, m.Manifest, m.NullAt, m.DueNs, m.Encryption = old.Format, old.Extents, old.Manifest, old.NullAt, old.DueNs, old.Encryption
	own, wanted := lock(old.Lock, old.ModifiedNs), lock(m.Lock, m.ModifiedNs)
	if own.Mode == Compliance && own.Until.After(ch.at) && (wanted.Mode != Compliance || wanted.Until.Before(own.Until)) {
		m.Lock = rowLock(joinLocks(wanted, Lock{Mode: own.Mode, Until: own.Until}, ch.at))
	}
	if proto.Equal(agreed(m), agreed(old)) {
		return errIdle
	}
	return ch.replace(found, m)
}

// replace writes the row of a version again. A null version may lose that name, and keep its id.
func (ch *change) replace(found current, m *row.Object) error {
	named := found.row.NullVersion && !m.NullVersion
	if named {
		if err := ch.allowVersions(); err != nil {
			return err
		}
	}
	at := ch.sl.OldObject(ch.key, VersionID(m.Version))
	switch {
	case found.row == ch.cur.row:
		return ch.storeCurrent(m)
	case named:
		top := proto.CloneOf(ch.cur.row)
		top.NullAt = nil
		return errors.Join(ch.storeCurrent(top), ch.store(at, m))
	}
	return ch.changeOther(at, m)
}

// Doom notes at a standby that the primary deleted a version at a time. The version stays until
// Purge. Errors: ErrNoSuchBucket.
func (m *Mirror) Doom(ctx context.Context, session uint64, o gate.Object, at time.Time) error {
	return m.change(ctx, gate.Pass{Writer: gate.Primary, Session: session}, o, func(ch *change) error {
		found, err := ch.subject(ctx, o.Version)
		if err != nil {
			return err
		}
		if found.row == nil { // a primary that is restored may have it again
			ch.Puts = append(ch.Puts, o.Tombstone(ch.at))
			return nil
		}
		if doomed(found.row) {
			return errIdle
		}
		next := proto.CloneOf(found.row)
		ch.doom(next, at)
		ch.Puts = append(ch.Puts, o.Tombstone(ch.at))
		return ch.replace(found, next)
	})
}

// doom marks a row as deleted at a time, and adds the task for Purge. The caller stores the row.
func (ch *change) doom(m *row.Object, at time.Time) {
	if m.Replication == nil {
		m.Replication = &row.Replication{}
	}
	m.Replication.DoomedNs = at.UnixNano()
	named := ch.of.objectOf(ch.key, m)
	ch.Puts = append(ch.Puts, named.Task(gate.SortRemoval, at), named.Tombstone(ch.at))
}

// Doomed reports whether Purge would find the version of a task. Errors: ErrNoSuchBucket.
func (m *Mirror) Doomed(ctx context.Context, task gate.Entry) (doomed bool, err error) {
	err = m.change(ctx, gate.Pass{}, task.Object, func(ch *change) error {
		found, err := ch.version(ctx, task.Object.Version)
		if err != nil {
			return err
		}
		doomed = found.row.GetReplication().GetDoomedNs() == task.At.UnixNano()
		return errIdle
	})
	return doomed, err
}

// Purge ends a task of Doom. With remove, the version is deleted; only a compliance retention
// prevents that, with ErrLocked. Without, it stays, and a conflict says so. The copy of a deleted
// bucket loses nothing.
func (m *Mirror) Purge(ctx context.Context, session uint64, task gate.Entry, remove bool) error {
	o := task.Object
	if name, err := renamed(ctx, m.s.get, o.BucketID); err != nil {
		return err
	} else if name != "" {
		o.Bucket = name
	}
	b, err := m.s.lookupFresh(ctx, o.Bucket)
	if err == ErrNoSuchBucket || err == nil && b.ID != o.BucketID {
		return nil
	} else if err != nil {
		return err
	}
	err = m.s.mutate(ctx, b, o.Key, func(ch *change) error {
		ch.pass = gate.Pass{Writer: gate.Primary, Session: session}
		found, err := ch.version(ctx, o.Version)
		if err != nil {
			return err
		}
		if found.row.GetReplication().GetDoomedNs() != task.At.UnixNano() {
			return errIdle
		}
		if remove && !b.local() {
			ch.bypass, ch.released = true, true
			_, err := ch.deleteVersion(ctx, versionOf(found.row), Conditions{})
			return err
		}
		next := proto.CloneOf(found.row)
		next.Replication.DoomedNs = 0
		ch.Deletes = append(ch.Deletes, o.TombstoneKey())
		if !b.local() {
			if err := ch.reportDeletion(found.row); err != nil {
				return err
			}
		}
		return ch.replace(found, next)
	})
	if err == errIdle {
		return nil
	}
	return err
}

func (ch *change) reportDeletion(m *row.Object) error {
	c := ch.conflict(replication.ConflictDeletion, m.Version)
	c.Current, c.Detail = conflictVersion(m, false), "the former primary deleted the key or this version; it was kept"
	return report(&ch.Txn, c)
}
