package store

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
	"ashlar/s3gw/store/row"
)

// TestBucketThatComesBack proves that a bucket which was once not in the directory
// is looked for again: a restored backup brings its id back, and what it holds
// must not pass for nobody's.
func TestBucketThatComesBack(t *testing.T) {
	r := newRig(t)
	o := r.put(t, "b", "k", "content")
	refs := NewReferences(r.meta)
	refers := func() bool {
		t.Helper()
		says, err := refs.Refers(r.ctx, o.Bucket, "k", o.Extents)
		if err != nil {
			t.Fatal(err)
		}
		return says[0]
	}
	refs.finder.Gone = map[ashlar.BucketID]time.Time{o.Bucket: time.Now().Add(-striperefs.GoneFor)}
	if !refers() {
		t.Error("the bucket is taken for gone for ever")
	}
	if k, err := refs.finder.Bucket(r.ctx, ashlar.BucketID{1}); k != nil || err != nil {
		t.Error("a bucket that never was:", k, err)
	}
	refs.finder.Meta = nil // another look at the directory would show
	if k, err := refs.finder.Bucket(r.ctx, ashlar.BucketID{1}); k != nil || err != nil {
		t.Error("asked again at once:", k, err)
	}
}

// TestOwnersOfWrites looks for writes without knowing their keys: those of objects, of an
// object with a long list of extents, of a part, and one that nothing refers to.
func TestOwnersOfWrites(t *testing.T) {
	r := newRig(t)
	first, second, gone := r.put(t, "b", "k1", "one"), r.put(t, "b", "dir/k2", "two"), r.put(t, "b", "k3", "three")
	if _, err := r.DeleteObject(r.ctx, "b", "k3", "", "me", Conditions{}); err != nil {
		t.Fatal(err)
	}
	b, err := r.catalog.Lookup(r.ctx, "b")
	if err != nil {
		t.Fatal(err)
	}
	r.putMany(t, b, "many", row.InlineExtentsMax+1)
	many, err := r.HeadObject(r.ctx, "b", "many", "")
	if err != nil {
		t.Fatal(err)
	}
	id := r.upload(t, "big", Upload{})
	r.part(t, "big", id, 7, "a part", nil)
	var part ashlar.Extent
	refs := NewReferences(r.meta)
	if err := refs.Each(r.ctx, first.Bucket, "big", nil, func(ref Reference) { part = ref.Extents[0] }); err != nil {
		t.Fatal(err)
	}
	want := map[ashlar.WriteID]string{
		first.Extents[0].Write: "k1", second.Extents[0].Write: "dir/k2", many.Extents[row.InlineExtentsMax].Write: "many", part.Write: "big",
	}
	ask := map[ashlar.WriteID]bool{gone.Extents[0].Write: true, ashlar.NewWriteID(): true}
	for w := range want {
		ask[w] = true
	}
	found, err := refs.Owners(r.ctx, ask)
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
	r := newRig(t)
	b, err := r.catalog.Lookup(r.ctx, "b")
	if err != nil {
		t.Fatal(err)
	}
	refs := NewReferences(r.meta)
	for n := range 50 {
		r.put(t, "b", fmt.Sprint("k", n), "content")
	}
	r.putMany(t, b, "many", row.InlineExtentsMax+1)
	r.part(t, "open", r.upload(t, "open", Upload{}), 7, "a part", nil)
	var shards []ashlar.ShardID
	var last ashlar.ShardID
	for _, pt := range b.Partitions() {
		shards, last = append(shards, pt.Shard), max(last, pt.Shard)
	}
	list := func(refs *References, shards ...ashlar.ShardID) (map[string]int, error) {
		found := map[string]int{}
		return found, refs.Extents(r.ctx, shards, func(_ ashlar.BucketID, key string, extents []ashlar.Extent) error {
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
	if rest, err := list(NewReferences(shardDown{r.meta, last}), shards...); err == nil || len(one) == 0 || !maps.Equal(rest, all) {
		t.Errorf("without shard %d, which has %d keys: %d of %d keys, %v", last, len(one), len(rest), len(all), err)
	}
}
