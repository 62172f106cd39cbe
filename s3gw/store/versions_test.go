package store

import (
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/store/row"
)

// A gateway that has not heard of it yet follows a change of versioning at once.
func TestVersioningIsHeededAtOnce(t *testing.T) {
	r := newRig(t)
	second := r.again()
	r.put(t, "b", "k", "null version")
	_, err := second.HeadObject(r.ctx, "b", "k", "") // fills the cache
	want(t, err, nil)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	o, err := second.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: "k", Owner: "me"}, body([]byte("x")))
	want(t, err, nil)
	if o.Version == "" {
		t.Fatal("a PUT through the other gateway replaced the null version")
	}
	d, err := second.DeleteObject(r.ctx, "b", "k", "", "me", Conditions{IfMatch: []string{o.ETag}})
	want(t, err, nil)
	if !d.Marker {
		t.Fatal("a DELETE left no marker")
	}
	// A delete marker on top counts as absent.
	_, err = second.DeleteObject(r.ctx, "b", "k", "", "me", Conditions{IfMatch: []string{"*"}})
	want(t, err, ErrNoSuchKey)
	_, err = r.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: "k", Conditions: Conditions{IfMatch: []string{o.ETag}}}, body(nil))
	want(t, err, ErrNoSuchKey)
	_, err = r.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: "k", Conditions: Conditions{IfNoneMatch: []string{"*"}}}, body(nil))
	want(t, err, nil)
	if got := r.read(t, "b", "k"); got != "" {
		t.Fatalf("current is %q", got)
	}
}

// Versions that are deleted all at once are all gone: one that becomes current
// meanwhile must not be taken for one that is not there.
func TestVersionsDeletedTogether(t *testing.T) {
	r := newRig(t)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	for range 40 {
		var ids []string
		for range 6 {
			ids = append(ids, r.put(t, "b", "k", "x").Version)
		}
		d, err := r.DeleteObject(r.ctx, "b", "k", "", "me", Conditions{})
		want(t, err, nil)
		var group errgroup.Group
		for _, id := range append(ids, d.Version) {
			group.Go(func() error {
				_, err := r.DeleteObject(r.ctx, "b", "k", id, "me", Conditions{})
				return err
			})
		}
		want(t, group.Wait(), nil)
		p, err := r.ListVersions(r.ctx, VersionsRequest{Bucket: "b", Max: 10})
		want(t, err, nil)
		if len(p.Objects) > 0 {
			t.Fatalf("%d versions are left", len(p.Objects))
		}
	}
	r.audit(t)
}

// A version that becomes current between the two reads of its deletion.
func TestVersionMovesWhileItIsDeleted(t *testing.T) {
	r := newRig(t)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	old, cover := r.put(t, "b", "k", "old"), r.put(t, "b", "k", "cover")
	b, err := r.catalog.Lookup(r.ctx, "b")
	want(t, err, nil)
	id, _ := row.ParseVersionID(old.Version)
	at := b.PartitionOf("k").OldObject("k", id)
	fired := false
	r.meta.OnGet(func(key []byte) {
		if fired || string(key) != string(at) {
			return
		}
		fired = true
		_, err := r.again().DeleteObject(r.ctx, "b", "k", cover.Version, "me", Conditions{})
		want(t, err, nil)
	})
	_, err = r.DeleteObject(r.ctx, "b", "k", old.Version, "me", Conditions{})
	want(t, err, nil)
	if left := r.census(t); !fired || left[row.KindObject] != 0 {
		t.Fatalf("fired %t, %d versions left", fired, left[row.KindObject])
	}
	r.audit(t)
}

// A clock that goes back does not change the order of versions.
func TestVersionsKeepTheirOrder(t *testing.T) {
	r := newRig(t)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	first := r.put(t, "b", "k", "first")
	r.clock.Advance(-1e12)
	second := r.put(t, "b", "k", "second")
	p, err := r.ListVersions(r.ctx, VersionsRequest{Bucket: "b", Max: 10})
	want(t, err, nil)
	if len(p.Objects) != 2 || p.Objects[0].Version != second.Version || p.Objects[1].Version != first.Version {
		t.Fatalf("%+v", p.Objects)
	}
	_, err = r.DeleteObject(r.ctx, "b", "k", second.Version, "me", Conditions{})
	want(t, err, nil)
	if got := r.read(t, "b", "k"); got != "first" {
		t.Fatalf("current is %q", got)
	}
}

// A copy onto itself makes a version with content of its own.
func TestCopyOntoItselfKeepsTheOldVersion(t *testing.T) {
	r := newRig(t)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	old := r.put(t, "b", "k", "content")
	req := &CopyRequest{Replace: true, Put: PutRequest{Bucket: "b", Key: "k", Owner: "me"}}
	req.Source.Bucket, req.Source.Key = "b", "k"
	o, err := r.CopyObject(r.ctx, req)
	want(t, err, nil)
	if o.Version == old.Version || o.Version == "" {
		t.Fatalf("version %q", o.Version)
	}
	_, err = r.DeleteObject(r.ctx, "b", "k", old.Version, "me", Conditions{})
	want(t, err, nil)
	if got := r.read(t, "b", "k"); got != "content" || len(r.stripes.Writes()) != 2 {
		t.Fatalf("%q, %d extents", got, len(r.stripes.Writes()))
	}
}

// Settings are stored, replaced and removed, and survive a change of state.
func TestSettings(t *testing.T) {
	r := newRig(t)
	want(t, r.PutSetting(r.ctx, "b", "x", []byte("1")), nil)
	want(t, r.PutSetting(r.ctx, "b", "a", []byte("2")), nil)
	want(t, r.PutSetting(r.ctx, "b", "x", []byte("3")), nil)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	// A deletion that is taken back goes through every state of the record.
	r.before(t, row.KindBucket, func(second *rig) { second.put(t, "b", "k", "") })
	want(t, r.DeleteBucket(r.ctx, "b"), ErrBucketNotEmpty)
	b, err := r.HeadBucket(r.ctx, "b")
	want(t, err, nil)
	if b.Versioning != VersioningEnabled {
		t.Errorf("versioning is %q after the deletion was taken back", b.Versioning)
	}
	for name, content := range map[string]string{"x": "3", "a": "2", "other": ""} {
		got, err := r.again().Setting(r.ctx, "b", name)
		want(t, err, nil)
		if string(got) != content || (got == nil) != (content == "") {
			t.Errorf("%s: %q", name, got)
		}
	}
	want(t, r.PutSetting(r.ctx, "b", "x", nil), nil)
	if got, _ := r.Setting(r.ctx, "b", "x"); got != nil {
		t.Errorf("x is still %q", got)
	}
	want(t, r.PutSetting(r.ctx, "nope", "x", nil), ErrNoSuchBucket)
	if err := r.PutSetting(r.ctx, "b", "x", make([]byte, catalog.SettingBytesMax+1)); err == nil {
		t.Error("a setting of any size is taken")
	}
}

// A deletion by size or time is judged at the commit, against what is there: an
// object, a delete marker, a version, or nothing.
func TestDeleteBySizeAndTime(t *testing.T) {
	r := newRig(t)
	size := func(n uint64) Conditions { return Conditions{IfBytes: &n} }
	at := func(m time.Time) Conditions { return Conditions{IfModifiedAt: &m} }
	del := func(version string, c Conditions) error {
		_, err := r.DeleteObject(r.ctx, "b", "k", version, "me", c)
		return err
	}
	long := time.Date(2015, 1, 1, 0, 0, 0, 0, time.UTC)
	want(t, del("", size(9)), nil) // nothing is there
	o := r.put(t, "b", "k", "four")
	want(t, del("", size(9)), ErrPreconditionFailed)
	want(t, del("", at(long)), ErrPreconditionFailed)
	want(t, del("", at(o.Modified.Truncate(time.Second))), nil)
	r.put(t, "b", "k", "four")
	want(t, del("", size(4)), nil)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	o = r.put(t, "b", "k", "four")
	want(t, del(o.Version, size(9)), ErrPreconditionFailed)
	want(t, del("", size(4)), nil)
	want(t, del("", size(4)), ErrPreconditionFailed) // a delete marker has no bytes
	want(t, del("", at(long)), ErrPreconditionFailed)
	want(t, del(o.Version, size(4)), nil)
	want(t, del(o.Version, size(9)), nil)
}
