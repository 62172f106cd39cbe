package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"ashlar/s3gw/store"
)

// Listings, and a reader of the change feed.

type versionName struct{ key, version string }

// view is a bucket as a listing shows it, with a description of each version.
type view map[versionName]string

func (w *world) nameOf(key, version string) versionName {
	if !w.shape.Versioned {
		version = ""
	}
	return versionName{key, version}
}

// describe returns an empty string for nil.
func describe(o *store.Object) string {
	if o == nil {
		return ""
	}
	return fmt.Sprintf("%d bytes, ETag %s, modified %d, class %q, tags %v, current %t, marker %t",
		o.Bytes, o.ETag, o.Modified.UnixNano(), o.StorageClass, o.Tags, o.Latest, o.DeleteMarker)
}

// versions lists the bucket in pages of the given length.
func (w *world) versions(g *gateway, pageLen int) ([]store.Object, error) {
	return w.versionsOf(g, "", pageLen)
}

func (w *world) versionsOf(g *gateway, prefix string, pageLen int) (all []store.Object, err error) {
	ctx, cancel := w.requestContext()
	defer cancel()
	for req := (store.VersionsRequest{Bucket: bucket, Prefix: prefix, Max: pageLen}); ; {
		page, err := g.ListVersions(ctx, req)
		all = append(all, page.Objects...)
		if err != nil || !page.Truncated {
			return all, err
		}
		req.KeyAfter, req.VersionAfter = page.LastKey, page.LastVersion
	}
}

// list requires that a listing has each version once that exists throughout, and none that is deleted.
func (w *world) list(g *gateway, pageLen int) error {
	before := map[*object]int{}
	w.mu.Lock()
	for _, o := range w.model.objects {
		if !o.busy && len(o.contents) == 1 {
			before[o] = o.changes
		}
	}
	w.mu.Unlock()
	all, err := w.versions(g, pageLen)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count("listing", err)
	if err != nil {
		w.checkError("listing", &object{}, err)
		return err
	}
	sizes := map[versionName][]int{}
	for _, v := range all {
		name := w.nameOf(v.Key, v.Version)
		sizes[name] = append(sizes[name], int(v.Bytes))
	}
	for _, o := range w.model.objects {
		var want []int
		if o.live() || o.isEmpty() {
			want = []int{len(o.contents[0])}
		}
		// An expiry in flight holds the object, and has not counted as a change yet.
		if changes, ok := before[o]; ok && changes == o.changes && !o.busy && !slices.Equal(sizes[w.nameOf(o.key, o.version)], want) {
			w.failLocked(Consistent, "%v is listed with the sizes %v, not %v", o, sizes[w.nameOf(o.key, o.version)], want)
		}
	}
	return nil
}

// feedReader keeps a copy of the listing, from a snapshot and the changes after it.
type feedReader struct {
	gateway *gateway
	// world.mu guards busy. Whoever has set it owns the rest.
	busy bool
	at   store.Position // nil: it needs a snapshot
	view view
}

func (w *world) subscribe() error {
	ctx, cancel := w.requestContext()
	defer cancel()
	reader := store.Reader{Name: "simulation", Keep: 365 * 24 * time.Hour, KeepChanges: 1 << 20}
	return w.s3.Subscribe(ctx, bucket, reader, func(store.Access) ([]byte, error) { return []byte("on"), nil })
}

// readFeed lets the reader catch up. From a recovery on it waits for the end of the run: by then the
// numbers of the changes that were lost are in use again.
func (w *world) readFeed() {
	w.mu.Lock()
	f := w.reader
	if f == nil || f.busy || w.model.recoveries > 0 {
		w.mu.Unlock()
		return
	}
	f.busy = true
	w.mu.Unlock()
	err := w.catchUp(f)
	w.mu.Lock()
	defer w.mu.Unlock()
	f.busy = false
	w.count("read of the feed", err)
}

func (w *world) catchUp(f *feedReader) error {
	ctx, cancel := w.requestContext()
	defer cancel()
	feed, err := f.gateway.OpenFeed(ctx, bucket)
	if err != nil {
		return err
	}
	if f.at = feed.Extend(f.at); len(f.at) != feed.Slots() {
		return w.takeSnapshot(ctx, f, feed)
	}
	for slot := 0; slot < len(f.at); {
		changes, err := feed.Read(ctx, slot, f.at[slot], 4)
		if errors.Is(err, store.ErrCursorGone) {
			f.at = nil
			return w.takeSnapshot(ctx, f, feed)
		} else if err != nil {
			return err
		}
		for _, c := range changes {
			w.applyChange(f.view, c)
			f.at[slot] = c.Cursor
		}
		if len(changes) == 0 {
			slot++
		}
	}
	return nil
}

func (w *world) takeSnapshot(ctx context.Context, f *feedReader, feed *store.Feed) error {
	at, err := feed.Position(ctx)
	if err != nil {
		return err
	}
	seen := view{}
	for slot, cursor := range at {
		for s := feed.Snapshot(slot, cursor, "", ""); ; {
			page, err := s.Next(ctx)
			if errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return err
			}
			for _, v := range page {
				seen[w.nameOf(v.Key, v.Version)] = describe(&v)
			}
		}
	}
	f.at, f.view = at, seen
	return nil
}

// applyChange requires that a change begins where the earlier ones have ended.
func (w *world) applyChange(seen view, c store.Change) {
	if w.numbersRepeated.Load() { // the read began before that
		return
	}
	for _, e := range c.Edits {
		if e.Before == nil {
			continue
		}
		name := w.nameOf(c.Key, e.Before.Version)
		if seen[name] != describe(e.Before) {
			w.fail(Consistent, "the feed has skipped a change of %v: it had %q, and now replaces %q", name, seen[name], describe(e.Before))
		}
		delete(seen, name)
	}
	for _, e := range c.Edits {
		if e.After == nil {
			continue
		}
		name := w.nameOf(c.Key, e.After.Version)
		if seen[name] != "" {
			w.fail(Consistent, "the feed has skipped a change of %v: it had %q, and now adds %q", name, seen[name], describe(e.After))
		}
		seen[name] = describe(e.After)
	}
}

// finishFeed requires that the reader ends with what the bucket has.
func (w *world) finishFeed() {
	if w.reader == nil {
		return
	}
	if w.model.recoveries > 0 {
		w.insist(Recovery, "subscribing to the feed", w.subscribe)
		r := w.fork()
		for range 8 {
			w.put(r, nil)
		}
		w.resolveDoubts()
	}
	var all []store.Object
	w.insist(Recovery, "reading the feed", func() error { return w.catchUp(w.reader) })
	w.insist(Recovery, "listing the versions", func() (err error) { all, err = w.versions(w.gateways[0], store.ListMax); return err })
	seen := maps.Clone(w.reader.view)
	for _, v := range all {
		name := w.nameOf(v.Key, v.Version)
		if seen[name] != describe(&v) {
			w.fail(Consistent, "the feed ends with %q for %v, but the bucket has %q", seen[name], name, describe(&v))
		}
		delete(seen, name)
	}
	if len(seen) > 0 {
		w.fail(Consistent, "the feed ends with versions that the bucket does not have: %v", seen)
	}
}
