package striperefs_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/objectdata/striperefs"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// TestBucketThatComesBack proves that a bucket which was once not in the directory
// is looked for again: a restored backup brings its id back, and what it holds
// must not pass for nobody's.
func TestBucketThatComesBack(t *testing.T) {
	r := NewRig(t)
	o := r.Put(t, "b", "k", "content")
	refs := striperefs.New(r.Meta)
	refers := func() bool {
		t.Helper()
		says, err := refs.Refers(r.Ctx, o.Bucket, "k", o.Extents)
		if err != nil {
			t.Fatal(err)
		}
		return says[0]
	}
	refs.Gone = map[ashlar.BucketID]time.Time{o.Bucket: time.Now().Add(-striperefs.GoneFor)}
	if !refers() {
		t.Error("the bucket is taken for gone for ever")
	}
	if k, err := refs.Bucket(r.Ctx, ashlar.BucketID{1}); k != nil || err != nil {
		t.Error("a bucket that never was:", k, err)
	}
	refs.Meta = nil // another look at the directory would show
	if k, err := refs.Bucket(r.Ctx, ashlar.BucketID{1}); k != nil || err != nil {
		t.Error("asked again at once:", k, err)
	}
}

// TestOwnersOfWrites looks for writes without knowing their keys: those of objects, of an
// object with a long list of extents, of a part, and one that nothing refers to.
func TestOwnersOfWrites(t *testing.T) {
	r := NewRig(t)
	first, second, gone := r.Put(t, "b", "k1", "one"), r.Put(t, "b", "dir/k2", "two"), r.Put(t, "b", "k3", "three")
	if _, err := r.DeleteObject(r.Ctx, "b", "k3", "", "me", store.Conditions{}); err != nil {
		t.Fatal(err)
	}
	b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
	if err != nil {
		t.Fatal(err)
	}
	r.PutMany(t, b, "many", row.InlineExtentsMax+1)
	many, err := r.HeadObject(r.Ctx, "b", "many", "")
	if err != nil {
		t.Fatal(err)
	}
	id := r.Upload(t, "big", store.Upload{})
	r.Part(t, "big", id, 7, "a part", nil)
	var part ashlar.Extent
	refs := store.NewReferences(r.Meta)
	if err := refs.Each(r.Ctx, first.Bucket, "big", nil, func(ref store.Reference) { part = ref.Extents[0] }); err != nil {
		t.Fatal(err)
	}
	want := map[ashlar.WriteID]string{
		first.Extents[0].Write: "k1", second.Extents[0].Write: "dir/k2", many.Extents[row.InlineExtentsMax].Write: "many", part.Write: "big",
	}
	ask := map[ashlar.WriteID]bool{gone.Extents[0].Write: true, ashlar.NewWriteID(): true}
	for w := range want {
		ask[w] = true
	}
	found, err := refs.Owners(r.Ctx, ask)
	if err != nil || len(found) != len(want) {
		t.Errorf("%d found of %d: %v", len(found), len(want), err)
	}
	for w, key := range want {
		if o := found[w]; o.Key != key || o.Bucket != first.Bucket {
			t.Errorf("%v, want %s", o, key)
		}
	}
}

// shardDown fails every scan of one shard.
type shardDown struct {
	meta.Store
	down ashlar.ShardID
}

func (s shardDown) Scan(ctx context.Context, id ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if id == s.down {
		return meta.ScanPage{}, errors.New("no leader")
	}
	return s.Store.Scan(ctx, id, req)
}

func TestExtentsOfShards(t *testing.T) {
	r := NewRig(t)
	b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
	if err != nil {
		t.Fatal(err)
	}
	refs := store.NewReferences(r.Meta)
	for n := range 50 {
		r.Put(t, "b", fmt.Sprint("k", n), "content")
	}
	r.PutMany(t, b, "many", row.InlineExtentsMax+1)
	r.Part(t, "open", r.Upload(t, "open", store.Upload{}), 7, "a part", nil)
	var shards []ashlar.ShardID
	var last ashlar.ShardID
	for _, pt := range b.Partitions() {
		shards, last = append(shards, pt.Shard), max(last, pt.Shard)
	}
	list := func(refs *store.References, shards ...ashlar.ShardID) (map[string]int, error) {
		found := map[string]int{}
		return found, refs.Extents(r.Ctx, shards, func(_ ashlar.BucketID, key string, extents []ashlar.Extent) error {
			found[key] += len(extents)
			return nil
		})
	}
	all, err := list(refs, shards...)
	if err != nil || len(all) != 52 || all["many"] != row.InlineExtentsMax+1 || all["open"] != 1 {
		t.Fatalf("%v, %v", all, err)
	}
	one, _ := list(refs, last)
	maps.DeleteFunc(all, func(key string, _ int) bool { return one[key] > 0 })
	if rest, err := list(store.NewReferences(shardDown{r.Meta, last}), shards...); err == nil || len(one) == 0 || !maps.Equal(rest, all) {
		t.Errorf("without shard %d, which has %d keys: %d of %d keys, %v", last, len(one), len(rest), len(all), err)
	}
}
