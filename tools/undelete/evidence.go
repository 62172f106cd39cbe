package undelete

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"ashlar/s3gw/changes"
	"ashlar/s3gw/store"
	"ashlar/tools/feed"
)

// What a key held at a time.
//
// A history that covers all the time since says it exactly: the first change of the current version
// names the one before. A key without such a change still has it. The history is read after the
// listing, so it includes every change that the listing shows.
//
// Otherwise it is the newest version that was written before that time. That is unproven, because
// a newer one may have been removed without a trace. For the same reason, only the history proves
// that a key did not exist.

// evidence is what is known of one key. A record of the sorter has some of the fields, and merge joins them.
type evidence struct {
	Key string
	// Latest is the current version of the source, and Older the first one listed that was written before the time.
	Latest, Older *version
	// Current and Versions are of the destination.
	Current  *version
	Versions int

	// Changed says that the history has a change of the current version. Was preceded the first.
	Changed bool
	Was     *version
	// Tags are those that Was had then, unless they are withheld.
	Tags      string
	TagsKnown bool
	// Removals are those of versions from before the time. After a merge, they are the newest one and that of Was.
	Removals []removal
}

// removal is the permanent deletion of a version.
type removal struct {
	Version *version
	At      time.Time
	// By is empty if only the standby site knows of it.
	By string
	// KeptAs, unless empty, is the id under which the standby has the version.
	KeptAs    string
	KeptUntil time.Time
}

func (e *evidence) sortKey() string { return e.Key }

// eachKey calls fn with the merged records of each key. It leaves the records as they are, for another pass.
func eachKey(all *sorter[*evidence], fn func(*evidence) error) error {
	var e *evidence
	err := all.each(func(next *evidence) error {
		if e != nil && e.Key == next.Key {
			e.merge(next)
			return nil
		}
		last := e
		e = new(*next)
		e.Removals = slices.Clone(e.Removals)
		if last == nil {
			return nil
		}
		return fn(last)
	})
	if err != nil || e == nil {
		return err
	}
	return fn(e)
}

// merge adds a later record of the same key.
func (e *evidence) merge(next *evidence) {
	if next.Latest != nil {
		e.Latest, e.Older = next.Latest, next.Older
	}
	if next.Current != nil {
		e.Current, e.Versions = next.Current, next.Versions
	}
	if next.Changed && !e.Changed {
		e.Changed, e.Was, e.Tags, e.TagsKnown = true, next.Was, next.Tags, next.TagsKnown
	}
	for _, r := range next.Removals {
		e.addRemoval(r)
	}
	if len(e.Removals) > 2 {
		newest := e.newestRemoval()
		e.Removals = slices.DeleteFunc(e.Removals, func(r removal) bool {
			return r.Version != newest.Version && (e.Was == nil || !r.removes(e.Was))
		})
	}
}

// addRemoval joins what the standby says of a version with what the history has said. A null version has another id there.
func (e *evidence) addRemoval(r removal) {
	for i := range e.Removals {
		known := &e.Removals[i]
		sameID := known.Version.ID == r.KeptAs || known.Version.ID == store.NullVersion
		if r.KeptAs != "" && sameID && known.Version.ETag == r.Version.ETag && known.Version.LastModified.Equal(r.Version.LastModified) {
			known.KeptAs, known.KeptUntil = r.KeptAs, r.KeptUntil
			return
		}
	}
	e.Removals = append(e.Removals, r)
}

func (e *evidence) newestRemoval() removal {
	return slices.MaxFunc(e.Removals, func(a, b removal) int { return a.Version.LastModified.Compare(b.Version.LastModified) })
}

// removes compares with another version from the history, whose times are exact.
func (r *removal) removes(v *version) bool {
	return r.Version.is(v) && r.Version.LastModified.Equal(v.LastModified)
}

// contradictsHistory reports whether the listing shows a write since the time that the history lacks.
func (e *evidence) contradictsHistory(to time.Time) bool {
	return !e.Changed && e.Latest != nil && !e.Latest.LastModified.Before(to)
}

// heldAt returns the version that was current, nil if there was none. complete says that the history covers the time.
func (e *evidence) heldAt(complete bool) *version {
	switch {
	case complete && e.Changed:
		return e.Was
	case complete:
		return e.Latest
	case len(e.Removals) == 0:
		return e.Older
	}
	if removed := e.newestRemoval().Version; e.Older == nil || removed.LastModified.After(e.Older.written()) {
		return removed
	}
	return e.Older
}

// removalOf returns nil unless the history says that a version was removed.
func (e *evidence) removalOf(v *version) *removal {
	if i := slices.IndexFunc(e.Removals, func(r removal) bool { return r.removes(v) }); i >= 0 {
		return &e.Removals[i]
	}
	return nil
}

// gather reads the listings and the history, and asks the standby site.
func (r *restore) gather(ctx context.Context, all *sorter[*evidence]) error {
	if err := r.gatherListing(ctx, r.source, all); err != nil {
		return err
	}
	if r.destination != r.source {
		if err := r.gatherListing(ctx, r.destination, all); err != nil {
			return err
		}
	}
	if err := r.gatherHistory(ctx, all); err != nil || !r.hasStandby {
		return err
	}
	return r.gatherStandby(ctx, all)
}

func (r *restore) gatherListing(ctx context.Context, b *bucket, all *sorter[*evidence]) error {
	var e *evidence
	err := b.list(ctx, r.Prefix, func(v *version) error {
		if e != nil && e.Key != v.Key {
			if err := all.add(e); err != nil {
				return err
			}
			r.keys, e = r.keys+1, nil
		}
		if e == nil {
			e = &evidence{Key: v.Key}
			if b == r.source {
				e.Latest = v
			}
			if b == r.destination {
				e.Current = v
			}
		}
		if b == r.source && e.Older == nil && v.written().Before(r.To) {
			e.Older = v
		}
		e.Versions++
		r.listed++
		r.Progress.Set(0, 0, "listing: %d versions", r.listed)
		return nil
	})
	if err != nil || e == nil {
		return err
	}
	r.keys++
	return all.add(e)
}

func (r *restore) gatherHistory(ctx context.Context, all *sorter[*evidence]) error {
	name, read := r.source.name, 0
	err := feed.Read(ctx, r.source.client, name, changes.Request{Since: r.To, Prefix: r.Prefix}, func(error) {}, func(kind string, text []byte) error {
		if kind == changes.Gap {
			r.summary.Unproven = "the change feed of bucket " + name + " does not reach back to that time"
		}
		if kind != changes.Change {
			return nil
		}
		var l changes.Line
		if err := json.Unmarshal(text, &l); err != nil {
			return err
		}
		if l.Operation == store.OperationSite && r.summary.Unproven == "" {
			r.summary.Unproven = "bucket " + name + " got changes from the other site after that time, and its change feed says only when they arrived"
		}
		read++
		r.Progress.Set(0, 0, "reading the history: %d changes", read)
		if e := evidenceOf(&l, r.To); e.Changed || len(e.Removals) > 0 {
			return all.add(e)
		}
		return nil
	})
	switch {
	case feed.NotRecorded(err):
		r.summary.Unproven = fmt.Sprintf("bucket %s has no change feed (`ashlar changes %[1]s --start` starts it)", name)
	case denied(err):
		r.summary.Unproven = "this access key may not read the change feed of bucket " + name + " (ashlar:GetBucketChanges)"
	case err != nil:
		return fmt.Errorf("read the change feed: %w", err)
	}
	return nil
}

func evidenceOf(l *changes.Line, to time.Time) *evidence {
	e := &evidence{Key: l.Key}
	for _, edit := range l.Versions {
		before, after := edit.Before, edit.After
		if after != nil && after.Latest {
			e.Changed = true
		}
		if before == nil {
			continue
		}
		if before.Latest {
			e.Changed, e.Was = true, versionOf(l.Key, before)
			e.Tags, e.TagsKnown = encodeTags(before.Tags), !slices.Contains(before.Withheld, changes.Tags)
		}
		// A null version is replaced under its id.
		if gone := after == nil || !after.Modified.Equal(before.Modified) || after.ETag != before.ETag; gone && before.Modified.Before(to) {
			by := l.Operation + " by " + l.Actor
			if l.Operation == store.OperationLifecycle {
				by = "a lifecycle rule"
			}
			e.Removals = append(e.Removals, removal{Version: versionOf(l.Key, before), At: l.Time, By: by})
		}
	}
	return e
}

// versionOf returns a version of the history as a listing has it, but with its exact time.
func versionOf(key string, c *changes.Version) *version {
	v := &version{Key: key, ID: c.ID, LastModified: c.Modified, Size: int64(c.Size)}
	if c.DeleteMarker {
		v.DeleteMarker = true
	} else {
		v.ETag = `"` + c.ETag + `"`
	}
	return v
}
