package store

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
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/store/row"
)

func (r *rig) splitByRange(t tester, number int) {
	t.Helper()
	s := r.mover()
	want(t, s.SplitPartitionByRange(r.ctx, "b", number), nil)
	want(t, s.Relocate(r.ctx, r.bucketID(t)), nil)
}

// splitAllByRange returns the new number of partitions.
func (r *rig) splitAllByRange(t tester) int {
	t.Helper()
	list, err := r.Partitions(r.ctx, "b")
	want(t, err, nil)
	for number := range list.Partitions {
		r.splitByRange(t, number)
	}
	return 2 * len(list.Partitions)
}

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
			r := bareRig(t.Context())
			defer r.Close()
			want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 1}), nil)
			want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
			for _, key := range c.keys {
				r.put(t, "b", string(key), "")
			}
			if c.cut == "" {
				want(t, r.SplitPartitionByRange(r.ctx, "b", 0), split.ErrOneKey)
				return
			}
			r.splitByRange(t, 0)
			list, err := r.Partitions(r.ctx, "b")
			want(t, err, nil)
			if p := list.Partitions; p[0].From != "" || p[0].To != c.cut || p[1].From != c.cut || p[1].To != "" ||
				p[0].Versions != c.lower || p[1].Versions != int64(len(c.keys))-c.lower {
				t.Errorf("%+v", p)
			}
			r.tidy(t)
		})
	}
}

// TestPageCostByRanges counts the scans for pages that begin all over the bucket.
func TestPageCostByRanges(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	r := bareRig(t.Context())
	defer r.Close()
	want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 4}), nil)
	partitions := racetest.Scaled(128, 16)
	keys := partitions * 300 // a page has 250 of each share
	name := func(n int) string { return fmt.Sprintf("d%d/%05d", n*2/keys, n) }
	for n := range keys {
		r.put(t, "b", name(n), "")
	}
	for r.splitAllByRange(t) < partitions {
	}
	s := r.mover()
	var scans atomic.Int64
	r.meta.onScan(func(meta.ScanRequest) { scans.Add(1) })
	list := func(req ListRequest) (ListPage, int64) {
		scans.Store(0)
		req.Bucket, req.Max = "b", ListMax
		page, err := s.ListObjects(r.ctx, req)
		want(t, err, nil)
		return page, scans.Load()
	}
	var most int64
	for first := 1; first < keys-ListMax; first += 701 {
		page, n := list(ListRequest{After: name(first - 1)})
		if most = max(most, n); len(page.Objects) != ListMax || page.Objects[0].Key != name(first) || page.Last != name(first+ListMax-1) {
			t.Fatalf("from key %d: %d keys up to %s", first, len(page.Objects), page.Last)
		}
	}
	page, root := list(ListRequest{Delimiter: "/"})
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
		return meta.Row{}, errLost
	}
	return w.Store.Get(ctx, shard, key)
}

func (w withoutShard) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if shard == w.down {
		return meta.ScanPage{}, errLost
	}
	return w.Store.Scan(ctx, shard, req)
}

func TestOnlyListingsThatTouchAnUnavailableShardFail(t *testing.T) {
	r := bareRig(t.Context())
	defer r.Close()
	want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 1}), nil)
	for _, key := range strings.Fields("a/1 a/2 a/3 m/1 m/2 m/3") {
		r.put(t, "b", key, "")
	}
	r.splitByRange(t, 0)
	for number := range 2 {
		want(t, r.MovePartition(r.ctx, "b", number, ashlar.ShardID(1+number)), nil)
		want(t, r.Relocate(r.ctx, r.bucketID(t)), nil)
	}
	for _, c := range []struct {
		down ashlar.ShardID
		req  ListRequest
		keys int // -1: it fails
	}{
		{1, ListRequest{Prefix: "m/", Max: 9}, 3}, {1, ListRequest{After: "m/1", Max: 9}, 2}, {1, ListRequest{Prefix: "x", Max: 9}, 0},
		{1, ListRequest{Max: 1}, -1}, {1, ListRequest{Prefix: "b", Max: 9}, -1},
		{2, ListRequest{Prefix: "a/", Max: 9}, 3}, {2, ListRequest{Max: 2}, 2}, {2, ListRequest{Max: 3}, -1},
	} {
		s := New(withoutShard{r.meta, c.down}, r.stripes, testMap, Options{})
		c.req.Bucket = "b"
		page, err := s.ListObjects(r.ctx, c.req)
		if c.keys < 0 && !ashlar.Is(err, ashlar.Unavailable) || c.keys >= 0 && (err != nil || len(page.Objects) != c.keys) {
			t.Errorf("without shard %d, %+v: %d keys, %v", c.down, c.req, len(page.Objects), err)
		}
	}
}

func TestRangesWaitForVersion3(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := bareRig(t.Context())
		defer r.Close()
		want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 1}), nil)
		for n := range 100 {
			r.put(t, "b", numbered(n), "")
		}
		id := r.bucketID(t)
		mixed := New(r.meta, r.stripes, func() *topology.Map { m := testMap(); m.Level = topology.Level3; return m }, Options{})
		beginDue := func(s *Store) {
			t.Helper()
			if begun, err := s.Spread(r.ctx, 1000); begun != 1 || err != nil {
				t.Fatalf("%d splits began: %v", begun, err)
			}
		}
		formats := func(bucket, operation uint32) {
			t.Helper()
			b, err := r.catalog.LookupFresh(r.ctx, "b")
			want(t, err, nil)
			j, err := r.splits.OperationAt(r.ctx, row.RelocationKey(id))
			if err != nil || b.Row.Format != bucket || j == nil != (operation == 0) || j != nil && j.Format != operation {
				t.Fatalf("the bucket has format %d, and the split is %+v: %v", b.Row.Format, j, err)
			}
		}
		want(t, mixed.SplitPartitionByRange(r.ctx, "b", 0), split.ErrOlderRelease)
		beginDue(mixed) // by hash
		formats(row.FormatWithPartitions, row.Format)
		want(t, mixed.Relocate(r.ctx, id), nil)
		want(t, r.SplitPartitionByRange(r.ctx, "b", 0), nil)
		want(t, mixed.Relocate(r.ctx, id), split.ErrOlderRelease)
		formats(row.FormatWithPartitions, row.FormatRelocatesRange)
		beginDue(r.Store) // the other partition, in parallel
		formats(row.FormatWithRanges, row.FormatRelocatesRange)
		want(t, r.Relocate(r.ctx, id), nil)
		formats(row.FormatWithRanges, 0)
		want(t, r.SetQuota(r.ctx, "b", Quota{Objects: 1000}), nil)
		if got := r.listAll(t, ListRequest{Bucket: "b", Max: 7}); len(got) != 100 {
			t.Errorf("%d keys are listed", len(got))
		}
		r.tidy(t)
	})
}
