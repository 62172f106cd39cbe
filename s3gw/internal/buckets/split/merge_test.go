package split_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/standby/writegate"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

var emptyMiddle = Then(ThreeRanges, DropKey("k"))

func beginsMerges(count int) Step {
	return func(s *Scene) error {
		begun, err := s.Spread(s.Ctx, NoSplits)
		if err == nil && begun != count {
			err = fmt.Errorf("%d merges have begun, want %d", begun, count)
		}
		return err
	}
}

var beginMerge, mergeOne = beginsMerges(1), Then(beginsMerges(1), FinishMove)

func hasPartitions(count int) Step {
	return func(s *Scene) error {
		if all := s.Bucket().Layout.Partitions; len(all) != count {
			return fmt.Errorf("want %d partitions, not %v", count, all)
		}
		return nil
	}
}

func hasKeys(keys ...string) Step {
	return func(s *Scene) error {
		if got := s.ListedKeys(); !slices.Equal(got, keys) {
			return fmt.Errorf("the bucket has %q, want %q", got, keys)
		}
		return nil
	}
}

// trimFeed lets the changes so far expire.
func trimFeed(s *Scene) error {
	s.Clock.Advance(2 * FeedReader.Keep)
	s.Trim(s.T)
	return nil
}

func TestRollingBucketKeepsFewPartitions(t *testing.T) {
	integrationtest.Slow(t, "writes thousands of rows")
	t.Parallel()
	const keys, kept, partitionBytes = 24, 2, 750
	name := func(n int) string { return fmt.Sprintf("log/%06d", n) }
	rounds := racetest.Scaled(100, 20)
	rolling, fresh := BareRig(t.Context()), BareRig(t.Context())
	for _, r := range []*Rig{rolling, fresh} {
		defer r.Close()
		Want(t, r.CreateBucket(r.Ctx, "me", "b", ""), nil)
	}
	var largest [2]int // record, in each half of the time
	for round := range rounds {
		for n := round * keys; n < (round+1)*keys; n++ {
			rolling.Put(t, "b", name(n), "")
			if round >= rounds-kept {
				fresh.Put(t, "b", name(n), "")
			}
			if round >= kept {
				_, err := rolling.DeleteObject(rolling.Ctx, "b", name(n-kept*keys), "", "me", store.Conditions{})
				Want(t, err, nil)
			}
		}
		rolling.SpreadAll(t, partitionBytes)
		b, err := rolling.Internals().Catalog.LookupFresh(rolling.Ctx, "b")
		Want(t, err, nil)
		largest[2*round/rounds] = max(largest[2*round/rounds], proto.Size(b.Row))
	}
	fresh.SpreadAll(t, partitionBytes)
	old, err := rolling.Partitions(rolling.Ctx, "b")
	Want(t, err, nil)
	young, err := fresh.Partitions(fresh.Ctx, "b")
	Want(t, err, nil)
	var scans atomic.Int64
	rolling.Meta.OnScan(func(meta.ScanRequest) { scans.Add(1) })
	page, err := rolling.ListObjects(rolling.Ctx, store.ListRequest{Bucket: "b", Max: 1})
	Want(t, err, nil)
	t.Logf("%d partitions after %d merges, and %d in a new bucket; %d scans; records of %v bytes",
		len(old.Partitions), old.Merged, len(young.Partitions), scans.Load(), largest)
	if len(old.Partitions) > 2*len(young.Partitions) || old.Merged < uint64(rounds) || scans.Load() > 8 || largest[1] > largest[0]*3/2 {
		t.Error("the bucket costs more than its keys need")
	}
	if page.Objects[0].Key != name((rounds-kept)*keys) {
		t.Errorf("the first key is %s", page.Objects[0].Key)
	}
	rolling.Tidy(t)
}

func TestOnlyAnEmptyRangeMerges(t *testing.T) {
	saveRow := func(s *Scene) error {
		sub, err := s.Feed(s.T, "b", FeedReader).Subscription(s.Ctx, FeedReader.Name, 1)
		Want(s.T, err, nil)
		return sub.Save(s.Ctx, store.Cursor{}, nil, []meta.Put{{Key: []byte("k")}}, nil)
	}
	splitByHash := func(s *Scene) error { return s.SplitPartition(s.Ctx, "b", 0) }
	for name, c := range map[string]struct {
		given  Step
		merges int
	}{
		"empty":                     {emptyMiddle, 1},
		"the last one":              {Then(ThreeRanges, DropKey("z")), 1},
		"with expired changes":      {Then(Observe, emptyMiddle, trimFeed), 1},
		"with parts of a crash":     {Then(emptyMiddle, UploadParts, AbortWithoutSweep), 1},
		"with an object":            {ThreeRanges, 0},
		"with a delete marker":      {Then(emptyMiddle, EnableVersions, DeleteVersion("")), 0},
		"with an upload":            {Then(emptyMiddle, BeginUpload), 0},
		"with parts":                {Then(emptyMiddle, UploadParts), 0},
		"with changes":              {Then(Observe, emptyMiddle), 0},
		"with a reader's row":       {Then(emptyMiddle, saveRow), 0},
		"partition 0":               {Then(ThreeRanges, DropKey("a")), 0},
		"a half of a split by hash": {Then(splitByHash, FinishMove), 0},
		"beside a move":             {Then(emptyMiddle, moveNumber(0, 1)), 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, c.given)
				s.Do(beginsMerges(c.merges), FinishMove)
				needs, err := s.Internals().Catalog.Survey(s.Ctx)
				if rec := s.Bucket().Row; err != nil || (rec.Format == row.FormatWithMerges) != (c.merges > 0) || (needs.Formats&topology.StoresMerges != 0) != (c.merges > 0) {
					t.Errorf("the record is %v, and needs %v: %v", rec, needs.Formats, err)
				}
				s.Tidy(t)
			})
		})
	}
}

func TestMergeRunsAloneAndIsListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, emptyMiddle, beginMerge)
		for _, c := range []struct {
			phase        row.Relocation_Phase
			into, merged int
		}{{row.Relocation_COPYING, 2, 0}, {row.Relocation_CLEANING, 1, 1}} {
			s.Do(ReachPhase(c.phase))
			Want(t, moveNumber(0, 1)(s), store.ErrRelocating)
			list, err := s.Partitions(s.Ctx, "b")
			Want(t, err, nil)
			if r := list.Relocation; r.Partition != 1 || *r.Into != c.into || !slices.Equal(r.Shards, []ashlar.ShardID{2}) || list.Merged != uint64(c.merged) {
				t.Errorf("in %v: %+v of %+v", c.phase, r, list)
			}
		}
	})
}

// The jobs merge all empty ranges without a measurement between them, and none while moves are paused.
func TestJobsMergeUnlessPaused(t *testing.T) {
	for _, paused := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, emptyMiddle, DropKey("z"), beginMerge)
			s.Map.Settings.MovesPaused = paused
			ctx, cancel := context.WithTimeout(s.Ctx, map[bool]time.Duration{false: 1500 * time.Millisecond, true: 5 * time.Minute}[paused])
			defer cancel()
			s.RunPartitions(ctx, 0)
			s.Do(hasPartitions(map[bool]int{false: 1, true: 2}[paused]), hasKeys("a"))
		})
	}
}

// A gateway stops before or after any transaction, and another one writes before the merge continues.
func TestMergeIsInterruptedAnywhere(t *testing.T) {
	t.Parallel()
	stride := racetest.Scaled(integrationtest.Scaled(t, 1, 5), 5)
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, EnableVersions, SetRule(lifecycle.Rule{Days: 9}), SetQuota(store.Quota{Objects: 5}), Observe, emptyMiddle, trimFeed)
		outcomes := map[int]bool{}
		for name, c := range map[string]struct {
			meanwhile Step
			keys      []string
		}{
			"nothing":              {Then(), []string{"a", "z"}},
			"a write to source":    {PutKey("k"), []string{"a", "k", "z"}},
			"a write to successor": {PutKey("zz"), []string{"a", "z", "zz"}},
			"a write and delete":   {Then(PutKey("k"), DropKey("k")), []string{"a", "z"}},
			"a cancellation":       {tryToCancel, []string{"a", "z"}},
		} {
			for n, stopped := 0, true; stopped; n += stride {
				f := s.Fork()
				f.Do(hasKeys("a", "z"), Elsewhere(beginMerge))
				commits := 0
				f.Meta.OnCommit(func(ctx context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
					if ctx.Value(moverKey{}) == nil {
						return next()
					}
					commits++
					if commits <= n/2 {
						return next()
					} else if commits == n/2+1 && n%2 == 1 {
						_ = next() // the response is lost
					}
					return ErrLost
				})
				stopped = f.Other().Relocate(context.WithValue(f.Ctx, moverKey{}, true), f.Bucket().ID) != nil
				if err := Then(c.meanwhile, hasKeys(c.keys...), Elsewhere(FinishMove), hasKeys(c.keys...), fillsQuota(5-len(c.keys)))(f); err != nil {
					t.Fatalf("%s after %d half commits: %v", name, n, err)
				}
				outcomes[len(f.Bucket().Layout.Partitions)] = true
				f.Tidy(t)
				f.AuditAgenda(t)
				f.Referred(t, f.Refs)
			}
		}
		if !outcomes[2] || !outcomes[3] {
			t.Errorf("the numbers of partitions are %v", outcomes)
		}
	})
}

func tryToCancel(s *Scene) error {
	if err := CancelMove(s); !ashlar.Is(err, ashlar.Denied) {
		return err
	}
	return nil // the switch has begun
}

// fillsQuota requires that exactly so many more objects fit, in the range that was empty.
func fillsQuota(free int) Step {
	return func(s *Scene) error {
		for n := range free + 1 {
			if err := PutKey(fmt.Sprint("m", n))(s); n < free && err != nil || n == free && !errors.Is(err, store.ErrQuota) {
				return fmt.Errorf("object %d of %d that fit: %w", n+1, free, err)
			}
		}
		return nil
	}
}

// A gateway can pause for any time before any call. The slots of its merge may have other partitions by then.
func TestLateStepOfAMergeChangesNothing(t *testing.T) {
	t.Parallel()
	stride := racetest.Scaled(integrationtest.Scaled[int64](t, 1, 11), 11)
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, emptyMiddle, beginMerge)
		for name, c := range map[string]struct {
			meanwhile Step
			keys      []string
		}{
			"it ends":                  {FinishMove, []string{"a", "z"}},
			"a write":                  {PutKey("k"), []string{"a", "k", "z"}},
			"a write, and it ends":     {Then(PutKey("k"), FinishMove), []string{"a", "k", "z"}},
			"the source moves away":    {Then(PutKey("k"), FinishMove, MoveTo(0), FinishMove), []string{"a", "k", "z"}},
			"the source is used again": {Then(FinishMove, PutKey("k"), MoveTo(1), FinishMove), []string{"a", "k", "z"}},
			"it is repeated": {Then(PutKey("k"), FinishMove, DropKey("k"), func(s *Scene) error {
				_, err := s.Spread(s.Ctx, NoSplits)
				return err
			}, FinishMove), []string{"a", "z"}},
		} {
			for n := int64(1); ; n += stride {
				var calls atomic.Int64
				f := s.Fork()
				f.Calls.Before = func(Call) error {
					if calls.Add(1) == n {
						f.Other().Do(c.meanwhile)
						synctest.Wait() // for the request that has helped
					}
					return nil
				}
				err := FinishMove(f)
				f.Calls.Before = nil
				if calls.Load() < n {
					break
				}
				if err = errors.Join(err, Then(FinishMove, hasKeys(c.keys...), PutKey("m"), PutKey("zz"))(f)); err != nil {
					t.Fatalf("%s before call %d: %v", name, n, err)
				}
				f.Tidy(t)
			}
		}
	})
}

func TestMergeKeepsWhatOutlastsAnObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, emptyMiddle, BeginUpload, AbortUpload)
		s.Clock.Advance(row.DoneKeep)
		s.Do(UploadParts, CompleteUpload, DropKey("k"))
		source := s.Bucket().PartitionOf("k")
		tombstone := meta.Put{Key: source.Tombstone(s.Clock.Now(), row.VersionID{7}), Value: []byte{8, 1}}
		Want(t, s.Internals().DB.CommitIn(s.Ctx, source, &meta.Txn{Puts: []meta.Put{tombstone}}), nil)
		s.Do(mergeOne, hasPartitions(2), CompleteUpload, hasKeys("a", "z"))
		if r, err := s.Internals().DB.Get(s.Ctx, s.Bucket().PartitionOf("k").Shard, tombstone.Key); r == nil || s.Census(t)[row.KindDone] != 1 {
			t.Errorf("the successor has the tombstone %v, %v, and the rows are %v", r, err, s.Census(t))
		}
	})
}

// The upload of the successor stays open, and a listing continues behind a key of the source.
func TestUploadsAndTokensOutlastAMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, ThreeRanges, DropKey("z"), UploadParts)
		s.Do(Elsewhere(mergeOne), hasPartitions(2), CompleteUpload, PutKey("zz"))
		page, err := s.ListObjects(s.Ctx, store.ListRequest{Bucket: "b", After: "z", Max: store.ListMax})
		if err != nil || !slices.Equal(KeysOf(page.Objects), []string{"zz"}) || s.Read(t, "b", "k") != "part" {
			t.Errorf("%+v, %v", page, err)
		}
	})
}

func TestSequencerGrowsAcrossAMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, ThreeRanges, MoveTo(0), FinishMove, MoveTo(1), FinishMove, DropKey("k"))
		before := s.Bucket().PartitionOf("k")
		s.Do(mergeOne)
		if s.Bucket().PartitionOf("k").Moves <= before.Moves || s.Bucket().PartitionOf("k").GuardID <= before.GuardID {
			t.Errorf("%+v has become %+v", before, s.Bucket().PartitionOf("k"))
		}
	})
}

// Readers stop at random times, while ranges split, empty and merge. Each must get exactly the later changes and the
// earlier objects, or ErrCursorGone if a later change has expired.
func TestPositionsOutlastMerges(t *testing.T) {
	t.Parallel()
	type reader struct {
		feed     *store.Feed
		position string
		changes  int
		keys     []string
	}
	var merged, crossed, gone int
	for seed := range racetest.Scaled[uint64](6, 2) {
		r, rnd := BareRig(t.Context()), rand.New(rand.NewPCG(seed, 2))
		defer r.Close()
		Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 1 + int(seed%2)}), nil)
		r.Feed(t, "b", FeedReader)
		var readers []reader
		var live, changed []string
		var expired int // changes
		for round := range 12 {
			for n := range 8 {
				key := fmt.Sprintf("%c%02d%d", 'a'+rnd.IntN(2), round, n)
				live, changed = append(live, r.Put(t, "b", key, "").Key), append(changed, key)
			}
			for range rnd.IntN(len(live)) {
				_, err := r.DeleteObject(r.Ctx, "b", live[0], "", "me", store.Conditions{})
				Want(t, err, nil)
				live, changed = live[1:], append(changed, live[0])
			}
			feed, err := r.OpenFeed(r.Ctx, "b")
			Want(t, err, nil)
			at, err := feed.Position(r.Ctx)
			Want(t, err, nil)
			readers = append(readers, reader{feed, at.String(), len(changed), slices.Sorted(slices.Values(live))})
			if rnd.IntN(2) == 0 {
				r.Clock.Advance(2 * FeedReader.Keep)
				r.Trim(t)
				expired = len(changed)
			}
			r.SpreadAll(t, 600)
			feed, err = r.OpenFeed(r.Ctx, "b")
			Want(t, err, nil)
			merges := r.StoredBucket(t, "b").Row.Merges.GetCount()
			for _, old := range readers {
				at, err := store.ParsePosition(old.position)
				Want(t, err, nil)
				changes, err := changedSince(r.Ctx, feed, feed.Extend(at))
				if old.changes < expired {
					Want(t, err, store.ErrCursorGone)
					gone++
					continue
				}
				Want(t, err, nil)
				keys, err := keysAt(r.Ctx, old.feed, at)
				if err != nil || !slices.Equal(keys, old.keys) || !slices.Equal(changes, slices.Sorted(slices.Values(changed[old.changes:]))) {
					t.Fatalf("seed %d, round %d: %s has the keys %v and the changes %v, %v; want %v and %v", seed, round, old.position, keys, changes, err, old.keys, changed[old.changes:])
				}
				if at[0].Merges < merges {
					crossed++
				}
			}
			merged = max(merged, int(merges))
		}
	}
	t.Logf("up to %d merges; %d positions have crossed one, and %d have expired", merged, crossed, gone)
	if crossed == 0 || gone == 0 {
		t.Error("a case is missing")
	}
}

func changedSince(ctx context.Context, feed *store.Feed, at store.Position) (keys []string, err error) {
	for slot := range feed.Slots() {
		changes, err := feed.Read(ctx, slot, at[slot], 1000)
		if err != nil {
			return nil, err
		}
		for _, c := range changes {
			if len(c.Edits) > 0 {
				keys = append(keys, c.Key)
			}
		}
	}
	slices.Sort(keys)
	return keys, nil
}

func keysAt(ctx context.Context, feed *store.Feed, at store.Position) (keys []string, err error) {
	for slot, cursor := range at {
		for snapshot := feed.Snapshot(slot, cursor, "", ""); ; {
			list, err := snapshot.Next(ctx)
			if err == io.EOF {
				break
			} else if err != nil {
				return nil, err
			}
			keys = append(keys, KeysOf(list)...)
		}
	}
	slices.Sort(keys)
	return keys, nil
}

// Only the source has had changes since the position, so nothing else shows that they are gone.
func TestPositionBeforeTheEndOfAMergedFeedIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, ThreeRanges)
		old, since := s.Feed(t, "b", FeedReader), s.Clock.Now()
		at, err := old.Position(s.Ctx)
		Want(t, err, nil)
		s.Do(DropKey("k"), trimFeed, mergeOne)
		feed, err := old.Reopen(s.Ctx)
		Want(t, err, nil)
		_, err = changedSince(s.Ctx, feed, feed.Extend(at))
		Want(t, err, store.ErrCursorGone)
		_, err = keysAt(s.Ctx, old, at)
		Want(t, err, store.ErrCursorGone)
		if _, complete, err := feed.Seek(s.Ctx, 1, since); complete || err != nil {
			t.Errorf("the history is complete: %t, %v", complete, err)
		}
	})
}

// One shard, or the directory, lacks any range of the commits of a merge and of the writes after it.
func TestABucketWorksAfterAnyGapInAMerge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, emptyMiddle)
		all := s.Record(mergeOne, PutKey("m"))
		for shard := range Shards {
			changes := func(i int) bool { return !equalRows(all[i][shard], all[i+1][shard]) }
			for end := 1; end < len(all); end += racetest.Scaled(1, 7) {
				for to := 1; to <= end; to++ {
					for from := 0; from < to; from++ {
						if !changes(from) || !changes(to-1) {
							continue
						}
						f, keys := s.RecoveredTo(WithGap(all[:end+1], shard, from, to)), []string{"a", "z"}
						if end == len(all)-1 && (shard != 2 || to < end) {
							keys = []string{"a", "m", "z"}
						}
						if err := worksAfterRepair(store.Damage{Shards: []ashlar.ShardID{ashlar.ShardID(shard)}}, keys)(f); err != nil {
							t.Fatalf("shard %d lacks commits %d to %d of %d: %v", shard, from+1, to, end, err)
						}
					}
				}
			}
		}
		for i, m := range all[:len(all)-1] {
			for _, damage := range []store.Damage{{Shards: []ashlar.ShardID{0, 1, 2}}, {Forked: true}, {}} {
				if err := worksAfterRepair(damage, []string{"a", "z"})(s.RecoveredTo(m)); err != nil {
					t.Fatalf("%+v after %d commits: %v", damage, i, err)
				}
			}
		}
	})
}

// Source, successor and directory share a shard, so one gap can have any steps of the merge, or all of them.
func TestWritesOutlastAGapThatHasTheirMerge(t *testing.T) {
	for name, c := range map[string]struct {
		given Step
		// backdate makes the written version one that has come from another cluster.
		backdate func(*row.Object)
	}{
		"by a client": {Then(), func(*row.Object) {}},
		"a replica":   {Then(), func(m *row.Object) { m.ModifiedNs, m.Replication = 1, &row.Replication{Replica: true} }},
		"an import":   {Then(), func(m *row.Object) { m.ModifiedNs, m.Replication = 1, &row.Replication{Imported: true} }},
		"by a site":   {SetGate(writegate.Free), func(m *row.Object) { m.ModifiedNs = 1 }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, emptyMiddle, MovePartition(1, 0), MovePartition(2, 0), WaitDays(1), c.given)
				all := s.Record(mergeOne, PutKey("m"))
				rows, key := all[len(all)-1][0], string(s.Bucket().PartitionOf("m").Object("m"))
				written, m := rows[key], &row.Object{}
				Want(t, row.Decode(written.Key, written.Value, m), nil)
				c.backdate(m)
				var err error
				written.Value, err = row.Encode(m)
				Want(t, err, nil)
				rows[key] = written
				for to := len(all) - 2; to > 0; to -= 2 {
					for from := 0; from < to; from += racetest.Scaled(1, 3) {
						f := s.RecoveredTo(WithGap(all, 0, from, to))
						if err := worksAfterRepair(store.Damage{Shards: []ashlar.ShardID{0}}, []string{"a", "m", "z"})(f); err != nil {
							t.Fatalf("without commits %d to %d of %d: %v", from+1, to, len(all)-1, err)
						}
					}
				}
			})
		})
	}
}

func equalRows(a, b map[string]meta.Row) bool {
	for key, r := range a {
		if b[key].Version != r.Version {
			return false
		}
	}
	return len(a) == len(b)
}

// worksAfterRepair also requires that the keys are where requests and the search for orphans look.
func worksAfterRepair(damage store.Damage, keys []string) Step {
	repair := func(s *Scene) error {
		_, adoptions, err := s.RepairAfter(damage)
		for _, a := range adoptions {
			err = errors.Join(err, a.Failure)
		}
		return err
	}
	found := func(s *Scene) error {
		for _, key := range keys {
			if err := AskRefers(key)(s); err != nil || s.Response != "[true]" || s.Read(s.T, "b", key) != key {
				return fmt.Errorf("%s is referred to: %s, %w", key, s.Response, err)
			}
		}
		return nil
	}
	later := slices.Sorted(slices.Values(append(slices.Clone(keys), "n", "zz")))
	return Then(repair, RepairBuckets, hasKeys(keys...), PutKey("n"), PutKey("zz"), FinishMove, hasKeys(later...), found)
}
