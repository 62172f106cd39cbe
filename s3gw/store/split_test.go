package store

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
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

func (r *rig) bucketID(t tester) ashlar.BucketID {
	b, err := r.catalog.LookupFresh(r.ctx, "b")
	want(t, err, nil)
	return b.ID
}

// mover is another gateway.
func (r *rig) mover() *Store {
	s := r.again()
	s.SetSubject(testReader.Name, func(rowKey []byte) string { return string(rowKey) })
	return s
}

func (r *rig) split(t tester, number int) {
	t.Helper()
	s := r.mover()
	want(t, s.SplitPartition(r.ctx, "b", number), nil)
	want(t, s.Relocate(r.ctx, r.bucketID(t)), nil)
}

// tidy checks that no row is left of a split, and that each lies in its partition.
func (r *rig) tidy(t tester) {
	t.Helper()
	r.audit(t)
	b, err := r.catalog.LookupFresh(r.ctx, "b")
	want(t, err, nil)
	for shard := range ashlar.ShardID(testShards) {
		for _, rw := range r.rows(t, shard) {
			at, _, _ := row.CutHeader(rw.Key)
			key, _, _ := row.UserKey(rw.Key)
			switch sl := b.PartitionOf(key); rw.Key[0] {
			case row.KindRedo, row.KindRelocation:
				t.Fatalf("row %q is left", rw.Key)
			case row.KindObject, row.KindUpload:
				if sl.Slot != at || sl.Shard != shard {
					t.Fatalf("%q is in slot %d of shard %d, want %+v", key, at.Slot, shard, sl)
				}
			}
		}
	}
}

// workload writes in all ways, and knows what the bucket must hold.
type workload struct {
	*rig
	rnd      *rand.Rand
	versions map[string][]string // the ids of a key, newest first
	uploads  map[string]Upload   // by key; each has part 1
	etags    map[string]string   // of these parts
}

func newWorkload(t tester, r *rig, seed uint64) *workload {
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	want(t, r.SetLifecycle(r.ctx, "b", &lifecycle.Config{Rules: []lifecycle.Rule{{ID: "r", Enabled: true, Days: 1, AbortDays: 1}}}), nil)
	want(t, r.SetQuota(r.ctx, "b", Quota{Objects: 1 << 20}), nil)
	r.feed(t, "b", testReader)
	return &workload{r, rand.New(rand.NewPCG(seed, 1)), map[string][]string{}, map[string]Upload{}, map[string]string{}}
}

func (w *workload) write(t tester) {
	t.Helper()
	key := fmt.Sprintf("d%d/%d", w.rnd.IntN(3), w.rnd.IntN(8))
	up, open := w.uploads[key]
	var version string
	var err error
	switch n := w.rnd.IntN(8); {
	case n < 3:
		version = w.put(t, "b", key, key).Version
	case n == 3:
		var d Deleted
		d, err = w.DeleteObject(w.ctx, "b", key, "", "me", Conditions{})
		version = d.Version
	case n == 4 && len(w.versions[key]) > 0:
		at := w.rnd.IntN(len(w.versions[key]))
		_, err = w.DeleteObject(w.ctx, "b", key, w.versions[key][at], "me", Conditions{})
		w.versions[key] = slices.Delete(w.versions[key], at, at+1)
	case !open:
		up = Upload{Bucket: "b", Key: key, Owner: "me"}
		up.ID, err = w.CreateUpload(w.ctx, &up)
		want(t, err, nil)
		for _, number := range []int{2, 1} {
			part, err := w.PutPart(w.ctx, "b", key, up.ID, number, body([]byte(key)))
			want(t, err, nil)
			w.uploads[key], w.etags[key] = up, part.ETag
		}
	case n == 5:
		delete(w.uploads, key)
		err = w.AbortUpload(w.ctx, "b", key, up.ID)
	default:
		delete(w.uploads, key)
		var o Object
		o, err = w.CompleteUpload(w.ctx, "b", key, up.ID, []CompletePart{{Number: 1, ETag: w.etags[key]}}, nil, Conditions{})
		version = o.Version
	}
	want(t, err, nil)
	if version != "" {
		w.versions[key] = slices.Insert(w.versions[key], 0, version)
	}
}

func (w *workload) check(t tester) {
	t.Helper()
	var wanted, got []string
	for _, key := range slices.Sorted(maps.Keys(w.versions)) {
		for _, id := range w.versions[key] {
			wanted = append(wanted, key+" "+id)
		}
	}
	for req, more := (VersionsRequest{Bucket: "b", Max: 17}), true; more; {
		page, err := w.ListVersions(w.ctx, req)
		want(t, err, nil)
		for _, o := range page.Objects {
			got = append(got, o.Key+" "+o.Version)
		}
		req.KeyAfter, req.VersionAfter, more = page.LastKey, page.LastVersion, page.Truncated
	}
	u, err := w.BucketUsage(w.ctx, "b")
	if err != nil || !slices.Equal(got, wanted) || u.Objects+u.Others != int64(len(wanted)) || u.Uploads != int64(len(w.uploads)) {
		t.Fatalf("the bucket has %v, %+v, %v; want %v and %d uploads", got, u, err, wanted, len(w.uploads))
	}
}

// referred checks that each stored extent has a row or is in the trash, as the orphan search asks.
func (r *rig) referred(t tester, refs *References) {
	t.Helper()
	thrown := map[ashlar.WriteID]bool{}
	for shard := range ashlar.ShardID(testShards) {
		want(t, trash.Each(r.ctx, r.meta, shard, func(e trash.Entry) {
			for _, x := range e.Extents {
				thrown[x.Write] = true
			}
		}), nil)
	}
	for _, write := range r.stripes.writes() {
		x := r.stripes.live[write]
		if says, err := refs.Refers(r.ctx, x.bucket, x.key, []ashlar.Extent{x.extent}); err != nil || says[0] == thrown[write] {
			t.Fatalf("%q part %d: in the trash %v, referred to %v, %v", x.key, x.extent.Part, thrown[write], says, err)
		}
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
			r := bareRig(t.Context())
			defer r.Close()
			want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 1}), nil)
			w, id, refs := newWorkload(t, r, seed), r.bucketID(t), NewReferences(r.meta)
			for range 40 {
				w.write(t)
			}
			var left atomic.Int64
			r.meta.onCommit(func(ctx context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
				if ctx.Value(moverKey{}) == nil {
					return next()
				}
				switch n := left.Add(-1); {
				case n >= 0:
					return next()
				case n == -1 && seed%2 == 0:
					_ = next() // the response is lost
				}
				return errLost
			})
			for round := range 4 {
				s := r.mover()
				if round == 2 {
					want(t, s.MovePartition(r.ctx, "b", 0, ashlar.ShardID(seed%testShards)), nil)
				} else if int(seed)%4 == round {
					want(t, s.SplitPartitionByRange(r.ctx, "b", round/2), nil)
				} else {
					want(t, s.SplitPartition(r.ctx, "b", round/2), nil)
				}
				if round == 3 {
					want(t, s.SplitPartition(r.ctx, "b", 0), nil) // in parallel
				}
				for n, err := 0, error(errLost); err != nil; n++ {
					if left.Store(int64(1 + n%(4*max(round-1, 1)))); round == 1 && n == int(seed)/2 {
						if err := s.CancelRelocation(r.ctx, "b"); !ashlar.Is(err, ashlar.Denied) {
							want(t, err, nil)
						}
					}
					err = r.mover().Relocate(context.WithValue(r.ctx, moverKey{}, true), id)
					if err != nil && !ashlar.Is(err, ashlar.Unavailable) || n == 200 {
						t.Fatalf("seed %d, attempt %d: %v", seed, n, err)
					}
					for range 3 {
						w.write(t)
					}
					want(t, r.Expire(r.ctx, time.Minute), nil)
					w.check(t)
					r.referred(t, refs)
				}
				r.tidy(t)
			}
			r.clock.advance(72 * time.Hour)
			want(t, r.Expire(r.ctx, time.Minute), nil)
			if u, err := r.BucketUsage(r.ctx, "b"); err != nil || u.Objects != 0 || u.Uploads != 0 {
				t.Fatalf("after expiry: %+v, %v", u, err)
			}
		})
	}
}

// TestConditionalWritesDuringSplits has gateways count by compare-and-set while two movers race.
func TestConditionalWritesDuringSplits(t *testing.T) {
	r := newRig(t)
	keys := []string{"a", "b", "c", "d", "e"}
	var won [5]atomic.Int64
	var done atomic.Bool
	var clients sync.WaitGroup
	for _, key := range keys {
		r.put(t, "b", key, "")
	}
	for range 3 {
		s := r.again()
		clients.Go(func() {
			defer s.Close()
			for n := 0; !done.Load(); n++ {
				key := keys[n%len(keys)]
				o, err := s.HeadObject(r.ctx, "b", key, "")
				if err == nil {
					_, err = s.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: key, Conditions: Conditions{IfMatch: []string{o.ETag}}}, body(make([]byte, o.Bytes+1)))
				}
				if err == nil {
					won[n%len(keys)].Add(1)
				} else if !errors.Is(err, ErrPreconditionFailed) {
					t.Error(err)
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
	for n := range 12 {
		want(t, r.mover().SplitPartition(r.ctx, "b", n%8), nil)
		id := r.bucketID(t)
		var movers sync.WaitGroup
		for range 2 {
			movers.Go(func() {
				if err := r.mover().Relocate(r.ctx, id); err != nil {
					t.Error(err)
				}
			})
		}
		movers.Wait()
	}
	done.Store(true)
	clients.Wait()
	for i, key := range keys {
		if got := len(r.read(t, "b", key)); int64(got) != won[i].Load() {
			t.Errorf("%s was counted to %d by %d writes", key, got, won[i].Load())
		}
	}
	r.tidy(t)
}

func TestFeedContinuesAcrossSplits(t *testing.T) {
	t.Run("by hash", func(t *testing.T) { feedContinuesAcrossSplits(t, (*rig).split) })
	t.Run("by range", func(t *testing.T) { feedContinuesAcrossSplits(t, (*rig).splitByRange) })
}

func feedContinuesAcrossSplits(t *testing.T, split func(*rig, tester, int)) {
	r := newRig(t)
	old := r.feed(t, "b", testReader)
	var before, after []string
	for i := range 60 {
		before = append(before, r.put(t, "b", numbered(i), "").Key)
	}
	for slot := range old.Slots() {
		sub, err := old.Subscription(r.ctx, testReader.Name, slot)
		want(t, err, nil)
		var rows []meta.Put
		for _, key := range before {
			if old.b.PartitionOf(key).Number == slot {
				rows = append(rows, meta.Put{Key: []byte(key)})
			}
		}
		want(t, sub.Save(r.ctx, Cursor{}, []byte("state"), rows, nil), nil)
	}
	at, err := old.Position(r.ctx)
	want(t, err, nil)
	for i, number := range []int{0, 4, 1, 0} {
		for n := range 10 {
			after = append(after, r.put(t, "b", numbered(100+10*i+n), "").Key)
		}
		split(r, t, number)
	}
	var listed, changed, derived []string
	for slot, cursor := range at {
		first := len(listed)
		for snapshot, err := old.Snapshot(slot, cursor, "", ""), error(nil); err != io.EOF; {
			var list []Object
			if list, err = snapshot.Next(r.ctx); err != io.EOF {
				want(t, err, nil)
			}
			listed = append(listed, keysOf(list)...)
		}
		if !slices.IsSorted(listed[first:]) {
			t.Errorf("slot %d: %v", slot, listed[first:])
		}
	}
	_, err = old.Read(r.ctx, 0, at[0], 100)
	want(t, err, ErrRelocated)
	feed, err := old.Reopen(r.ctx)
	want(t, err, nil)
	for slot, cursor := range feed.Extend(at) {
		changes, err := feed.Read(r.ctx, slot, cursor, 100)
		want(t, err, nil)
		for _, c := range changes {
			if len(c.Edits) > 0 {
				changed = append(changed, c.Key)
			}
		}
		sub, err := feed.Subscription(r.ctx, testReader.Name, slot)
		want(t, err, nil)
		page, err := sub.Scan(r.ctx, nil, nil, 0)
		for _, rw := range page.Rows {
			if derived = append(derived, string(rw.Key)); err != nil || feed.b.PartitionOf(string(rw.Key)).Number != slot || string(sub.State) != "state" {
				t.Errorf("slot %d has the row %s and the state %q: %v", slot, rw.Key, sub.State, err)
			}
		}
	}
	for what, lists := range map[string][2][]string{"snapshots": {listed, before}, "changes": {changed, after}, "derived rows": {derived, before}} {
		if slices.Sort(lists[0]); !slices.Equal(lists[0], lists[1]) {
			t.Errorf("the %s have %v, want %v", what, lists[0], lists[1])
		}
	}
	long := make(Position, row.PartitionsMax)
	if back, err := ParsePosition(long.String()); err != nil || !slices.Equal(back, long) {
		t.Errorf("a long position: %d cursors, %v", len(back), err)
	}
}

func TestQuotaStaysExactAcrossSplits(t *testing.T) {
	r := newRig(t)
	want(t, r.SetQuota(r.ctx, "b", Quota{Objects: 50}), nil)
	for n := range 60 {
		if n%10 == 5 {
			r.split(t, n/10)
		}
		_, err := r.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: numbered(n)}, body(nil))
		if n < 50 && err != nil || n >= 50 && !errors.Is(err, ErrQuota) {
			t.Fatalf("object %d: %v", n+1, err)
		}
	}
}

func TestManifestMovesWithItsVersion(t *testing.T) {
	r := newRig(t)
	extents := make([]ashlar.Extent, row.InlineExtentsMax+1)
	b, err := r.catalog.Lookup(r.ctx, "b")
	want(t, err, nil)
	want(t, r.txns.Mutate(r.ctx, b, "k", func(ch *keytxn.Change) error {
		return ch.Put(r.ctx, &row.Object{EtagParts: uint32(len(extents))}, content.Content{Extents: extents})
	}), nil)
	r.split(t, b.PartitionOf("k").Number)
	if o, err := r.HeadObject(r.ctx, "b", "k", ""); err != nil || len(o.Extents) != len(extents) {
		t.Fatalf("%d extents, %v", len(o.Extents), err)
	}
	r.tidy(t)
}

// TestWalksMissNoPartitionThatMoves reads one shard before a move and the others after it, as the
// hosts of a data check may, and moves the partition again in the middle of a walk.
func TestWalksMissNoPartitionThatMoves(t *testing.T) {
	r := bareRig(t.Context())
	r.clock.now = time.Now()
	want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 1}), nil)
	for i := range 20 {
		r.put(t, "b", numbered(i), "x")
	}
	b, err := r.catalog.Lookup(r.ctx, "b")
	want(t, err, nil)
	from, seen := b.Partition(0).Shard, map[string]bool{}
	walk := func(shards ...ashlar.ShardID) {
		want(t, NewReferences(r.meta).Extents(r.ctx, shards, func(_ ashlar.BucketID, key string, _ []ashlar.Extent) error {
			seen[key] = true
			return nil
		}), nil)
	}
	digest, _, err := LayoutDigest(r.ctx, r.meta, testShards)
	want(t, err, nil)
	walk((from + 1) % testShards)
	want(t, r.MovePartition(r.ctx, "b", 0, (from+1)%testShards), nil)
	want(t, r.Relocate(r.ctx, b.ID), nil)
	r.meta.onScan(func(req meta.ScanRequest) {
		if req.Start[0] == row.KindObject {
			r.meta.onScan(nil)
			r.split(t, 0)
		}
	})
	walk(from, (from+2)%testShards)
	if now, _, err := LayoutDigest(r.ctx, r.meta, testShards); len(seen) != 20 || now == digest || err != nil {
		t.Errorf("%d of 20 keys were seen; the digest is %x and was %x: %v", len(seen), now, digest, err)
	}
}

func TestBucketIsDeletedDuringASplit(t *testing.T) {
	for phases := range 5 {
		r := newRig(t)
		up := &Upload{Bucket: "b", Key: "k"}
		upload, err := r.CreateUpload(r.ctx, up)
		want(t, err, nil)
		_, err = r.PutPart(r.ctx, "b", "k", upload, 1, body([]byte("part")))
		want(t, err, nil)
		b, err := r.catalog.Lookup(r.ctx, "b")
		want(t, err, nil)
		want(t, r.SplitPartition(r.ctx, "b", b.PartitionOf("k").Number), nil)
		for range phases {
			_, err := r.splits.Advance(r.ctx, row.RelocationKey(b.ID), false)
			want(t, err, nil)
		}
		want(t, r.DeleteBucket(r.ctx, "b"), nil)
		want(t, r.Relocate(r.ctx, b.ID), nil)
		r.audit(t)
		left := r.census(t)
		if delete(left, row.KindGuard); len(left) != 1 || left[trash.Kind] != 1 {
			t.Errorf("after %d phases rows are left: %v", phases, left)
		}
	}
}

func TestTheFirstSplitWaitsForTheQuorum(t *testing.T) {
	r := newRig(t)
	quorum := errors.New("no leader")
	first := New(r.meta, r.stripes, func() *topology.Map { m := testMap(); m.PartitionsMoved = false; return m },
		Options{BeginPartitionMoves: func(context.Context) error { return quorum }})
	want(t, first.SplitPartition(r.ctx, "b", 0), quorum)
	if b, err := r.catalog.LookupFresh(r.ctx, "b"); err != nil || b.Row.Format != row.Format {
		t.Fatalf("older releases can no longer read the bucket: %v", err)
	}
	quorum = nil
	want(t, first.SplitPartition(r.ctx, "b", 0), nil)
}

func TestReferencesForgetAnOldLayout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		refs, id := NewReferences(r.meta), r.bucketID(t)
		partitions := func() int {
			b, err := refs.finder.Bucket(t.Context(), id)
			want(t, err, nil)
			return len(b.Layout.Partitions)
		}
		before := partitions()
		want(t, r.SplitPartition(r.ctx, "b", 0), nil)
		want(t, r.Relocate(r.ctx, id), nil)
		if time.Sleep(striperefs.GoneFor); partitions() != before+1 {
			t.Error("the layout is that from before the split")
		}
	})
}

func TestAStalledSplitIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		want(t, r.SplitPartition(r.ctx, "b", 0), nil)
		var upgraded atomic.Bool
		s := New(r.meta, r.stripes, func() *topology.Map { m := testMap(); m.PartitionsMove = upgraded.Load(); return m }, Options{})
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
	r := newRig(t)
	older := New(r.meta, r.stripes, func() *topology.Map { m := testMap(); m.PartitionsMove = false; return m }, Options{})
	if err := older.SplitPartition(r.ctx, "b", 0); !ashlar.Is(err, ashlar.Denied) {
		t.Fatalf("split beside an older release: %v", err)
	}
	want(t, r.SplitPartition(r.ctx, "b", 0), nil)
	want(t, r.SplitPartition(r.ctx, "b", 0), ErrRelocating)
	third := New(r.meta, r.stripes, func() *topology.Map { m := testMap(); m.Level = topology.Level3; return m }, Options{})
	want(t, third.SplitPartition(r.ctx, "b", 1), ErrRelocating)
	if err := older.Relocate(r.ctx, r.bucketID(t)); !ashlar.Is(err, ashlar.Denied) {
		t.Fatalf("switch beside an older release: %v", err)
	}
	b, err := r.catalog.LookupFresh(r.ctx, "b")
	want(t, err, nil)
	var mark row.LifecycleMark
	rw, err := r.db.GetIn(r.ctx, b.Partition(0), b.Partition(0).Mark(row.MarkRules))
	if err != nil || row.Decode(rw.Key, rw.Value, &mark) != nil || mark.Format != row.FormatGuarded || b.Row.Format != row.FormatWithPartitions {
		t.Errorf("the formats are %d and %d: %v", b.Row.Format, mark.Format, err)
	}
}

func TestPartitionsSplitAndMoveByThemselves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		r := bareRig(ctx)
		const limit = 40_000
		fill := func(bucket string, objects int) {
			want(t, r.CreateBucketWith(ctx, "me", bucket, "", BucketOptions{Slots: 1}), nil)
			for i := range objects {
				r.put(t, bucket, strings.Repeat("k", 300)+numbered(i), "")
			}
		}
		fill("b", 300)
		for i := range 8 { // small buckets, all on one shard
			fill(numbered(i), 40)
			b, err := r.catalog.Lookup(ctx, numbered(i))
			want(t, err, nil)
			want(t, r.MovePartition(ctx, b.Name, 0, 0), nil)
			want(t, r.Relocate(ctx, b.ID), nil)
		}
		var worker sync.WaitGroup
		worker.Go(func() { r.mover().RunPartitions(ctx, limit) })
		time.Sleep(time.Minute)
		z, err := r.splits.Measure(ctx, limit)
		want(t, err, nil)
		if largest := slices.Max(slices.Collect(maps.Values(z.Partitions))); largest > limit || z.Crowded(0, limit) || slices.Min(z.Shards) == 0 {
			t.Errorf("the largest partition has %d bytes, the shards %v", largest, z.Shards)
		}
		if begun, err := r.Spread(ctx, limit); begun != 0 || err != nil {
			t.Errorf("%d more splits: %v", begun, err)
		}
		r.audit(t)
		cancel()
		worker.Wait()
	})
}

// TestLostPartitionIsNoProofOfAbsence empties the slot of a partition that has moved, as the
// recovery of a shard without a journal does.
func TestLostPartitionIsNoProofOfAbsence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := bareRig(t.Context())
		defer r.Close()
		want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 1}), nil)
		o := r.put(t, "b", "k", "x")
		r.split(t, 0)
		b, err := r.catalog.LookupFresh(r.ctx, "b")
		want(t, err, nil)
		sl := b.PartitionOf("k")
		for _, kind := range []byte{row.KindGuard, row.KindOpen, row.KindObject, row.KindCounter, row.KindMark} {
			want(t, r.db.DeleteRange(r.ctx, sl.Shard, sl.Header(kind), row.Successor(sl.Header(kind))), nil)
		}
		_, head := r.HeadObject(r.ctx, "b", "k", "")
		if _, err := NewReferences(r.meta).Refers(r.ctx, b.ID, "k", o.Extents); !ashlar.Is(err, ashlar.Unavailable) || !ashlar.Is(head, ashlar.Unavailable) {
			t.Fatalf("references: %v; HEAD: %v", err, head)
		}
		if names, err := MendBuckets(r.ctx, r.meta); err != nil || len(names) != 1 {
			t.Fatalf("repaired %v: %v", names, err)
		}
		r.put(t, "b", "k", "again")
	})
}

// TestPageCostByPartitions counts the scans for a full page, and the rows that they ask for.
func TestPageCostByPartitions(t *testing.T) { synctest.Test(t, pageCostByPartitions) }

func pageCostByPartitions(t *testing.T) {
	r := bareRig(t.Context())
	defer r.Close()
	want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 4}), nil)
	for n := range 3 * ListMax {
		r.put(t, "b", numbered(n), "")
	}
	for partitions := 4; ; partitions *= 2 {
		var scans, rows atomic.Int64
		s := r.mover()
		r.meta.onScan(func(req meta.ScanRequest) { scans.Add(1); rows.Add(int64(req.Limit)) })
		page, err := s.ListObjects(r.ctx, ListRequest{Bucket: "b", Max: ListMax})
		want(t, err, nil)
		r.meta.onScan(func(meta.ScanRequest) {})
		t.Logf("%d partitions: %d scans for %d rows", partitions, scans.Load(), rows.Load())
		if len(page.Objects) != ListMax || scans.Load() > int64(partitions+partitions/8) || rows.Load() > 3*ListMax {
			t.Errorf("%d partitions: the page of %d keys costs too much", partitions, len(page.Objects))
		}
		if partitions == racetest.Scaled(integrationtest.Scaled(t, 128, 8), 8) {
			return
		}
		for number := range partitions {
			r.split(t, number)
		}
	}
}

// TestPageCostByPartitionsWithPrefixes lists directories that have keys in most partitions.
func TestPageCostByPartitionsWithPrefixes(t *testing.T) {
	integrationtest.Slow(t, "writes thousands of rows")
	synctest.Test(t, func(t *testing.T) {
		r := bareRig(t.Context())
		defer r.Close()
		const many, prefixes = 16, 600
		partitions := racetest.Scaled(many, 2) // the bounds hold only for many
		want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: partitions}), nil)
		for n := range 2 * partitions * prefixes {
			r.put(t, "b", numbered(n%prefixes)+"/"+numbered(n), "")
		}
		var scans, rows atomic.Int64
		r.meta.onScan(func(req meta.ScanRequest) { scans.Add(1); rows.Add(int64(req.Limit)) })
		page, err := r.ListObjects(r.ctx, ListRequest{Bucket: "b", Delimiter: "/", Max: prefixes - 1})
		want(t, err, nil)
		t.Logf("%d partitions, %d prefixes: %d scans for %d rows", partitions, len(page.Prefixes), scans.Load(), rows.Load())
		costly := partitions == many && (scans.Load() > 3*many || rows.Load() > many*prefixes)
		if len(page.Prefixes) != prefixes-1 || costly {
			t.Error("the page costs too much")
		}
	})
}

func TestSwitchEndsAlthoughTheStateDirectoryFills(t *testing.T) {
	r := newRig(t)
	r.put(t, "b", "k", "content")
	b, err := r.catalog.Lookup(r.ctx, "b")
	want(t, err, nil)
	s := r.mover()
	want(t, s.SplitPartition(r.ctx, "b", b.PartitionOf("k").Number), nil)
	j, err := s.splits.OperationAt(r.ctx, row.RelocationKey(b.ID))
	want(t, err, nil)
	var full atomic.Bool
	r.meta.onCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		if full.Load() && len(txn.Deletes) == 0 {
			return ashlar.E("test", "", ashlar.Full, nil)
		}
		if slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return bytes.Equal(p.Key, j.LoggedSource().Retired(j.LoggedGuard)) }) {
			full.Store(true)
		}
		return next()
	})
	if err := s.Relocate(r.ctx, b.ID); !full.Load() || err != nil && !ashlar.Is(err, ashlar.Full) {
		t.Fatalf("fenced: %t, %v", full.Load(), err)
	}
	if got := r.read(t, "b", "k"); got != "content" {
		t.Errorf("read %q", got)
	}
}
