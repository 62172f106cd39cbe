package store_test

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// churn changes a bucket at random while it is listed, and keeps a model of it.
type churn struct {
	t       *testing.T
	r       *Rig
	writer  *store.Store // its calls pass no hooks
	rnd     *rand.Rand
	enabled bool
	serial  int

	versions map[string][]churnVersion // by key, the newest first
	uploads  []store.Upload
	parted   store.Upload // never ends
	parts    map[int]bool

	mu     sync.Mutex
	view   func() []string // the entries of the listing that runs, in order
	steady []string        // those that were there after every change
	ever   map[string]bool
	listed []string
}

// churnVersion has a name of its own, because the id "null" is used again.
type churnVersion struct {
	name, id string
	marker   bool
}

var churnKeys = []string{"a", "a/1", "a/2", "a0", "b/c/1", "b/d", "k", "z"}

func newChurn(t *testing.T, seed uint64) *churn {
	r := NewRig(t)
	c := &churn{t: t, r: r, rnd: rand.New(rand.NewPCG(seed, 0)), versions: map[string][]churnVersion{}, parts: map[int]bool{}}
	c.writer = store.New(r.Meta.Store, r.Stripes, ClusterMap, store.Options{Clock: r.Clock.Now})
	t.Cleanup(c.writer.Close)
	r.Meta.Rand = rand.New(rand.NewPCG(seed, 1))
	for _, key := range churnKeys[:4] { // null versions from before versioning
		c.write(key, false)
	}
	c.toggleVersioning()
	c.parted = c.createUpload("k")
	for range 60 {
		c.change()
	}
	return c
}

func (c *churn) toggleVersioning() {
	c.enabled = !c.enabled
	Want(c.t, c.writer.SetVersioning(c.r.Ctx, "b", map[bool]store.Versioning{true: store.VersioningEnabled, false: store.VersioningSuspended}[c.enabled]), nil)
}

func (c *churn) write(key string, marker bool) {
	c.serial++
	v := churnVersion{name: key + " " + Numbered(c.serial), id: store.NullVersion, marker: marker}
	var id string
	if marker {
		d, err := c.writer.DeleteObject(c.r.Ctx, "b", key, "", v.name, store.Conditions{})
		Want(c.t, err, nil)
		id = d.Version
	} else {
		o, err := c.writer.PutObject(c.r.Ctx, &store.PutRequest{Bucket: "b", Key: key, Owner: v.name}, Body(nil))
		Want(c.t, err, nil)
		id = o.Version
	}
	if c.enabled {
		v.id = id
	}
	c.forget(key, v.id)
	c.versions[key] = slices.Insert(c.versions[key], 0, v)
}

func (c *churn) forget(key, id string) {
	c.versions[key] = slices.DeleteFunc(c.versions[key], func(v churnVersion) bool { return v.id == id })
}

func (c *churn) deleteVersion(key string, i int) {
	if i >= 0 && i < len(c.versions[key]) {
		id := c.versions[key][i].id
		_, err := c.writer.DeleteObject(c.r.Ctx, "b", key, id, "me", store.Conditions{})
		Want(c.t, err, nil)
		c.forget(key, id)
	}
}

func (c *churn) createUpload(key string) store.Upload {
	up := store.Upload{Bucket: "b", Key: key}
	id, err := c.writer.CreateUpload(c.r.Ctx, &up)
	Want(c.t, err, nil)
	up.ID = id
	c.uploads = append(c.uploads, up)
	return up
}

func (c *churn) abortUpload(i int) {
	if i >= 0 && c.uploads[i].ID != c.parted.ID {
		Want(c.t, c.writer.AbortUpload(c.r.Ctx, "b", c.uploads[i].Key, c.uploads[i].ID), nil)
		c.uploads = slices.Delete(c.uploads, i, i+1)
	}
}

// change does one operation, often on the key at which the listing stands.
func (c *churn) change() {
	key := churnKeys[c.rnd.IntN(len(churnKeys))]
	if n := len(c.listed); n > 0 && c.rnd.IntN(3) > 0 {
		if at, _, _ := strings.Cut(c.listed[n-1], " "); slices.Contains(churnKeys, at) {
			key = at
		}
	}
	switch n := c.rnd.IntN(20); {
	case n < 9:
		c.write(key, n < 3)
	case n < 12:
		c.deleteVersion(key, 0)
	case n < 14:
		c.deleteVersion(key, c.rnd.IntN(4))
	case n < 15:
		c.toggleVersioning()
	case n < 17:
		c.createUpload(key)
	case n < 18:
		c.abortUpload(c.rnd.IntN(len(c.uploads)))
	default:
		number := 1 + c.rnd.IntN(12)
		_, err := c.writer.PutPart(c.r.Ctx, "b", c.parted.Key, c.parted.ID, number, Body(nil))
		Want(c.t, err, nil)
		c.parts[number] = true
	}
	c.observe()
}

func (c *churn) observe() {
	if c.view != nil {
		now := c.view()
		c.steady = slices.DeleteFunc(c.steady, func(name string) bool { return !slices.Contains(now, name) })
		for _, name := range now {
			c.ever[name] = true
		}
	}
}

// deleteListed deletes entries that were listed, the last one first, as programs do that
// empty a bucket.
func (c *churn) deleteListed(n int) {
	for _, name := range slices.Backward(c.listed[max(len(c.listed)-n, 0):]) {
		key, id, _ := strings.Cut(name, " ")
		c.deleteVersion(key, slices.IndexFunc(c.versions[key], func(v churnVersion) bool { return v.name == name }))
		c.abortUpload(slices.IndexFunc(c.uploads, func(u store.Upload) bool { return u.ID == id }))
		c.observe()
	}
}

// run lists page by page, with changes between the pages and between the reads of one page.
func (c *churn) run(what string, view func() []string, page func() (names []string, more bool)) {
	c.view, c.steady, c.ever, c.listed = view, view(), map[string]bool{}, nil
	c.observe()
	disturb := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.rnd.IntN(4) == 0 {
			c.change()
		}
	}
	c.r.Meta.OnScan(func(meta.ScanRequest) { disturb() })
	c.r.Meta.OnGet(func([]byte) { disturb() })
	for more := true; more; {
		var names []string
		names, more = page()
		c.listed = append(c.listed, names...)
		c.deleteListed(c.rnd.IntN(4))
		for range c.rnd.IntN(3) {
			c.change()
		}
	}
	c.r.Meta.OnScan(nil)
	c.r.Meta.OnGet(nil)
	for _, name := range c.listed {
		if !c.ever[name] {
			c.t.Fatalf("%s: %q is listed and never existed", what, name)
		}
	}
	got := slices.DeleteFunc(slices.Clone(c.listed), func(name string) bool { return !slices.Contains(c.steady, name) })
	if !slices.Equal(got, c.steady) {
		c.t.Fatalf("%s:\nlisted             %q\nexisted throughout %q", what, c.listed, c.steady)
	}
}

// grouped is the listing of names, which begin with their key and a space.
func grouped(names []string, prefix, delimiter string) (out []string) {
	for _, name := range names {
		rest, ok := strings.CutPrefix(name, prefix)
		if i := strings.Index(rest, "/"); ok && delimiter != "" && i >= 0 {
			name = prefix + rest[:i+1]
		}
		if ok {
			out = append(out, name)
		}
	}
	return slices.Compact(out)
}

// merged puts the common prefixes of a page among its other entries.
func merged(names, prefixes []string) []string {
	all := append(names, prefixes...)
	slices.SortStableFunc(all, func(a, b string) int { return strings.Compare(strings.Fields(a)[0], strings.Fields(b)[0]) })
	return all
}

func (c *churn) allVersions() (names []string) {
	for _, key := range churnKeys {
		for _, v := range c.versions[key] {
			names = append(names, v.name)
		}
	}
	return names
}

func ownersOf(list []store.Object) (names []string) {
	for _, o := range list {
		names = append(names, o.Owner)
	}
	return names
}

func (c *churn) listVersions(prefix, delimiter string, limit int) {
	req := store.VersionsRequest{Bucket: "b", Prefix: prefix, Delimiter: delimiter, Max: limit}
	c.run(fmt.Sprintf("%+v", req), func() []string { return grouped(c.allVersions(), prefix, delimiter) }, func() ([]string, bool) {
		p, err := c.r.ListVersions(c.r.Ctx, req)
		Want(c.t, err, nil)
		req.KeyAfter, req.VersionAfter = p.LastKey, p.LastVersion
		return merged(ownersOf(p.Objects), p.Prefixes), p.Truncated
	})
}

func (c *churn) listObjects(prefix, delimiter string, limit int) {
	req := store.ListRequest{Bucket: "b", Prefix: prefix, Delimiter: delimiter, Max: limit}
	view := func() (keys []string) {
		for _, key := range churnKeys {
			if list := c.versions[key]; len(list) > 0 && !list[0].marker {
				keys = append(keys, key)
			}
		}
		return keys
	}
	// A common prefix lasts with a key of it, not with one key after another.
	steady := view()
	c.run(fmt.Sprintf("%+v", req), func() []string {
		now := view()
		steady = slices.DeleteFunc(steady, func(key string) bool { return !slices.Contains(now, key) })
		c.steady = grouped(steady, prefix, delimiter)
		return grouped(now, prefix, delimiter)
	}, func() ([]string, bool) {
		p, err := c.r.ListObjects(c.r.Ctx, req)
		Want(c.t, err, nil)
		req.After = p.Last
		return merged(KeysOf(p.Objects), p.Prefixes), p.Truncated
	})
}

func (c *churn) listUploads(prefix, delimiter string, limit int) {
	names := func(ups []store.Upload) (list []string) {
		for _, u := range ups {
			list = append(list, u.Key+" "+u.ID)
		}
		return list
	}
	key, id := "", ""
	c.run("uploads", func() []string { return grouped(slices.Sorted(slices.Values(names(c.uploads))), prefix, delimiter) }, func() ([]string, bool) {
		ups, prefixes, more, err := c.r.ListUploads(c.r.Ctx, "b", prefix, delimiter, key, id, limit)
		Want(c.t, err, nil)
		page := merged(names(ups), prefixes)
		if more {
			key, id, _ = strings.Cut(page[len(page)-1], " ")
		}
		return page, more
	})
}

func (c *churn) listParts(limit int) {
	after := 0
	c.run("parts", func() (names []string) {
		for _, n := range slices.Sorted(maps.Keys(c.parts)) {
			names = append(names, Numbered(n))
		}
		return names
	}, func() (names []string, more bool) {
		_, parts, more, err := c.r.ListParts(c.r.Ctx, "b", c.parted.Key, c.parted.ID, after, limit)
		Want(c.t, err, nil)
		for _, p := range parts {
			names, after = append(names, Numbered(p.Number)), p.Number
		}
		return names, more
	})
}

// listSnapshots reads what inventory, replication and search read: exactly the versions at a position.
func (c *churn) listSnapshots() {
	f := c.r.Feed(c.t, "b", FeedReader)
	at, err := f.Position(c.r.Ctx)
	Want(c.t, err, nil)
	then, got := c.allVersions(), []string(nil)
	c.r.Meta.OnScan(func(req meta.ScanRequest) {
		for n := c.rnd.IntN(4); n > 0 && req.Start[0] == row.KindObject; n-- {
			c.change()
		}
	})
	for slot, cursor := range at {
		for s := f.Snapshot(slot, cursor, "", ""); ; {
			list, err := s.Next(c.r.Ctx)
			if err == io.EOF {
				break
			}
			Want(c.t, err, nil)
			got = append(got, ownersOf(list)...)
		}
	}
	if got = merged(got, nil); !slices.Equal(got, then) {
		c.t.Fatalf("snapshot:\nlisted  %q\nexisted %q", got, then)
	}
}

// Every listing has each entry that exists throughout it, once and in order.
func TestListingsUnderChange(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Parallel()
	for seed := range racetest.Scaled(integrationtest.Scaled[uint64](t, 60, 10), 6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			c := newChurn(t, seed)
			for _, limit := range []int{1, 2, 3, 7, store.ListMax} {
				prefix, delimiter := []string{"", "", "a", "b/"}[c.rnd.IntN(4)], []string{"", "", "/"}[c.rnd.IntN(3)]
				c.listVersions(prefix, delimiter, limit)
				c.listObjects(prefix, delimiter, limit)
				c.listUploads(prefix, delimiter, limit)
				c.listParts(limit)
			}
			c.listSnapshots()
		})
	}
}

// Some programs take the id of the last version for the marker, also where it is "null".
func TestListingContinuesBehindDeletedVersion(t *testing.T) {
	for null := range 4 {
		r := NewRig(t)
		for i := range 4 {
			Want(t, r.SetVersioning(r.Ctx, "b", map[bool]store.Versioning{true: store.VersioningSuspended, false: store.VersioningEnabled}[i == null]), nil)
			r.Put(t, "b", "k", "")
		}
		for req, more := (store.VersionsRequest{Bucket: "b", Max: 1}), true; more; {
			p, err := r.ListVersions(r.Ctx, req)
			Want(t, err, nil)
			for _, o := range p.Objects {
				_, err = r.DeleteObject(r.Ctx, "b", o.Key, o.Version, "me", store.Conditions{})
				Want(t, err, nil)
				req.KeyAfter, req.VersionAfter = o.Key, o.Version
			}
			more = p.Truncated
		}
		r.Holds(t, "")
	}
}

func TestCostBehindDeleteMarkers(t *testing.T) {
	if testing.Short() {
		t.Skip("writes thousands of rows")
	}
	r := NewRig(t)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	for i := range 3000 {
		Want(t, Unput(r.Ctx, r.Store, "b", "dir/gone/"+Numbered(i), store.Conditions{}), nil)
	}
	for _, key := range []string{"a", "b", "dir/kept"} {
		r.Put(t, "b", key, "")
	}
	const slots = 4
	cost := func(req store.ListRequest, first string) int64 {
		var scans atomic.Int64
		r.Meta.OnScan(func(meta.ScanRequest) { scans.Add(1) })
		req.Bucket = "b"
		if p, err := r.ListObjects(r.Ctx, req); err != nil || p.Objects[0].Key != first {
			t.Fatalf("%+v: %+v, %v", req, p, err)
		}
		return scans.Load()
	}
	for _, delimiter := range []string{"", "/"} {
		req := store.ListRequest{Prefix: "dir/", Delimiter: delimiter, Max: store.ListMax}
		thousand := cost(req, "dir/kept")
		req.Max = 1
		if one := cost(req, "dir/kept"); one > thousand+slots { // the first page of a slot has two rows
			t.Errorf("delimiter %q: %d scans for one key, %d for a thousand", delimiter, one, thousand)
		}
		if scans := cost(store.ListRequest{Delimiter: delimiter, Max: 1}, "a"); scans > slots {
			t.Errorf("delimiter %q: %d scans for a key before the markers", delimiter, scans)
		}
	}
}
