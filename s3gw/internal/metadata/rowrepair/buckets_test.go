package rowrepair_test

import (
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestMendBuckets(t *testing.T) {
	marker := func(sl metadb.Partition, kind byte, generation uint64) []meta.Put {
		put, _ := catalog.MarkerPut(sl.Header(kind), generation)
		return []meta.Put{put}
	}
	for name, damage := range map[string]func(metadb.Partition) meta.Txn{
		"before its creation": func(sl metadb.Partition) meta.Txn {
			return meta.Txn{Deletes: [][]byte{sl.Header(row.KindOpen), sl.Mark(row.MarkVersioned), sl.Mark(row.MarkEnabled), sl.Mark(row.MarkLocked)}}
		},
		"before object lock": func(sl metadb.Partition) meta.Txn { return meta.Txn{Deletes: [][]byte{sl.Mark(row.MarkLocked)}} },
		"in a later deletion": func(sl metadb.Partition) meta.Txn {
			return meta.Txn{Deletes: [][]byte{sl.Header(row.KindOpen)}, Puts: marker(sl, row.KindClosed, catalog.GenerationFirst)}
		},
		"after a failed deletion": func(sl metadb.Partition) meta.Txn {
			return meta.Txn{Puts: marker(sl, row.KindOpen, catalog.GenerationFirst+1)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, rows := t.Context(), metatest.NewModel()
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			s := store.New(rows, nil, func() *topology.Map {
				return &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1)}
			}, store.Options{})
			check(s.CreateBucketWith(ctx, "me", "damaged", "", store.BucketOptions{Locked: true}))
			check(s.CreateBucket(ctx, "me", "intact", ""))
			b, err := s.Internals().Catalog.Read(ctx, "damaged")
			check(err)
			sl := b.Partitions()[1]
			txn := damage(sl)
			txn.ID = ashlar.RequestID(ashlar.NewID())
			check(rows.Commit(ctx, sl.Shard, &txn))
			for _, want := range []int{1, 0} {
				if names, err := store.MendBuckets(ctx, rows); err != nil || len(names) != want || want == 1 && names[0] != "damaged" {
					t.Fatalf("repaired %q, want %d: %v", names, want, err)
				}
			}
			if state, err := s.Internals().Catalog.ReadVersioning(ctx, sl); state != row.Bucket_LOCKED {
				t.Errorf("the partition has versioning %v: %v", state, err)
			}
			if open, _, err := s.Internals().Catalog.Markers(ctx, sl, catalog.GenerationFirst); open == nil {
				t.Errorf("the partition is not open: %v", err)
			}
		})
	}
}

func TestMendLeavesOnlyRulesThatBothHave(t *testing.T) {
	a, b := lifecycle.Rule{Enabled: true, Prefix: "a", Days: 1}, lifecycle.Rule{Enabled: true, Prefix: "b", Days: 1}
	longer := lifecycle.Rule{Enabled: true, Prefix: "b", Days: 99}
	for name, c := range map[string]struct {
		record, partition []lifecycle.Rule
		reported          int
		left              string
	}{
		"equal":             {[]lifecycle.Rule{a, b}, []lifecycle.Rule{a, b}, 0, ""},
		"all withdrawn":     {nil, []lifecycle.Rule{a, b}, 1, "ab"},
		"one changed":       {[]lifecycle.Rule{a, longer}, []lifecycle.Rule{a, b}, 1, "b"},
		"the record is old": {[]lifecycle.Rule{a, b}, []lifecycle.Rule{a}, 1, "b"},
	} {
		t.Run(name, func(t *testing.T) {
			r := Daily(t)
			r.Put(t, "b", "a", "content")
			r.Put(t, "b", "b", "content")
			if c.record != nil {
				r.Rule(t, c.record...)
			}
			bucket, err := r.Internals().Catalog.Read(r.Ctx, "b")
			Want(t, err, nil)
			for _, sl := range bucket.Partitions() {
				Want(t, r.Internals().Catalog.MarkLifecycle(r.Ctx, bucket, sl, &row.Bucket{Lifecycle: rowconv.RowLifecycle(&lifecycle.Config{Rules: c.partition})}), nil)
			}
			r.Pass(t, 0)
			if names, err := store.MendBuckets(r.Ctx, r.Meta); err != nil || len(names) != c.reported {
				t.Errorf("repaired %q: %v", names, err)
			}
			r.Pass(t, 3)
			left := ""
			for _, key := range []string{"a", "b"} {
				if _, err := r.HeadObject(r.Ctx, "b", key, ""); err == nil {
					left += key
				}
			}
			if left != c.left {
				t.Errorf("objects %q are left, want %q", left, c.left)
			}
		})
	}
}
