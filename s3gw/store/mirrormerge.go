package store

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
	"ashlar/s3gw/internal/gate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// How a primary takes the versions of a former one, and how an operator overrules the result.

// Witness is what a former primary knew of the versions that its own competes with.
type Witness struct {
	// Has are those that it has, and Dropped those that it had and has deleted or replaced.
	Has, Dropped []VersionID
}

func (w *Witness) knew(m *row.Object) bool {
	return m == nil || slices.Contains(w.Has, VersionID(m.Version)) || w.dropped(m)
}

func (w *Witness) dropped(m *row.Object) bool {
	return slices.Contains(w.Dropped, VersionID(m.Version))
}

// MergeResult is what a primary still needs. Without Rivals and Lacks, the version is merged.
type MergeResult struct {
	// Rivals are the versions for which it needs a Witness.
	Rivals []VersionID `json:",omitempty"`
	// Lacks are the positions of missing parts, as for Put.
	Lacks []int `json:",omitempty"`
	// Named says that a null version is kept under its id. The former primary must then call Name.
	Named bool `json:",omitempty"`
}

// Merge takes a version of a former primary, or its absence. It deletes nothing, except a null
// version that a client has overwritten knowingly, and it brings back nothing that was deleted here.
// witness is nil until the result has named rivals. Errors: ErrNoSuchBucket.
func (m *Mirror) Merge(ctx context.Context, how gate.Merge, v *VersionState, witness *Witness, content io.Reader) (result MergeResult, err error) {
	pass := gate.Pass{Writer: gate.Returning}
	if v.Row == nil {
		err = m.change(ctx, pass, v.Object, func(ch *change) error {
			found, err := ch.subject(ctx, v.Version)
			switch {
			case err != nil:
				return err
			case found.row == nil: // the former primary may be restored, and have it again
				ch.Puts = append(ch.Puts, v.Tombstone(ch.at))
				return nil
			case v.Version != VersionID{}:
				return ch.reportDeletion(found.row)
			case witness == nil: // it may have deleted another null version than this one
				result.Rivals = []VersionID{VersionID(found.row.Version)}
				return errIdle
			case witness.dropped(found.row):
				return ch.reportDeletion(found.row)
			}
			c := ch.conflict(replication.ConflictDeletion, found.row.Version)
			c.Current, c.Unseen = conflictVersion(found.row, false), true
			c.Detail = "the former primary deleted the key, but may never have had this version; it was kept"
			return report(&ch.Txn, c)
		})
		return result, err
	}
	wasNull := v.Version == VersionID{}
	merge := func(ch *change, a *arrival) error {
		result.Named = false
		found, err := ch.version(ctx, a.id())
		if err != nil {
			return err
		}
		if found.row != nil {
			result.Named = wasNull && !found.row.NullVersion
			return ch.mergeAttributes(ctx, how, found, a, m.narrow[settingACL])
		}
		if dropped, err := ch.hasRow(ctx, ch.of.objectOf(ch.key, a.row).TombstoneKey()); err != nil {
			return err
		} else if dropped {
			return errIdle
		}
		var null current
		if a.row.NullVersion {
			if null, err = ch.subject(ctx, VersionID{}); err != nil {
				return err
			}
		}
		if witness == nil && ch.cur.row != nil {
			result.Rivals = []VersionID{VersionID(ch.cur.row.Version)}
			if null.row != nil {
				result.Rivals = append(result.Rivals, VersionID(null.row.Version))
			}
			return errIdle
		}
		// A null delete marker is a permanent deletion of the version that it has replaced.
		deleted := null.row != nil && witness.dropped(null.row) && a.row.DeleteMarker && !null.row.DeleteMarker
		if deleted || null.row != nil && !witness.dropped(null.row) { // both keep their content, under their ids
			if ch.of.rec.Versioning == row.Bucket_NEVER {
				if err := m.keepVersions(ctx, ch.bucket, row.Bucket_SUSPENDED); err != nil {
					return err
				}
			}
			named := proto.CloneOf(null.row)
			named.NullVersion, ch.prepares = false, true
			if deleted {
				if err := ch.reportDeletion(named); err != nil {
					return err
				}
			}
			return ch.replace(null, named)
		}
		if err := ch.reportRival(ctx, how, a, witness); err != nil {
			return err
		}
		// A site that was filled again has no tombstones from before. It had heard of this write, so
		// the version was deleted, unless the clock of the site that went back in time is wrong.
		if !how.Trusted && fromNS(a.row.ModifiedNs).Before(how.Known) {
			c := ch.conflict(replication.ConflictDeletion, a.row.Version)
			c.Current, c.Detail = conflictVersion(a.row, true), "only a restored site had this version, which was probably deleted since; it was kept"
			if err := report(&ch.Txn, c); err != nil {
				return err
			}
		}
		result.Named = wasNull && !a.row.NullVersion
		return ch.insert(ctx, a)
	}
	result.Lacks, err = m.arrive(ctx, pass, v, content, merge)
	return result, err
}

// Name makes a former primary keep a null version under its id, as the primary does. Otherwise the
// key's next null version could arrive first, and replace it. Errors: ErrNoSuchBucket.
func (m *Mirror) Name(ctx context.Context, session uint64, v *VersionState) error {
	a, err := newArrival(v)
	if err != nil {
		return err
	}
	return m.change(ctx, gate.Pass{Writer: gate.Primary, Session: session}, v.Object, func(ch *change) error {
		found, err := ch.version(ctx, a.id())
		if err != nil {
			return err
		}
		if !found.row.GetNullVersion() {
			return errIdle
		}
		named := proto.CloneOf(found.row)
		named.NullVersion = false
		return ch.replace(found, named)
	})
}

// reportRival reports an arrival whose writer did not know what this site has done to the key. A
// key has one such conflict in a term, with the latest version of each site.
func (ch *change) reportRival(ctx context.Context, how gate.Merge, a *arrival, witness *Witness) error {
	c, cur := ch.conflict(replication.ConflictWrite, how.Term), ch.cur.row
	earlier, err := ch.s.get(ctx, ch.sl.shard, gate.Key(gate.SortConflict, []byte(c.ID)...))
	if err != nil {
		return err
	}
	var ours, theirs *replication.ConflictVersion
	if earlier != nil {
		if err := json.Unmarshal(earlier.Value, c); err != nil {
			return ashlar.E("store: conflict", c.ID, ashlar.Corrupt, err)
		}
		if ours, theirs = c.Other, c.Current; !theirs.Remote {
			ours, theirs = theirs, ours
		}
	}
	switch {
	case !witness.knew(cur) && (theirs == nil || theirs.ID != VersionID(cur.Version).String()):
		ours, c.Conditional = conflictVersion(cur, false), c.Conditional || cur.Replication.GetConditional()
	case earlier != nil:
	case !a.row.NullVersion || a.row.DeleteMarker || cur.GetNullVersion() || len(cur.GetNullAt()) > 0:
		return nil
	default:
		if deleted, err := ch.deletedNull(ctx, how); !deleted {
			return err
		}
		c.Detail = "the key was deleted, and one site had this version"
	}
	if ours != nil && !ours.Null && ch.versioning != row.Bucket_NEVER {
		a.row.NullVersion = false // or the next write would replace it
	}
	if theirs == nil || theirs.ID < a.id().String() {
		theirs = conflictVersion(a.row, true)
	}
	if c.Current, c.Other = theirs, ours; ours != nil && ours.ID > theirs.ID {
		c.Current, c.Other = ours, theirs
	}
	c.Conditional = c.Conditional || a.row.Replication.GetConditional()
	return report(&ch.Txn, c)
}

// deletedNull reports whether the key had a null version lately: a client of this site has deleted
// it, or the other site did before it went back in time.
func (ch *change) deletedNull(ctx context.Context, how gate.Merge) (bool, error) {
	null := gate.Object{BucketID: ch.of.ID, Key: ch.key}
	if logged, err := ch.hasRow(ctx, gate.Subject{Object: null}.LogKey()); logged || err != nil || how.Trusted {
		return logged, err
	}
	return ch.hasRow(ctx, null.TombstoneKey())
}

// mergeAttributes takes the tags and grants of a version that both sites have, unless both have
// changed them: then it keeps the grants that both give. The version gets the protection of both locks.
func (ch *change) mergeAttributes(ctx context.Context, how gate.Merge, found current, a *arrival, narrow Narrow) error {
	old, next := found.row, proto.CloneOf(found.row)
	theirs := lock(a.row.Lock, a.row.ModifiedNs)
	joined := joinLocks(lock(old.Lock, old.ModifiedNs), theirs, ch.at)
	sameTags := compareTags(old.Attributes.GetTags(), a.row.Attributes.GetTags()) == 0 && bytes.Equal(old.Acl, a.row.Acl)
	if old.DeleteMarker || sameTags && proto.Equal(old.Lock, a.row.Lock) {
		return errIdle
	}
	changed, err := ch.hasRow(ctx, gate.Subject{Object: ch.of.subjectOf(ch.key, old)}.LogKey())
	if err != nil {
		return err
	}
	take := how.Trusted && !changed
	if next.Lock = rowLock(joined); take {
		if next.Attributes == nil {
			next.Attributes = &row.Attributes{}
		}
		next.Attributes.Tags, next.Acl = a.row.Attributes.GetTags(), a.row.Acl
	} else if !bytes.Equal(old.Acl, a.row.Acl) {
		next.Acl = narrow(ch.bucket, cmp.Or(old.Owner, ch.of.Owner), old.Acl, a.row.Acl)
	}
	if weaker := !proto.Equal(next.Lock, rowLock(theirs)); weaker || !take && !sameTags {
		c := ch.conflict(replication.ConflictAttributes, old.Version, how.Term)
		c.Current, c.Other = conflictVersion(old, false), conflictVersion(old, true)
		c.Current.Tags, c.Current.ACL, c.Other.Tags, c.Other.ACL = tags(next.Attributes.GetTags()), next.Acl, tags(a.row.Attributes.GetTags()), a.row.Acl
		if c.Detail = "the sites gave the version other tags or grants"; weaker {
			c.Detail = "the former primary had a weaker lock, or other tags or grants; the stronger lock applies"
		}
		if !take {
			c.Withheld = replication.Withheld(settingACL, string(old.Acl), string(a.row.Acl), string(next.Acl))
		}
		if err := ch.s.reportAgain(ctx, &ch.Txn, ch.sl.shard, c); err != nil {
			return err
		}
	}
	return ch.replace(found, next)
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
	if _, err := m.s.gates.Admit(ctx, directoryShard, &gate.Write{}); err != nil { // before any content is copied
		return err
	}
	b, err := m.s.lookupFresh(ctx, c.Bucket)
	if err != nil {
		return err
	}
	prevailed, _ := ParseVersionID(c.Current.ID)
	o := gate.Object{Bucket: b.Name, BucketID: b.ID, Key: c.Key, Version: prevailed}
	mayCover := func(ch *change) error {
		if !bytes.Equal(ch.cur.row.GetVersion(), prevailed[:]) {
			return ErrPreconditionFailed
		}
		null, err := ch.subject(ctx, VersionID{})
		if err != nil || enabled(ch.versioning) || null.row == nil || null.row.DeleteMarker {
			return err
		}
		if c.Other != nil && c.Other.ID == VersionID(null.row.Version).String() { // its own copy replaces it
			return nil
		}
		return ErrChoiceDestroys
	}
	if c.Kind == replication.ConflictWrite && c.Other != nil && !c.Other.DeleteMarker {
		o.Version, _ = ParseVersionID(c.Other.ID)
		return m.repeat(ctx, o, mayCover)
	}
	return m.change(ctx, gate.Pass{}, o, func(ch *change) error {
		if c.Kind == replication.ConflictWrite {
			if err := mayCover(ch); err != nil {
				return err
			}
			_, err := ch.deleteCurrent(ctx, b.Owner)
			return err
		}
		found, err := ch.version(ctx, prevailed)
		switch {
		case err != nil:
			return err
		case found.row == nil:
			return ErrNoSuchVersion
		case c.Kind == replication.ConflictDeletion:
			_, err := ch.deleteVersion(ctx, versionOf(found.row), Conditions{})
			return err
		case c.Other == nil || found.row.Attributes == nil:
			return ErrNoChoice
		}
		next := proto.CloneOf(found.row)
		next.Attributes.Tags, next.Acl = rowTags(c.Other.Tags), c.Other.ACL
		ch.restamp(found.row, next)
		return ch.replace(found, next)
	})
}

// repeat copies a version on top of its key. The stored bytes are copied, so SSE-C needs no key.
func (m *Mirror) repeat(ctx context.Context, o gate.Object, check func(*change) error) error {
	v, err := m.Export(ctx, o)
	if err != nil {
		return err
	}
	if v.Row == nil {
		return ErrNoSuchVersion
	}
	put := func(ch *change, a *arrival) error {
		if err := check(ch); err != nil {
			return err
		}
		next := proto.CloneOf(a.row)
		if err := ch.sealHere(ctx, next.Encryption, a.DataKey); err != nil {
			return err
		}
		extents, err := ch.content(ctx, a)
		if err != nil {
			return err
		}
		next.Replication = nil
		return ch.put(ctx, next, extents, a.Sums, a.Salts)
	}
	for {
		lacks, err := m.arrive(ctx, gate.Pass{}, v, nil, put)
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
