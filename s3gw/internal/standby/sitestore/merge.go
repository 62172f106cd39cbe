package sitestore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/replication/replicastore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// How a primary takes the versions of a former one, and how an operator overrules the result.

// Witness is what a former primary knew of the primary's versions that conflict with one of its own.
type Witness struct {
	// Has are those that it has, and Dropped those that it had and has deleted or replaced.
	Has, Dropped []row.VersionID
}

func (w *Witness) knew(m *row.Object) bool {
	return m == nil || slices.Contains(w.Has, row.VersionID(m.Version)) || w.dropped(m)
}

func (w *Witness) dropped(m *row.Object) bool {
	return slices.Contains(w.Dropped, row.VersionID(m.Version))
}

// MergeResult says what a primary still needs to merge a version. If Rivals and Lacks are empty, the merge is done.
type MergeResult struct {
	// Rivals are the versions for which it needs a Witness.
	Rivals []row.VersionID `json:",omitempty"`
	// Lacks are the positions of missing parts, as for Put.
	Lacks []int `json:",omitempty"`
	// Named says that a null version is kept under its id. The former primary must then call Name.
	Named bool `json:",omitempty"`
}

// Merge takes a version of a former primary, or its absence. It deletes nothing, except a null
// version that a client has overwritten knowingly, and it brings back nothing that was deleted here.
// witness is nil until the result has named rivals. Errors: ErrNoSuchBucket.
func (m *Mirror) Merge(ctx context.Context, how writegate.Merge, v *VersionState, witness *Witness, content io.Reader) (result MergeResult, err error) {
	pass := writegate.Pass{Writer: writegate.Returning}
	if v.Row == nil {
		err = m.change(ctx, pass, v.Object, func(ch *keytxn.Change) error {
			found, err := subject(ctx, ch, v.Version)
			switch {
			case err != nil:
				return err
			case found.Row == nil: // the former primary may be restored, and have it again
				ch.Puts = append(ch.Puts, v.Tombstone(ch.At))
				return nil
			case v.Version != row.VersionID{}:
				return keepDeleted(ch, found, proto.CloneOf(found.Row))
			case witness == nil: // it may have deleted another null version than this one
				result.Rivals = []row.VersionID{row.VersionID(found.Row.Version)}
				return storeerr.ErrIdle
			case witness.dropped(found.Row):
				return keepDeleted(ch, found, proto.CloneOf(found.Row))
			}
			c := replicastore.NewConflict(ch, replication.ConflictDeletion, found.Row.Version)
			c.Current, c.Unseen = replicastore.ConflictVersion(found.Row, false), true
			c.Detail = "the former primary deleted the key, but may never have had this version; it was kept"
			return replicastore.Report(&ch.Txn, c)
		})
		return result, err
	}
	wasNull := v.Version == row.VersionID{}
	merge := func(ch *keytxn.Change, a *arrival) error {
		result.Named = false
		found, err := versionOrNone(ctx, ch, a.id())
		if err != nil {
			return err
		}
		if found.Row != nil {
			result.Named = wasNull && !found.Row.NullVersion
			return m.s.mergeAttributes(ctx, ch, how, found, a, m.narrow[settingACL])
		}
		if dropped, err := m.s.hasRow(ctx, ch, ch.Bucket.ObjectOf(ch.Key, a.row).TombstoneKey()); err != nil {
			return err
		} else if dropped {
			return storeerr.ErrIdle
		}
		var null keytxn.Version
		if a.row.NullVersion {
			if null, err = subject(ctx, ch, row.VersionID{}); err != nil {
				return err
			}
		} else if cur := ch.Current.Row; witness != nil && cur.GetNullVersion() && !cur.DeleteMarker && !witness.knew(cur) {
			null = ch.Current // the arrival may hide it, and the next write would then replace it unseen
		}
		if witness == nil && ch.Current.Row != nil {
			result.Rivals = []row.VersionID{row.VersionID(ch.Current.Row.Version)}
			if null.Row != nil {
				result.Rivals = append(result.Rivals, row.VersionID(null.Row.Version))
			}
			return storeerr.ErrIdle
		}
		if a.row.NullVersion && null.Row != nil && null.Row == ch.Current.Row && !witness.knew(null.Row) && a.isDuplicateOf(null.Row) {
			return skipDuplicate(ch, a, null.Row)
		}
		// A null delete marker is a permanent deletion of the version that it has replaced.
		deleted := null.Row != nil && witness.dropped(null.Row) && (a.row.DeleteMarker || how.Keeps) && !null.Row.DeleteMarker
		if deleted || null.Row != nil && !witness.dropped(null.Row) { // both keep their content, under their ids
			if err := m.allowNamed(ctx, ch); err != nil {
				return err
			}
			named := proto.CloneOf(null.Row)
			named.NullVersion, ch.Prepares = false, true
			if deleted {
				return keepDeleted(ch, null, named)
			}
			return replace(ch, null, named)
		}
		if !a.row.NullVersion { // an earlier merge may have named it
			if err := m.allowNamed(ctx, ch); err != nil {
				return err
			}
		}
		if err := m.s.reportRival(ctx, ch, how, a, witness); err != nil {
			return err
		}
		// A site that was filled again has no tombstones from before. It had heard of this write, so
		// the version was deleted, unless the clock of the site that went back in time is wrong.
		if !how.Trusted && rowconv.FromNS(a.row.ModifiedNs).Before(how.Known) {
			c := replicastore.NewConflict(ch, replication.ConflictDeletion, a.row.Version)
			c.Current, c.Detail = replicastore.ConflictVersion(a.row, true), "only a restored site had this version, which was probably deleted since; it was kept"
			if err := replicastore.Report(&ch.Txn, c); err != nil {
				return err
			}
		}
		if !wasNull {
			if err := m.s.reportDeletedEarly(ctx, ch, a); err != nil {
				return err
			}
		}
		result.Named = wasNull && !a.row.NullVersion
		return m.s.insert(ctx, ch, a)
	}
	result.Lacks, err = m.arrive(ctx, pass, v, content, merge)
	return result, err
}

// isDuplicateOf reports whether the received version has the same content and metadata as m. That happens
// when a client retries at the new primary a write that the former one had not sent.
func (a *arrival) isDuplicateOf(m *row.Object) bool {
	if m.DeleteMarker || !a.sameAttributes(m) {
		return false
	}
	if m.Encryption.GetMode() == row.Encryption_SSE_KMS && a.row.Encryption.GetMode() == row.Encryption_SSE_KMS { // each has an ETag of its own
		return m.Bytes == a.row.Bytes && m.Checksum != nil && proto.Equal(m.Checksum, a.row.Checksum)
	}
	return a.sameContent(m)
}

// skipDuplicate ends the merge of a version that the primary has a duplicate of. It is a conflict only
// if both writes had conditions: two clients may then assume that they hold a lock.
func skipDuplicate(ch *keytxn.Change, a *arrival, own *row.Object) error {
	if !a.row.Replication.GetConditional() || !own.Replication.GetConditional() {
		return storeerr.ErrIdle
	}
	c := replicastore.NewConflict(ch, replication.ConflictWrite, a.row.Version)
	c.Conditional, c.Detail = true, "both sites wrote the same content"
	return replicastore.Report(&ch.Txn, c)
}

// reportDeletedEarly reports an arrival that a client has deleted here by its id, before it came.
func (s *Site) reportDeletedEarly(ctx context.Context, ch *keytxn.Change, a *arrival) error {
	if logged, err := s.hasRow(ctx, ch, writegate.Subject{Object: a.Object}.LogKey()); !logged {
		return err
	}
	c := replicastore.NewConflict(ch, replication.ConflictDeletion, a.row.Version)
	c.Current, c.Detail = replicastore.ConflictVersion(a.row, true), "this version was deleted at the primary before it arrived there; it was kept"
	return replicastore.Report(&ch.Txn, c)
}

// allowNamed suspends versioning in a bucket that never had it, so that a key can have versions with ids.
func (m *Mirror) allowNamed(ctx context.Context, ch *keytxn.Change) error {
	if ch.Bucket.Row.Versioning != row.Bucket_NEVER {
		return nil
	}
	return m.with(ch.Options()).keepVersions(ctx, ch.BucketName, row.Bucket_SUSPENDED)
}

// Name makes a former primary keep a null version under its id, as the primary does. Otherwise the
// key's next null version could arrive first, and replace it. Errors: ErrNoSuchBucket.
func (m *Mirror) Name(ctx context.Context, session uint64, v *VersionState) error {
	a, err := newArrival(v)
	if err != nil {
		return err
	}
	return m.change(ctx, writegate.Pass{Writer: writegate.Primary, Session: session}, v.Object, func(ch *keytxn.Change) error {
		found, err := versionOrNone(ctx, ch, a.id())
		if err != nil {
			return err
		}
		if !found.Row.GetNullVersion() {
			return storeerr.ErrIdle
		}
		named := proto.CloneOf(found.Row)
		named.NullVersion = false
		// The entry of the null version no longer leads to it. A primary that forgets this merge must get it again.
		ch.Puts = append(ch.Puts, writegate.Subject{Object: ch.Bucket.SubjectOf(ch.Key, named)}.Changed(ch.At))
		return replace(ch, found, named)
	})
}

// reportRival reports an arrival whose writer did not know what this site has done to the key. A
// key has one such conflict in a term, with the latest version of each site.
func (s *Site) reportRival(ctx context.Context, ch *keytxn.Change, how writegate.Merge, a *arrival, witness *Witness) error {
	c, cur := replicastore.NewConflict(ch, replication.ConflictWrite, how.Term), ch.Current.Row
	earlier, err := s.DB.Get(ctx, ch.Partition.Shard, writegate.Key(writegate.SortConflict, []byte(c.ID)...))
	if err != nil {
		return err
	}
	var ours, theirs *replication.ConflictVersion
	if earlier != nil {
		if err := json.Unmarshal(earlier.Value, c); err != nil {
			return ashlar.E("store: conflict", c.ID, ashlar.Corrupt, err)
		}
		ours, theirs = c.Other, c.Current
		if !theirs.Remote {
			ours, theirs = theirs, ours
		}
	}
	switch {
	case !witness.knew(cur) && (theirs == nil || theirs.ID != row.VersionID(cur.Version).String()):
		ours, c.Conditional = replicastore.ConflictVersion(cur, false), c.Conditional || cur.Replication.GetConditional()
	case earlier != nil:
	case !a.row.NullVersion || a.row.DeleteMarker || cur.GetNullVersion() || len(cur.GetNullAt()) > 0:
		return nil
	case how.Keeps && cur != nil && witness.dropped(cur): // the merge has just kept what the arrival replaces
		return nil
	default:
		if deleted, err := s.deletedNull(ctx, ch, how); !deleted {
			return err
		}
		c.Detail = "the key was deleted, and one site had this version"
	}
	if ours != nil && !ours.Null && ch.Versioning != row.Bucket_NEVER {
		a.row.NullVersion = false // or the next write would replace it
	}
	if theirs == nil || theirs.ID < a.id().String() {
		theirs = replicastore.ConflictVersion(a.row, true)
	}
	c.Current, c.Other = theirs, ours
	if ours != nil && ours.ID > theirs.ID {
		c.Current, c.Other = ours, theirs
	}
	c.Conditional = c.Conditional || a.row.Replication.GetConditional()
	return replicastore.Report(&ch.Txn, c)
}

// deletedNull reports whether the key had a null version lately: a client of this site has deleted
// it, or the other site did before it went back in time.
func (s *Site) deletedNull(ctx context.Context, ch *keytxn.Change, how writegate.Merge) (bool, error) {
	null := writegate.Object{BucketID: ch.Bucket.ID, Key: ch.Key}
	if logged, err := s.hasRow(ctx, ch, writegate.Subject{Object: null}.LogKey()); logged || err != nil || how.Trusted {
		return logged, err
	}
	return s.hasRow(ctx, ch, null.TombstoneKey())
}

// mergeAttributes takes the tags and grants of a version that both sites have, unless both have
// changed them: then it keeps the grants that both give. The version gets the protection of both locks.
func (s *Site) mergeAttributes(ctx context.Context, ch *keytxn.Change, how writegate.Merge, found keytxn.Version, a *arrival, narrow Narrow) error {
	old, next := found.Row, proto.CloneOf(found.Row)
	theirs := rowconv.LockOf(a.row.Lock, a.row.ModifiedNs)
	joined := rowconv.JoinLocks(rowconv.LockOf(old.Lock, old.ModifiedNs), theirs, ch.At)
	sameTags := rowconv.CompareTags(old.Attributes.GetTags(), a.row.Attributes.GetTags()) == 0 && bytes.Equal(old.Acl, a.row.Acl)
	if old.DeleteMarker || sameTags && proto.Equal(old.Lock, a.row.Lock) {
		return storeerr.ErrIdle
	}
	changed, err := s.hasRow(ctx, ch, writegate.Subject{Object: ch.Bucket.SubjectOf(ch.Key, old)}.LogKey())
	if err != nil {
		return err
	}
	take := how.Trusted && !changed
	next.Lock = rowconv.RowLock(joined)
	if take {
		if next.Attributes == nil {
			next.Attributes = &row.Attributes{}
		}
		next.Attributes.Tags, next.Acl = a.row.Attributes.GetTags(), a.row.Acl
	} else if !bytes.Equal(old.Acl, a.row.Acl) {
		next.Acl = narrow(ch.BucketName, cmp.Or(old.Owner, ch.Bucket.Owner), old.Acl, a.row.Acl)
	}
	if weaker := !proto.Equal(next.Lock, rowconv.RowLock(theirs)); weaker || !take && !sameTags {
		c := replicastore.NewConflict(ch, replication.ConflictAttributes, old.Version, how.Term)
		c.Current, c.Other = replicastore.ConflictVersion(old, false), replicastore.ConflictVersion(old, true)
		c.Current.Tags, c.Current.ACL, c.Other.Tags, c.Other.ACL = rowconv.Tags(next.Attributes.GetTags()), next.Acl, rowconv.Tags(a.row.Attributes.GetTags()), a.row.Acl
		c.Detail = "the sites gave the version other tags or grants"
		if weaker {
			c.Detail = "the former primary had a weaker lock, or other tags or grants; the stronger lock applies"
		}
		if !take {
			c.Withheld = replication.Withheld(settingACL, string(old.Acl), string(a.row.Acl), string(next.Acl))
		}
		if err := s.reportAgain(ctx, &ch.Txn, ch.Partition.Shard, c); err != nil {
			return err
		}
	}
	return replace(ch, found, next)
}

// ErrNoChoice says that a conflict has no other side that could be put in force.
var ErrNoChoice = errors.New("this conflict has nothing to choose: repeat the change yourself if you want it, and dismiss the conflict")

// ErrChoiceDestroys says that the other side of a conflict would take the place of a null version.
var ErrChoiceDestroys = errors.New("the choice would destroy the key's null version, which the other site may never have had")

// Choose puts the other side of a conflict in force, as a client would. A write is repeated as a
// new version. It destroys only a version that the other site has deleted. Errors: ErrNoChoice,
// ErrChoiceDestroys, ErrNoSuchBucket, ErrNoSuchVersion, ErrLocked, and ErrPreconditionFailed if the
// key has changed since.
func (m *Mirror) Choose(ctx context.Context, c *replication.Conflict) error {
	if c.Current == nil {
		return ErrNoChoice
	}
	if c.Unseen {
		return ErrChoiceDestroys
	}
	if _, err := m.s.Catalog.Gates.Admit(ctx, metadb.DirectoryShard, &writegate.Write{}); err != nil { // before any content is copied
		return err
	}
	b, err := m.s.Catalog.LookupFresh(ctx, c.Bucket)
	if err != nil {
		return err
	}
	prevailed, _ := row.ParseVersionID(c.Current.ID)
	o := writegate.Object{Bucket: b.Name, BucketID: b.ID, Key: c.Key, Version: prevailed}
	mayCover := func(ch *keytxn.Change) error {
		if !bytes.Equal(ch.Current.Row.GetVersion(), prevailed[:]) {
			return storeerr.ErrPreconditionFailed
		}
		null, err := subject(ctx, ch, row.VersionID{})
		if err != nil || rowconv.VersioningEnabled(ch.Versioning) || null.Row == nil || null.Row.DeleteMarker {
			return err
		}
		if c.Other != nil && c.Other.ID == row.VersionID(null.Row.Version).String() { // its own copy replaces it
			return nil
		}
		return ErrChoiceDestroys
	}
	if c.Kind == replication.ConflictWrite && c.Other != nil && !c.Other.DeleteMarker {
		o.Version, _ = row.ParseVersionID(c.Other.ID)
		return m.repeat(ctx, o, mayCover)
	}
	return m.change(ctx, writegate.Pass{}, o, func(ch *keytxn.Change) error {
		if c.Kind == replication.ConflictWrite {
			if err := mayCover(ch); err != nil {
				return err
			}
			_, err := ch.DeleteCurrent(ctx, b.Owner)
			return err
		}
		found, err := versionOrNone(ctx, ch, prevailed)
		switch {
		case err != nil:
			return err
		case found.Row == nil:
			return storeerr.ErrNoSuchVersion
		case c.Kind == replication.ConflictDeletion:
			_, err := ch.DeleteVersion(ctx, rowconv.VersionOf(found.Row))
			return err
		case c.Other == nil || found.Row.Attributes == nil:
			return ErrNoChoice
		}
		next := proto.CloneOf(found.Row)
		next.Attributes.Tags, next.Acl = rowconv.RowTags(c.Other.Tags), c.Other.ACL
		ch.Restamp(found.Row, next)
		return replace(ch, found, next)
	})
}

// repeat copies a version on top of its key. The stored bytes are copied, so SSE-C needs no key.
func (m *Mirror) repeat(ctx context.Context, o writegate.Object, check func(*keytxn.Change) error) error {
	v, err := m.Export(ctx, o)
	if err != nil {
		return err
	}
	if v.Row == nil {
		return storeerr.ErrNoSuchVersion
	}
	put := func(ch *keytxn.Change, a *arrival) error {
		if err := check(ch); err != nil {
			return err
		}
		next := proto.CloneOf(a.row)
		if err := m.s.SealDataKey(ctx, ch.Bucket, ch.Key, next.Encryption, a.DataKey); err != nil {
			return err
		}
		c, err := m.s.content(ctx, ch, a)
		if err != nil {
			return err
		}
		next.Replication = nil
		return ch.Put(ctx, next, c)
	}
	for {
		lacks, err := m.arrive(ctx, writegate.Pass{}, v, nil, put)
		if err != nil || lacks == nil {
			return err
		}
		for _, i := range lacks {
			r, err := m.OpenPart(ctx, v, i)
			if err != nil {
				return err
			}
			if err := errors.Join(m.Stage(ctx, v, i, r), r.Close()); err != nil {
				return err
			}
		}
	}
}
