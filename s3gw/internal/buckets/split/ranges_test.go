package split_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/buckets/split"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestRangeIsCutBetweenKeysInTheMiddle(t *testing.T) {
	for name, c := range map[string]struct {
		keys  string
		cut   string
		lower int64
	}{
		"even":                {"abcdef", "d", 3},
		"two keys":            {"ab", "b", 1},
		"many versions first": {"aaaaaabc", "b", 6},
		"many versions last":  {"abcccccc", "c", 2},
		"one key":             {keys: "aaa"},
		"empty":               {},
	} {
		t.Run(name, func(t *testing.T) {
			r := BareRig(t.Context())
			defer r.Close()
			Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 1}), nil)
			Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
			for _, key := range c.keys {
				r.Put(t, "b", string(key), "")
			}
			if c.cut == "" {
				Want(t, r.SplitPartitionByRange(r.Ctx, "b", 0), split.ErrOneKey)
				return
			}
			r.SplitByRange(t, 0)
			list, err := r.Partitions(r.Ctx, "b")
			Want(t, err, nil)
			if p := list.Partitions; p[0].From != "" || p[0].To != c.cut || p[1].From != c.cut || p[1].To != "" ||
				p[0].Versions != c.lower || p[1].Versions != int64(len(c.keys))-c.lower {
				t.Errorf("%+v", p)
			}
			r.Tidy(t)
		})
	}
}

// TestPageCostByRanges counts the scans for pages that begin all over the bucket.
func TestPageCostByRanges(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	r := BareRig(t.Context())
	defer r.Close()
	Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 4}), nil)
	partitions := racetest.Scaled(128, 16)
	keys := partitions * 300 // a page has 250 of each share
	name := func(n int) string { return fmt.Sprintf("d%d/%05d", n*2/keys, n) }
	for n := range keys {
		r.Put(t, "b", name(n), "")
	}
	for r.SplitAllByRange(t) < partitions {
	}
	s := r.Mover()
	var scans atomic.Int64
	r.Meta.OnScan(func(meta.ScanRequest) { scans.Add(1) })
	list := func(req store.ListRequest) (store.ListPage, int64) {
		scans.Store(0)
		req.Bucket, req.Max = "b", store.ListMax
		page, err := s.ListObjects(r.Ctx, req)
		Want(t, err, nil)
		return page, scans.Load()
	}
	var most int64
	for first := 1; first < keys-store.ListMax; first += 701 {
		page, n := list(store.ListRequest{After: name(first - 1)})
		most = max(most, n)
		if len(page.Objects) != store.ListMax || page.Objects[0].Key != name(first) || page.Last != name(first+store.ListMax-1) {
			t.Fatalf("from key %d: %d keys up to %s", first, len(page.Objects), page.Last)
		}
	}
	page, root := list(store.ListRequest{Delimiter: "/"})
	t.Logf("%d partitions: at most %d scans for a page, %d for the two directories", partitions, most, root)
	if most > 8 || root > 16 || !slices.Equal(page.Prefixes, []string{"d0/", "d1/"}) {
		t.Errorf("a listing costs too much, or the directories are %v", page.Prefixes)
	}
}

// withoutShard fails all reads of one shard.
type withoutShard struct {
	meta.Store
	down ashlar.ShardID
}

func (w withoutShard) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if shard == w.down {
		return meta.Row{}, ErrLost
	}
	return w.Store.Get(ctx, shard, key)
}

func (w withoutShard) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if shard == w.down {
		return meta.ScanPage{}, ErrLost
	}
	return w.Store.Scan(ctx, shard, req)
}

func TestOnlyListingsThatTouchAnUnavailableShardFail(t *testing.T) {
	r := BareRig(t.Context())
	defer r.Close()
	Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 1}), nil)
	for _, key := range strings.Fields("a/1 a/2 a/3 m/1 m/2 m/3") {
		r.Put(t, "b", key, "")
	}
	r.SplitByRange(t, 0)
	for number := range 2 {
		Want(t, r.MovePartition(r.Ctx, "b", number, ashlar.ShardID(1+number)), nil)
		Want(t, r.Relocate(r.Ctx, r.BucketID(t)), nil)
	}
	for _, c := range []struct {
		down ashlar.ShardID
		req  store.ListRequest
		keys int // -1: it fails
	}{
		{1, store.ListRequest{Prefix: "m/", Max: 9}, 3}, {1, store.ListRequest{After: "m/1", Max: 9}, 2}, {1, store.ListRequest{Prefix: "x", Max: 9}, 0},
		{1, store.ListRequest{Max: 1}, -1}, {1, store.ListRequest{Prefix: "b", Max: 9}, -1},
		{2, store.ListRequest{Prefix: "a/", Max: 9}, 3}, {2, store.ListRequest{Max: 2}, 2}, {2, store.ListRequest{Max: 3}, -1},
	} {
		s := store.New(withoutShard{r.Meta, c.down}, r.Stripes, ClusterMap, store.Options{})
		c.req.Bucket = "b"
		page, err := s.ListObjects(r.Ctx, c.req)
		if c.keys < 0 && !ashlar.Is(err, ashlar.Unavailable) || c.keys >= 0 && (err != nil || len(page.Objects) != c.keys) {
			t.Errorf("without shard %d, %+v: %d keys, %v", c.down, c.req, len(page.Objects), err)
		}
	}
}

func TestFormatsOfSplitsByHashAndByRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := BareRig(t.Context())
		defer r.Close()
		Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 1}), nil)
		for n := range 100 {
			r.Put(t, "b", Numbered(n), "")
		}
		id := r.BucketID(t)
		beginDue := func(s *store.Store) {
			t.Helper()
			if begun, err := s.Spread(r.Ctx, 1000); begun != 1 || err != nil {
				t.Fatalf("%d splits began: %v", begun, err)
			}
		}
		formats := func(bucket, operation uint32) {
			t.Helper()
			b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
			Want(t, err, nil)
			j, err := r.Internals().Splits.OperationAt(r.Ctx, row.RelocationKey(id))
			if err != nil || b.Row.Format != bucket || j == nil != (operation == 0) || j != nil && j.Format != operation {
				t.Fatalf("the bucket has format %d, and the split is %+v: %v", b.Row.Format, j, err)
			}
		}
		Want(t, r.SplitPartition(r.Ctx, "b", 0), nil)
		formats(row.FormatWithPartitions, row.Format)
		Want(t, r.Relocate(r.Ctx, id), nil)
		Want(t, r.SplitPartitionByRange(r.Ctx, "b", 0), nil)
		formats(row.FormatWithPartitions, row.FormatRelocatesRange)
		beginDue(r.Store) // the other partition, in parallel
		formats(row.FormatWithRanges, row.FormatRelocatesRange)
		Want(t, r.Relocate(r.Ctx, id), nil)
		formats(row.FormatWithRanges, 0)
		Want(t, r.SetQuota(r.Ctx, "b", store.Quota{Objects: 1000}), nil)
		if got := r.ListAll(t, store.ListRequest{Bucket: "b", Max: 7}); len(got) != 100 {
			t.Errorf("%d keys are listed", len(got))
		}
		r.Tidy(t)
	})
}
