package importer

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"net/http"
	"slices"
	"time"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/store"
)

// The destination can have versioning or a default retention that the source lacks. An import then writes as a
// client would: a change adds a version, a deletion adds a delete marker, and a new version gets the retention.

// protection is what the destination's versioning and object lock demand beyond a mirror of the source.
type protection struct {
	// addsVersions says that no null version is replaced.
	addsVersions bool
	// keepsHistory says that the source has no versions, so the earlier copies of a key are no difference.
	keepsHistory bool
	// defaultLock says that the source has no object lock, so the destination's default retention applies.
	defaultLock bool
}

// noteVersioning sets the protection for the destination's versioning.
func (b *bucket) noteVersioning(has string) {
	excludes := bytes.Contains(b.versioning, []byte("<Exclude")) // MinIO overwrites the null versions of such keys
	b.keepsHistory = has != "" && !b.versioned && !b.deleted
	b.addsVersions = has == "Enabled" && (!b.versioned || excludes || b.staysEnabled(has))
}

// staysEnabled reports whether the destination has versioning on which others than this source may depend.
func (b *bucket) staysEnabled(has string) bool {
	return has == "Enabled" && (b.hasLocks || !b.record.Created || len(b.others) > 0 || !b.ownerOf("versioning", has).mayChange())
}

// useDefaultLock is for a source without object lock. Lock is the destination's document.
func (b *bucket) useDefaultLock(lock []byte) error {
	b.defaultLock = b.hasLocks
	if bytes.Contains(lock, []byte("<DefaultRetention>")) && !b.knowsDefaultLock {
		return b.oldGateway()
	}
	return nil
}

// newestImport returns the index of the newest imported version, or -1.
func newestImport(copies []version) int {
	return slices.IndexFunc(copies, func(v version) bool { return v.imported() })
}

// separateHistory takes the earlier copies of a key out of the extra versions, and puts a new copy above them.
func (m *matched) separateHistory(k *key) {
	m.extra = slices.DeleteFunc(m.extra, func(v *version) bool {
		isCurrent := v == &k.copies[0]
		deleted := isCurrent && len(m.pairs) == 0 && !v.marker()
		hidesCopy := isCurrent && len(m.pairs) > 0 && m.pairs[0].copy != nil
		if v.foreign() || deleted || v.Author == store.AuthorLifecycle && hidesCopy {
			return false
		}
		m.history = append(m.history, v)
		return true
	})
	if len(m.history) > 0 && m.incomplete() {
		m.pairs[0].id = idAbove(m.pairs[0].id, m.history[0])
	}
}

// idAbove gives an id the present time, from which lifecycle rules count the age of the version below it.
func idAbove(id store.VersionID, below *version) store.VersionID {
	binary.BigEndian.PutUint64(id[:8], uint64(time.Now().UnixNano()))
	return id.Above(new(below.storedID())[:])
}

// hides reports whether a final run puts a delete marker on an extra version, instead of removing it.
func (b *bucket) hides(v *version) bool { return b.keepsHistory && v.imported() }

// hideVersion puts a delete marker on a current version. It first writes the entry with which an undo removes that.
func (b *bucket) hideVersion(ctx context.Context, v *version) error {
	var id store.VersionID
	rand.Read(id[8:])
	marker := &pair{version: &version{Key: v.Key, LastModified: time.Now()}, id: idAbove(id, v)}
	if b.keeps() {
		entry := describeVersion(v)
		entry.Policy, entry.Rules, entry.HiddenBy = digestOf(string(b.access.has)), digestOf(b.rules.has), marker.id.String()
		if err := b.keep(ctx, folderVersions+b.entryName(v), kept{Bucket: b.name, Source: b.record.ID, Version: entry}); err != nil {
			return err
		}
	}
	_, _, err := b.to.do(ctx, b.write(replicator.ActionMarker, marker, nil))
	return err
}

// unhide is restoreVersion for an entry of hideVersion.
func (u *undo) unhide(ctx context.Context, t *undoTarget, entry kept, copies []version) error {
	v := entry.Version
	at := slices.IndexFunc(copies, func(c version) bool { return c.StoredID == v.HiddenBy })
	switch {
	case !slices.ContainsFunc(copies, func(c version) bool { return c.StoredID == v.StoredID }):
		return fmt.Errorf("the run only hid it, and a client or a lifecycle rule of %s has deleted it since", t.name)
	case at < 0:
		u.Present.Add(1)
		return nil
	case at > 0:
		return errWrittenSince
	}
	t.prepare.Do(func() { t.unprepared = t.prepareForVersions(ctx) })
	err := t.unprepared
	if err == nil {
		err = t.checkRestore(v)
	}
	if err == nil && !u.opt.DryRun {
		err = t.removeVersion(ctx, &copies[0])
	}
	if err == nil {
		u.tell(Restore, entry, "the run had hidden it with a delete marker")
	}
	return err
}

// keepDefaultLock adds to the source's state of a version the retention that its copy has got by default.
func keepDefaultLock(want, has http.Header) {
	if want.Get(headerMode) == "" && has.Get(headerMode) != "" {
		want.Set(headerMode, has.Get(headerMode))
		want.Set(headerUntil, has.Get(headerUntil))
	}
}
