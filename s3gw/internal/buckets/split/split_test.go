package split_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/objectdata/striperefs"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// workload writes in all ways, and knows what the bucket must hold.
type workload struct {
	*Rig
	rnd      *rand.Rand
	versions map[string][]string     // the ids of a key, newest first
	uploads  map[string]store.Upload // by key; each has part 1
	etags    map[string]string       // of these parts
}

func newWorkload(t Tester, r *Rig, seed uint64) *workload {
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	Want(t, r.SetLifecycle(r.Ctx, "b", &lifecycle.Config{Rules: []lifecycle.Rule{{ID: "r", Enabled: true, Days: 1, AbortDays: 1}}}), nil)
	Want(t, r.SetQuota(r.Ctx, "b", store.Quota{Objects: 1 << 20}), nil)
	r.Feed(t, "b", FeedReader)
	return &workload{r, rand.New(rand.NewPCG(seed, 1)), map[string][]string{}, map[string]store.Upload{}, map[string]string{}}
}

func (w *workload) write(t Tester) {
	t.Helper()
	key := fmt.Sprintf("d%d/%d", w.rnd.IntN(3), w.rnd.IntN(8))
	up, open := w.uploads[key]
	var version string
	var err error
	switch n := w.rnd.IntN(8); {
	case n < 3:
		version = w.Put(t, "b", key, key).Version
	case n == 3:
		var d store.Deleted
		d, err = w.DeleteObject(w.Ctx, "b", key, "", "me", store.Conditions{})
		version = d.Version
	case n == 4 && len(w.versions[key]) > 0:
		at := w.rnd.IntN(len(w.versions[key]))
		_, err = w.DeleteObject(w.Ctx, "b", key, w.versions[key][at], "me", store.Conditions{})
		w.versions[key] = slices.Delete(w.versions[key], at, at+1)
	case !open:
		up = store.Upload{Bucket: "b", Key: key, Owner: "me"}
		up.ID, err = w.CreateUpload(w.Ctx, &up)
		Want(t, err, nil)
		for _, number := range []int{2, 1} {
			part, err := w.PutPart(w.Ctx, "b", key, up.ID, number, Body([]byte(key)))
			Want(t, err, nil)
			w.uploads[key], w.etags[key] = up, part.ETag
		}
	case n == 5:
		delete(w.uploads, key)
		err = w.AbortUpload(w.Ctx, "b", key, up.ID)
	default:
		delete(w.uploads, key)
		var o store.Object
		o, err = w.CompleteUpload(w.Ctx, "b", key, up.ID, []store.CompletePart{{Number: 1, ETag: w.etags[key]}}, nil, store.Conditions{})
		version = o.Version
	}
	Want(t, err, nil)
	if version != "" {
		w.versions[key] = slices.Insert(w.versions[key], 0, version)
	}
}

func (w *workload) check(t Tester) {
	t.Helper()
	var wanted, got []string
	for _, key := range slices.Sorted(maps.Keys(w.versions)) {
		for _, id := range w.versions[key] {
			wanted = append(wanted, key+" "+id)
		}
	}
	for req, more := (store.VersionsRequest{Bucket: "b", Max: 17}), true; more; {
		page, err := w.ListVersions(w.Ctx, req)
		Want(t, err, nil)
		for _, o := range page.Objects {
			got = append(got, o.Key+" "+o.Version)
		}
		req.KeyAfter, req.VersionAfter, more = page.LastKey, page.LastVersion, page.Truncated
	}
	u, err := w.BucketUsage(w.Ctx, "b")
	if err != nil || !slices.Equal(got, wanted) || u.Objects+u.Others != int64(len(wanted)) || u.Uploads != int64(len(w.uploads)) {
		t.Fatalf("the bucket has %v, %+v, %v; want %v and %d uploads", got, u, err, wanted, len(w.uploads))
	}
}

type moverKey struct{}

// TestSplitIsInterruptedAnywhere stops the mover before or after any of its transactions,
// again and again, and lets clients with old views write in between.
func TestSplitIsInterruptedAnywhere(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	for seed := range racetest.Scaled[uint64](6, 2) {
		synctest.Test(t, func(t *testing.T) {
			r := BareRig(t.Context())
			defer r.Close()
			Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 1}), nil)
			w, id, refs := newWorkload(t, r, seed), r.BucketID(t), store.NewReferences(r.Meta)
			for range 40 {
				w.write(t)
			}
			var left atomic.Int64
			r.Meta.OnCommit(func(ctx context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
				if ctx.Value(moverKey{}) == nil {
					return next()
				}
				switch n := left.Add(-1); {
				case n >= 0:
					return next()
				case n == -1 && seed%2 == 0:
					_ = next() // the response is lost
				}
				return ErrLost
			})
			for round := range 4 {
				s := r.Mover()
				if round == 2 {
					Want(t, s.MovePartition(r.Ctx, "b", 0, ashlar.ShardID(seed%Shards)), nil)
				} else if int(seed)%4 == round {
					Want(t, s.SplitPartitionByRange(r.Ctx, "b", round/2), nil)
				} else {
					Want(t, s.SplitPartition(r.Ctx, "b", round/2), nil)
				}
				if round == 3 {
					Want(t, s.SplitPartition(r.Ctx, "b", 0), nil) // in parallel
				}
				for n, err := 0, error(ErrLost); err != nil; n++ {
					left.Store(int64(1 + n%(4*max(round-1, 1))))
					if round == 1 && n == int(seed)/2 {
						if err := s.CancelRelocation(r.Ctx, "b"); !ashlar.Is(err, ashlar.Denied) {
							Want(t, err, nil)
						}
					}
					err = r.Mover().Relocate(context.WithValue(r.Ctx, moverKey{}, true), id)
					if err != nil && !ashlar.Is(err, ashlar.Unavailable) || n == 200 {
						t.Fatalf("seed %d, attempt %d: %v", seed, n, err)
					}
					for range 3 {
						w.write(t)
					}
					Want(t, r.Expire(r.Ctx, time.Minute), nil)
					w.check(t)
					r.Referred(t, refs)
				}
				r.Tidy(t)
			}
			r.Clock.Advance(72 * time.Hour)
			Want(t, r.Expire(r.Ctx, time.Minute), nil)
			if u, err := r.BucketUsage(r.Ctx, "b"); err != nil || u.Objects != 0 || u.Uploads != 0 {
				t.Fatalf("after expiry: %+v, %v", u, err)
			}
		})
	}
}

// TestConditionalWritesDuringSplits has gateways count by compare-and-set while two movers race.
func TestConditionalWritesDuringSplits(t *testing.T) {
	r := NewRig(t)
	keys := []string{"a", "b", "c", "d", "e"}
	var won [5]atomic.Int64
	var done atomic.Bool
	var clients sync.WaitGroup
	for _, key := range keys {
		r.Put(t, "b", key, "")
	}
	for range 3 {
		s := r.Again()
		clients.Go(func() {
			defer s.Close()
			for n := 0; !done.Load(); n++ {
				key := keys[n%len(keys)]
				o, err := s.HeadObject(r.Ctx, "b", key, "")
				if err == nil {
					_, err = s.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: key, Conditions: store.Conditions{IfMatch: []string{o.ETag}}}, Body(make([]byte, o.Bytes+1)))
				}
				if err == nil {
					won[n%len(keys)].Add(1)
				} else if !errors.Is(err, store.ErrPreconditionFailed) {
					t.Error(err)
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
	for n := range 12 {
		Want(t, r.Mover().SplitPartition(r.Ctx, "b", n%8), nil)
		id := r.BucketID(t)
		var movers sync.WaitGroup
		for range 2 {
			movers.Go(func() {
				if err := r.Mover().Relocate(r.Ctx, id); err != nil {
					t.Error(err)
				}
			})
		}
		movers.Wait()
	}
	done.Store(true)
	clients.Wait()
	for i, key := range keys {
		if got := len(r.Read(t, "b", key)); int64(got) != won[i].Load() {
			t.Errorf("%s was counted to %d by %d writes", key, got, won[i].Load())
		}
	}
	r.Tidy(t)
}

func TestFeedContinuesAcrossSplits(t *testing.T) {
	t.Run("by hash", func(t *testing.T) { feedContinuesAcrossSplits(t, (*Rig).Split) })
	t.Run("by range", func(t *testing.T) { feedContinuesAcrossSplits(t, (*Rig).SplitByRange) })
}

func feedContinuesAcrossSplits(t *testing.T, split func(*Rig, Tester, int)) {
	r := NewRig(t)
	old := r.Feed(t, "b", FeedReader)
	oldRecord := r.StoredBucket(t, "b")
	var before, after []string
	for i := range 60 {
		before = append(before, r.Put(t, "b", Numbered(i), "").Key)
	}
	for slot := range old.Slots() {
		sub, err := old.Subscription(r.Ctx, FeedReader.Name, slot)
		Want(t, err, nil)
		var rows []meta.Put
		for _, key := range before {
			if oldRecord.PartitionOf(key).Number == slot {
				rows = append(rows, meta.Put{Key: []byte(key)})
			}
		}
		Want(t, sub.Save(r.Ctx, store.Cursor{}, []byte("state"), rows, nil), nil)
	}
	at, err := old.Position(r.Ctx)
	Want(t, err, nil)
	for i, number := range []int{0, 4, 1, 0} {
		for n := range 10 {
			after = append(after, r.Put(t, "b", Numbered(100+10*i+n), "").Key)
		}
		split(r, t, number)
	}
	var listed, changed, derived []string
	for slot, cursor := range at {
		first := len(listed)
		for snapshot, err := old.Snapshot(slot, cursor, "", ""), error(nil); err != io.EOF; {
			var list []store.Object
			if list, err = snapshot.Next(r.Ctx); err != io.EOF {
				Want(t, err, nil)
			}
			listed = append(listed, KeysOf(list)...)
		}
		if !slices.IsSorted(listed[first:]) {
			t.Errorf("slot %d: %v", slot, listed[first:])
		}
	}
	_, err = old.Read(r.Ctx, 0, at[0], 100)
	Want(t, err, store.ErrRelocated)
	feed, err := old.Reopen(r.Ctx)
	Want(t, err, nil)
	for slot, cursor := range feed.Extend(at) {
		changes, err := feed.Read(r.Ctx, slot, cursor, 100)
		Want(t, err, nil)
		for _, c := range changes {
			if len(c.Edits) > 0 {
				changed = append(changed, c.Key)
			}
		}
		sub, err := feed.Subscription(r.Ctx, FeedReader.Name, slot)
		Want(t, err, nil)
		page, err := sub.Scan(r.Ctx, nil, nil, 0)
		for _, rw := range page.Rows {
			derived = append(derived, string(rw.Key))
			if err != nil || r.StoredBucket(t, "b").PartitionOf(string(rw.Key)).Number != slot || string(sub.State) != "state" {
				t.Errorf("slot %d has the row %s and the state %q: %v", slot, rw.Key, sub.State, err)
			}
		}
	}
	for what, lists := range map[string][2][]string{"snapshots": {listed, before}, "changes": {changed, after}, "derived rows": {derived, before}} {
		slices.Sort(lists[0])
		if !slices.Equal(lists[0], lists[1]) {
			t.Errorf("the %s have %v, want %v", what, lists[0], lists[1])
		}
	}
	long := make(store.Position, row.PartitionsMax)
	if back, err := store.ParsePosition(long.String()); err != nil || !slices.Equal(back, long) {
		t.Errorf("a long position: %d cursors, %v", len(back), err)
	}
}

func TestQuotaStaysExactAcrossSplits(t *testing.T) {
	r := NewRig(t)
	Want(t, r.SetQuota(r.Ctx, "b", store.Quota{Objects: 50}), nil)
	for n := range 60 {
		if n%10 == 5 {
			r.Split(t, n/10)
		}
		_, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: Numbered(n)}, Body(nil))
		if n < 50 && err != nil || n >= 50 && !errors.Is(err, store.ErrQuota) {
			t.Fatalf("object %d: %v", n+1, err)
		}
	}
}

func TestManifestMovesWithItsVersion(t *testing.T) {
	r := NewRig(t)
	extents := make([]ashlar.Extent, row.InlineExtentsMax+1)
	b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
	Want(t, err, nil)
	Want(t, r.Internals().Txns.Mutate(r.Ctx, b, "k", func(ch *keytxn.Change) error {
		return ch.Put(r.Ctx, &row.Object{EtagParts: uint32(len(extents))}, content.Content{Extents: extents})
	}), nil)
	r.Split(t, b.PartitionOf("k").Number)
	if o, err := r.HeadObject(r.Ctx, "b", "k", ""); err != nil || len(o.Extents) != len(extents) {
		t.Fatalf("%d extents, %v", len(o.Extents), err)
	}
	r.Tidy(t)
}

// TestWalksMissNoPartitionThatMoves reads one shard before a move and the others after it, as the
// hosts of a data check may, and moves the partition again in the middle of a walk.
func TestWalksMissNoPartitionThatMoves(t *testing.T) {
	r := BareRig(t.Context())
	r.Clock.Set(time.Now())
	Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 1}), nil)
	for i := range 20 {
		r.Put(t, "b", Numbered(i), "x")
	}
	b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
	Want(t, err, nil)
	from, seen := b.Partition(0).Shard, map[string]bool{}
	walk := func(shards ...ashlar.ShardID) {
		Want(t, store.NewReferences(r.Meta).Extents(r.Ctx, shards, func(_ ashlar.BucketID, key string, _ []ashlar.Extent) error {
			seen[key] = true
			return nil
		}), nil)
	}
	digest, _, err := store.LayoutDigest(r.Ctx, r.Meta, Shards)
	Want(t, err, nil)
	walk((from + 1) % Shards)
	Want(t, r.MovePartition(r.Ctx, "b", 0, (from+1)%Shards), nil)
	Want(t, r.Relocate(r.Ctx, b.ID), nil)
	r.Meta.OnScan(func(req meta.ScanRequest) {
		if req.Start[0] == row.KindObject {
			r.Meta.OnScan(nil)
			r.Split(t, 0)
		}
	})
	walk(from, (from+2)%Shards)
	if now, _, err := store.LayoutDigest(r.Ctx, r.Meta, Shards); len(seen) != 20 || now == digest || err != nil {
		t.Errorf("%d of 20 keys were seen; the digest is %x and was %x: %v", len(seen), now, digest, err)
	}
}

func TestBucketIsDeletedDuringASplit(t *testing.T) {
	for phases := range 5 {
		r := NewRig(t)
		up := &store.Upload{Bucket: "b", Key: "k"}
		upload, err := r.CreateUpload(r.Ctx, up)
		Want(t, err, nil)
		_, err = r.PutPart(r.Ctx, "b", "k", upload, 1, Body([]byte("part")))
		Want(t, err, nil)
		b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
		Want(t, err, nil)
		Want(t, r.SplitPartition(r.Ctx, "b", b.PartitionOf("k").Number), nil)
		for range phases {
			_, err := r.Internals().Splits.Advance(r.Ctx, row.RelocationKey(b.ID), false)
			Want(t, err, nil)
		}
		Want(t, r.DeleteBucket(r.Ctx, "b"), nil)
		Want(t, r.Relocate(r.Ctx, b.ID), nil)
		r.Audit(t)
		left := r.Census(t)
		delete(left, row.KindGuard)
		if len(left) != 1 || left[trash.Kind] != 1 {
			t.Errorf("after %d phases rows are left: %v", phases, left)
		}
	}
}

func TestTheFirstSplitWaitsForTheQuorum(t *testing.T) {
	r := NewRig(t)
	quorum := errors.New("no leader")
	first := store.New(r.Meta, r.Stripes, func() *topology.Map { m := ClusterMap(); m.PartitionsMoved = false; return m },
		store.Options{BeginPartitionMoves: func(context.Context) error { return quorum }})
	Want(t, first.SplitPartition(r.Ctx, "b", 0), quorum)
	if b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b"); err != nil || b.Row.Format != row.Format {
		t.Fatalf("older releases can no longer read the bucket: %v", err)
	}
	quorum = nil
	Want(t, first.SplitPartition(r.Ctx, "b", 0), nil)
}

func TestReferencesForgetAnOldLayout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRig(t)
		refs, id := striperefs.New(r.Meta), r.BucketID(t)
		partitions := func() int {
			b, err := refs.Bucket(t.Context(), id)
			Want(t, err, nil)
			return len(b.Layout.Partitions)
		}
		before := partitions()
		Want(t, r.SplitPartition(r.Ctx, "b", 0), nil)
		Want(t, r.Relocate(r.Ctx, id), nil)
		time.Sleep(striperefs.GoneFor)
		if partitions() != before+1 {
			t.Error("the layout is that from before the split")
		}
	})
}

func TestAStalledSplitIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRig(t)
		Want(t, r.SplitPartition(r.Ctx, "b", 0), nil)
		var upgraded atomic.Bool
		s := store.New(r.Meta, r.Stripes, func() *topology.Map { m := ClusterMap(); m.PartitionsMove = upgraded.Load(); return m }, store.Options{})
		go s.RunPartitions(t.Context(), 0)
		after := func(d time.Duration) string { time.Sleep(d); return s.StalledRelocation() }
		if got := after(time.Minute / 2); got != "" {
			t.Errorf("reported early: %s", got)
		}
		if got := after(time.Minute); !strings.HasPrefix(got, "bucket b: ") || !strings.Contains(got, "upgrade them") {
			t.Errorf("while it fails: %q", got)
		}
		upgraded.Store(true)
		if got := after(10 * time.Second); got != "" {
			t.Errorf("after its end: %s", got)
		}
	})
}

func TestOlderReleasesAreKeptOut(t *testing.T) {
	r := NewRig(t)
	older := store.New(r.Meta, r.Stripes, func() *topology.Map { m := ClusterMap(); m.PartitionsMove = false; return m }, store.Options{})
	if err := older.SplitPartition(r.Ctx, "b", 0); !ashlar.Is(err, ashlar.Denied) {
		t.Fatalf("split beside an older release: %v", err)
	}
	Want(t, r.SplitPartition(r.Ctx, "b", 0), nil)
	Want(t, r.SplitPartition(r.Ctx, "b", 0), store.ErrRelocating)
	if err := older.Relocate(r.Ctx, r.BucketID(t)); !ashlar.Is(err, ashlar.Denied) {
		t.Fatalf("switch beside an older release: %v", err)
	}
	b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
	Want(t, err, nil)
	var mark row.LifecycleMark
	rw, err := r.Internals().DB.GetIn(r.Ctx, b.Partition(0), b.Partition(0).Mark(row.MarkRules))
	if err != nil || row.Decode(rw.Key, rw.Value, &mark) != nil || mark.Format != row.FormatGuarded || b.Row.Format != row.FormatWithPartitions {
		t.Errorf("the formats are %d and %d: %v", b.Row.Format, mark.Format, err)
	}
}

func TestPartitionsSplitAndMoveByThemselves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		r := BareRig(ctx)
		const limit = 40_000
		fill := func(bucket string, objects int) {
			Want(t, r.CreateBucketWith(ctx, "me", bucket, "", store.BucketOptions{Slots: 1}), nil)
			for i := range objects {
				r.Put(t, bucket, strings.Repeat("k", 300)+Numbered(i), "")
			}
		}
		fill("b", 300)
		for i := range 8 { // small buckets, all on one shard
			fill(Numbered(i), 40)
			b, err := r.Internals().Catalog.Lookup(ctx, Numbered(i))
			Want(t, err, nil)
			Want(t, r.MovePartition(ctx, b.Name, 0, 0), nil)
			Want(t, r.Relocate(ctx, b.ID), nil)
		}
		var worker sync.WaitGroup
		worker.Go(func() { r.Mover().RunPartitions(ctx, limit) })
		time.Sleep(time.Minute)
		z, err := r.Internals().Splits.Measure(ctx, limit)
		Want(t, err, nil)
		if largest := slices.Max(slices.Collect(maps.Values(z.Partitions))); largest > limit || z.Crowded(0, limit) || slices.Min(z.Shards) == 0 {
			t.Errorf("the largest partition has %d bytes, the shards %v", largest, z.Shards)
		}
		if begun, err := r.Spread(ctx, limit); begun != 0 || err != nil {
			t.Errorf("%d more splits: %v", begun, err)
		}
		r.Audit(t)
		cancel()
		worker.Wait()
	})
}

// TestLostPartitionIsNoProofOfAbsence empties the slot of a partition that has moved, as the
// recovery of a shard without a journal does.
func TestLostPartitionIsNoProofOfAbsence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := BareRig(t.Context())
		defer r.Close()
		Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 1}), nil)
		o := r.Put(t, "b", "k", "x")
		r.Split(t, 0)
		b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
		Want(t, err, nil)
		sl := b.PartitionOf("k")
		for _, kind := range []byte{row.KindGuard, row.KindOpen, row.KindObject, row.KindCounter, row.KindMark} {
			Want(t, r.Internals().DB.DeleteRange(r.Ctx, sl.Shard, sl.Header(kind), row.Successor(sl.Header(kind))), nil)
		}
		_, head := r.HeadObject(r.Ctx, "b", "k", "")
		if _, err := store.NewReferences(r.Meta).Refers(r.Ctx, b.ID, "k", o.Extents); !ashlar.Is(err, ashlar.Unavailable) || !ashlar.Is(head, ashlar.Unavailable) {
			t.Fatalf("references: %v; HEAD: %v", err, head)
		}
		if names, err := store.MendBuckets(r.Ctx, r.Meta); err != nil || len(names) != 1 {
			t.Fatalf("repaired %v: %v", names, err)
		}
		r.Put(t, "b", "k", "again")
	})
}

// TestPageCostByPartitions counts the scans for a full page, and the rows that they ask for.
func TestPageCostByPartitions(t *testing.T) { synctest.Test(t, pageCostByPartitions) }

func pageCostByPartitions(t *testing.T) {
	r := BareRig(t.Context())
	defer r.Close()
	Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 4}), nil)
	for n := range 3 * store.ListMax {
		r.Put(t, "b", Numbered(n), "")
	}
	for partitions := 4; ; partitions *= 2 {
		var scans, rows atomic.Int64
		s := r.Mover()
		r.Meta.OnScan(func(req meta.ScanRequest) { scans.Add(1); rows.Add(int64(req.Limit)) })
		page, err := s.ListObjects(r.Ctx, store.ListRequest{Bucket: "b", Max: store.ListMax})
		Want(t, err, nil)
		r.Meta.OnScan(func(meta.ScanRequest) {})
		t.Logf("%d partitions: %d scans for %d rows", partitions, scans.Load(), rows.Load())
		if len(page.Objects) != store.ListMax || scans.Load() > int64(partitions+partitions/8) || rows.Load() > 3*store.ListMax {
			t.Errorf("%d partitions: the page of %d keys costs too much", partitions, len(page.Objects))
		}
		if partitions == racetest.Scaled(integrationtest.Scaled(t, 128, 8), 8) {
			return
		}
		for number := range partitions {
			r.Split(t, number)
		}
	}
}

// TestPageCostByPartitionsWithPrefixes lists directories that have keys in most partitions.
func TestPageCostByPartitionsWithPrefixes(t *testing.T) {
	integrationtest.Slow(t, "writes thousands of rows")
	synctest.Test(t, func(t *testing.T) {
		r := BareRig(t.Context())
		defer r.Close()
		const many, prefixes = 16, 600
		partitions := racetest.Scaled(many, 2) // the bounds hold only for many
		Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: partitions}), nil)
		for n := range 2 * partitions * prefixes {
			r.Put(t, "b", Numbered(n%prefixes)+"/"+Numbered(n), "")
		}
		var scans, rows atomic.Int64
		r.Meta.OnScan(func(req meta.ScanRequest) { scans.Add(1); rows.Add(int64(req.Limit)) })
		page, err := r.ListObjects(r.Ctx, store.ListRequest{Bucket: "b", Delimiter: "/", Max: prefixes - 1})
		Want(t, err, nil)
		t.Logf("%d partitions, %d prefixes: %d scans for %d rows", partitions, len(page.Prefixes), scans.Load(), rows.Load())
		costly := partitions == many && (scans.Load() > 3*many || rows.Load() > many*prefixes)
		if len(page.Prefixes) != prefixes-1 || costly {
			t.Error("the page costs too much")
		}
	})
}

func TestSwitchEndsAlthoughTheStateDirectoryFills(t *testing.T) {
	r := NewRig(t)
	r.Put(t, "b", "k", "content")
	b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
	Want(t, err, nil)
	s := r.Mover()
	Want(t, s.SplitPartition(r.Ctx, "b", b.PartitionOf("k").Number), nil)
	j, err := s.Internals().Splits.OperationAt(r.Ctx, row.RelocationKey(b.ID))
	Want(t, err, nil)
	var full atomic.Bool
	r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		if full.Load() && len(txn.Deletes) == 0 {
			return ashlar.E("test", "", ashlar.Full, nil)
		}
		if slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return bytes.Equal(p.Key, j.LoggedSource().Retired(j.LoggedGuard)) }) {
			full.Store(true)
		}
		return next()
	})
	if err := s.Relocate(r.Ctx, b.ID); !full.Load() || err != nil && !ashlar.Is(err, ashlar.Full) {
		t.Fatalf("fenced: %t, %v", full.Load(), err)
	}
	if got := r.Read(t, "b", "k"); got != "content" {
		t.Errorf("read %q", got)
	}
}
