package store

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
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// noSplits is a size at which no partition splits or moves.
const noSplits = 1 << 40

// dropKey deletes all versions of a key.
func dropKey(key string) step {
	return func(s *scene) error {
		page, err := s.ListVersions(s.ctx, VersionsRequest{Bucket: "b", Prefix: key, Max: ListMax})
		for i := 0; i < len(page.Objects) && err == nil; i++ {
			_, err = s.DeleteObject(s.ctx, "b", key, page.Objects[i].Version, "me", Conditions{})
		}
		return err
	}
}

// threeRanges leaves "a" in partition 0 on shard 0, "k" in partition 1 on shard 1, and "z" in partition 2 on shard 2.
var threeRanges = then(putKey("a"), putKey("k"), splitRange, finishMove, putKey("z"),
	func(s *scene) error { return s.SplitPartitionByRange(s.ctx, "b", 1) }, finishMove,
	movePartition(0, 0), movePartition(1, 1), movePartition(2, 2))

var emptyMiddle = then(threeRanges, dropKey("k"))

func beginsMerges(count int) step {
	return func(s *scene) error {
		begun, err := s.Spread(s.ctx, noSplits)
		if err == nil && begun != count {
			err = fmt.Errorf("%d merges have begun, want %d", begun, count)
		}
		return err
	}
}

var beginMerge, mergeOne = beginsMerges(1), then(beginsMerges(1), finishMove)

func hasPartitions(count int) step {
	return func(s *scene) error {
		if all := s.bucket().Layout.Partitions; len(all) != count {
			return fmt.Errorf("want %d partitions, not %v", count, all)
		}
		return nil
	}
}

func hasKeys(keys ...string) step {
	return func(s *scene) error {
		if got := s.listedKeys(); !slices.Equal(got, keys) {
			return fmt.Errorf("the bucket has %q, want %q", got, keys)
		}
		return nil
	}
}

// trimFeed lets the changes so far expire.
func trimFeed(s *scene) error {
	s.clock.advance(2 * testReader.Keep)
	s.trim(s.t)
	return nil
}

// spreadAll splits and merges until nothing is due.
func (r *rig) spreadAll(t tester, partitionBytes int64) {
	t.Helper()
	for range 1000 {
		begun, err := r.Spread(r.ctx, partitionBytes)
		if want(t, err, nil); begun == 0 {
			return
		}
		want(t, r.finishSplits(), nil)
	}
	t.Fatalf("splits and merges do not end")
}

func TestRollingBucketKeepsFewPartitions(t *testing.T) {
	integrationtest.Slow(t, "writes thousands of rows")
	t.Parallel()
	const keys, kept, partitionBytes = 24, 2, 750
	name := func(n int) string { return fmt.Sprintf("log/%06d", n) }
	rounds := racetest.Scaled(100, 20)
	rolling, fresh := bareRig(t.Context()), bareRig(t.Context())
	for _, r := range []*rig{rolling, fresh} {
		defer r.Close()
		want(t, r.CreateBucket(r.ctx, "me", "b", ""), nil)
	}
	var largest [2]int // record, in each half of the time
	for round := range rounds {
		for n := round * keys; n < (round+1)*keys; n++ {
			if rolling.put(t, "b", name(n), ""); round >= rounds-kept {
				fresh.put(t, "b", name(n), "")
			}
			if round >= kept {
				_, err := rolling.DeleteObject(rolling.ctx, "b", name(n-kept*keys), "", "me", Conditions{})
				want(t, err, nil)
			}
		}
		rolling.spreadAll(t, partitionBytes)
		b, err := rolling.catalog.LookupFresh(rolling.ctx, "b")
		want(t, err, nil)
		largest[2*round/rounds] = max(largest[2*round/rounds], proto.Size(b.Row))
	}
	fresh.spreadAll(t, partitionBytes)
	old, err := rolling.Partitions(rolling.ctx, "b")
	want(t, err, nil)
	young, err := fresh.Partitions(fresh.ctx, "b")
	want(t, err, nil)
	var scans atomic.Int64
	rolling.meta.onScan(func(meta.ScanRequest) { scans.Add(1) })
	page, err := rolling.ListObjects(rolling.ctx, ListRequest{Bucket: "b", Max: 1})
	want(t, err, nil)
	t.Logf("%d partitions after %d merges, and %d in a new bucket; %d scans; records of %v bytes",
		len(old.Partitions), old.Merged, len(young.Partitions), scans.Load(), largest)
	if len(old.Partitions) > 2*len(young.Partitions) || old.Merged < uint64(rounds) || scans.Load() > 8 || largest[1] > largest[0]*3/2 {
		t.Error("the bucket costs more than its keys need")
	}
	if page.Objects[0].Key != name((rounds-kept)*keys) {
		t.Errorf("the first key is %s", page.Objects[0].Key)
	}
	rolling.tidy(t)
}

func TestOnlyAnEmptyRangeMerges(t *testing.T) {
	saveRow := func(s *scene) error {
		sub, err := s.feed(s.t, "b", testReader).Subscription(s.ctx, testReader.Name, 1)
		want(s.t, err, nil)
		return sub.Save(s.ctx, Cursor{}, nil, []meta.Put{{Key: []byte("k")}}, nil)
	}
	splitByHash := func(s *scene) error { return s.SplitPartition(s.ctx, "b", 0) }
	level4 := func(s *scene) error { s.m.Level = topology.Level4; return nil }
	for name, c := range map[string]struct {
		given  step
		merges int
	}{
		"empty":                     {emptyMiddle, 1},
		"the last one":              {then(threeRanges, dropKey("z")), 1},
		"with expired changes":      {then(observe, emptyMiddle, trimFeed), 1},
		"with parts of a crash":     {then(emptyMiddle, uploadParts, abortWithoutSweep), 1},
		"with an object":            {threeRanges, 0},
		"with a delete marker":      {then(emptyMiddle, enableVersions, deleteVersion("")), 0},
		"with an upload":            {then(emptyMiddle, beginUpload), 0},
		"with parts":                {then(emptyMiddle, uploadParts), 0},
		"with changes":              {then(observe, emptyMiddle), 0},
		"with a reader's row":       {then(emptyMiddle, saveRow), 0},
		"partition 0":               {then(threeRanges, dropKey("a")), 0},
		"a half of a split by hash": {then(splitByHash, finishMove), 0},
		"beside a move":             {then(emptyMiddle, moveNumber(0, 1)), 0},
		"beside version 4":          {then(emptyMiddle, level4), 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, c.given)
				s.do(beginsMerges(c.merges), finishMove)
				needs, err := s.catalog.Survey(s.ctx)
				if rec := s.bucket().Row; err != nil || (rec.Format == row.FormatWithMerges) != (c.merges > 0) || (needs.Formats&topology.StoresMerges != 0) != (c.merges > 0) {
					t.Errorf("the record is %v, and needs %v: %v", rec, needs.Formats, err)
				}
				s.tidy(t)
			})
		})
	}
}

func TestMergeRunsAloneAndIsListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, emptyMiddle, beginMerge)
		for _, c := range []struct {
			phase        row.Relocation_Phase
			into, merged int
		}{{row.Relocation_COPYING, 2, 0}, {row.Relocation_CLEANING, 1, 1}} {
			s.do(reachPhase(c.phase))
			want(t, moveNumber(0, 1)(s), ErrRelocating)
			list, err := s.Partitions(s.ctx, "b")
			want(t, err, nil)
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
			s := newScene(t, 1, emptyMiddle, dropKey("z"), beginMerge)
			s.m.Settings.MovesPaused = paused
			ctx, cancel := context.WithTimeout(s.ctx, map[bool]time.Duration{false: 1500 * time.Millisecond, true: 5 * time.Minute}[paused])
			defer cancel()
			s.RunPartitions(ctx, 0)
			s.do(hasPartitions(map[bool]int{false: 1, true: 2}[paused]), hasKeys("a"))
		})
	}
}

// A gateway stops before or after any transaction, and another one writes before the merge continues.
func TestMergeIsInterruptedAnywhere(t *testing.T) {
	t.Parallel()
	stride := racetest.Scaled(integrationtest.Scaled(t, 1, 5), 5)
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, enableVersions, setRule(lifecycle.Rule{Days: 9}), setQuota(Quota{Objects: 5}), observe, emptyMiddle, trimFeed)
		outcomes := map[int]bool{}
		for name, c := range map[string]struct {
			meanwhile step
			keys      []string
		}{
			"nothing":              {then(), []string{"a", "z"}},
			"a write to source":    {putKey("k"), []string{"a", "k", "z"}},
			"a write to successor": {putKey("zz"), []string{"a", "z", "zz"}},
			"a write and delete":   {then(putKey("k"), dropKey("k")), []string{"a", "z"}},
			"a cancellation":       {tryToCancel, []string{"a", "z"}},
		} {
			for n, stopped := 0, true; stopped; n += stride {
				f := s.fork()
				f.do(hasKeys("a", "z"), elsewhere(beginMerge))
				commits := 0
				f.meta.onCommit(func(ctx context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
					if ctx.Value(moverKey{}) == nil {
						return next()
					}
					if commits++; commits <= n/2 {
						return next()
					} else if commits == n/2+1 && n%2 == 1 {
						_ = next() // the response is lost
					}
					return errLost
				})
				stopped = f.other().Relocate(context.WithValue(f.ctx, moverKey{}, true), f.bucket().ID) != nil
				if err := then(c.meanwhile, hasKeys(c.keys...), elsewhere(finishMove), hasKeys(c.keys...), fillsQuota(5-len(c.keys)))(f); err != nil {
					t.Fatalf("%s after %d half commits: %v", name, n, err)
				}
				outcomes[len(f.bucket().Layout.Partitions)] = true
				f.tidy(t)
				f.auditAgenda(t)
				f.referred(t, f.refs)
			}
		}
		if !outcomes[2] || !outcomes[3] {
			t.Errorf("the numbers of partitions are %v", outcomes)
		}
	})
}

func tryToCancel(s *scene) error {
	if err := cancelMove(s); !ashlar.Is(err, ashlar.Denied) {
		return err
	}
	return nil // the switch has begun
}

// fillsQuota requires that exactly so many more objects fit, in the range that was empty.
func fillsQuota(free int) step {
	return func(s *scene) error {
		for n := range free + 1 {
			if err := putKey(fmt.Sprint("m", n))(s); n < free && err != nil || n == free && !errors.Is(err, ErrQuota) {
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
		s := newScene(t, 1, emptyMiddle, beginMerge)
		for name, c := range map[string]struct {
			meanwhile step
			keys      []string
		}{
			"it ends":                  {finishMove, []string{"a", "z"}},
			"a write":                  {putKey("k"), []string{"a", "k", "z"}},
			"a write, and it ends":     {then(putKey("k"), finishMove), []string{"a", "k", "z"}},
			"the source moves away":    {then(putKey("k"), finishMove, moveTo(0), finishMove), []string{"a", "k", "z"}},
			"the source is used again": {then(finishMove, putKey("k"), moveTo(1), finishMove), []string{"a", "k", "z"}},
			"it is repeated": {then(putKey("k"), finishMove, dropKey("k"), func(s *scene) error {
				_, err := s.Spread(s.ctx, noSplits)
				return err
			}, finishMove), []string{"a", "z"}},
		} {
			for n := int64(1); ; n += stride {
				var calls atomic.Int64
				f := s.fork()
				f.calls.before = func(call) error {
					if calls.Add(1) == n {
						f.other().do(c.meanwhile)
						synctest.Wait() // for the request that has helped
					}
					return nil
				}
				err := finishMove(f)
				if f.calls.before = nil; calls.Load() < n {
					break
				}
				if err = errors.Join(err, then(finishMove, hasKeys(c.keys...), putKey("m"), putKey("zz"))(f)); err != nil {
					t.Fatalf("%s before call %d: %v", name, n, err)
				}
				f.tidy(t)
			}
		}
	})
}

func TestMergeKeepsWhatOutlastsAnObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, emptyMiddle, beginUpload, abortUpload)
		s.clock.advance(row.DoneKeep)
		s.do(uploadParts, completeUpload, dropKey("k"))
		source := s.bucket().PartitionOf("k")
		tombstone := meta.Put{Key: source.Tombstone(s.clock.Now(), row.VersionID{7}), Value: []byte{8, 1}}
		want(t, s.db.CommitIn(s.ctx, source, &meta.Txn{Puts: []meta.Put{tombstone}}), nil)
		s.do(mergeOne, hasPartitions(2), completeUpload, hasKeys("a", "z"))
		if r, err := s.db.Get(s.ctx, s.bucket().PartitionOf("k").Shard, tombstone.Key); r == nil || s.census(t)[row.KindDone] != 1 {
			t.Errorf("the successor has the tombstone %v, %v, and the rows are %v", r, err, s.census(t))
		}
	})
}

// The upload of the successor stays open, and a listing continues behind a key of the source.
func TestUploadsAndTokensOutlastAMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, threeRanges, dropKey("z"), uploadParts)
		s.do(elsewhere(mergeOne), hasPartitions(2), completeUpload, putKey("zz"))
		page, err := s.ListObjects(s.ctx, ListRequest{Bucket: "b", After: "z", Max: ListMax})
		if err != nil || !slices.Equal(keysOf(page.Objects), []string{"zz"}) || s.read(t, "b", "k") != "part" {
			t.Errorf("%+v, %v", page, err)
		}
	})
}

func TestSequencerGrowsAcrossAMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, threeRanges, moveTo(0), finishMove, moveTo(1), finishMove, dropKey("k"))
		before := s.bucket().PartitionOf("k")
		if s.do(mergeOne); s.bucket().PartitionOf("k").Moves <= before.Moves || s.bucket().PartitionOf("k").GuardID <= before.GuardID {
			t.Errorf("%+v has become %+v", before, s.bucket().PartitionOf("k"))
		}
	})
}

// Readers stop at random times, while ranges split, empty and merge. Each must get exactly the later changes and the
// earlier objects, or ErrCursorGone if a later change has expired.
func TestPositionsOutlastMerges(t *testing.T) {
	t.Parallel()
	type reader struct {
		feed     *Feed
		position string
		changes  int
		keys     []string
	}
	var merged, crossed, gone int
	for seed := range racetest.Scaled[uint64](6, 2) {
		r, rnd := bareRig(t.Context()), rand.New(rand.NewPCG(seed, 2))
		defer r.Close()
		want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 1 + int(seed%2)}), nil)
		r.feed(t, "b", testReader)
		var readers []reader
		var live, changed []string
		var expired int // changes
		for round := range 12 {
			for n := range 8 {
				key := fmt.Sprintf("%c%02d%d", 'a'+rnd.IntN(2), round, n)
				live, changed = append(live, r.put(t, "b", key, "").Key), append(changed, key)
			}
			for range rnd.IntN(len(live)) {
				_, err := r.DeleteObject(r.ctx, "b", live[0], "", "me", Conditions{})
				want(t, err, nil)
				live, changed = live[1:], append(changed, live[0])
			}
			feed, err := r.OpenFeed(r.ctx, "b")
			want(t, err, nil)
			at, err := feed.Position(r.ctx)
			want(t, err, nil)
			readers = append(readers, reader{feed, at.String(), len(changed), slices.Sorted(slices.Values(live))})
			if rnd.IntN(2) == 0 {
				r.clock.advance(2 * testReader.Keep)
				r.trim(t)
				expired = len(changed)
			}
			r.spreadAll(t, 600)
			feed, err = r.OpenFeed(r.ctx, "b")
			want(t, err, nil)
			for _, old := range readers {
				at, err := ParsePosition(old.position)
				want(t, err, nil)
				changes, err := changedSince(r.ctx, feed, feed.Extend(at))
				if old.changes < expired {
					want(t, err, ErrCursorGone)
					gone++
					continue
				}
				want(t, err, nil)
				keys, err := keysAt(r.ctx, old.feed, at)
				if err != nil || !slices.Equal(keys, old.keys) || !slices.Equal(changes, slices.Sorted(slices.Values(changed[old.changes:]))) {
					t.Fatalf("seed %d, round %d: %s has the keys %v and the changes %v, %v; want %v and %v", seed, round, old.position, keys, changes, err, old.keys, changed[old.changes:])
				}
				if at[0].Merges < feed.b.Row.Merges.GetCount() {
					crossed++
				}
			}
			merged = max(merged, int(feed.b.Row.Merges.GetCount()))
		}
	}
	if t.Logf("up to %d merges; %d positions have crossed one, and %d have expired", merged, crossed, gone); crossed == 0 || gone == 0 {
		t.Error("a case is missing")
	}
}

func changedSince(ctx context.Context, feed *Feed, at Position) (keys []string, err error) {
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

func keysAt(ctx context.Context, feed *Feed, at Position) (keys []string, err error) {
	for slot, cursor := range at {
		for snapshot := feed.Snapshot(slot, cursor, "", ""); ; {
			list, err := snapshot.Next(ctx)
			if err == io.EOF {
				break
			} else if err != nil {
				return nil, err
			}
			keys = append(keys, keysOf(list)...)
		}
	}
	slices.Sort(keys)
	return keys, nil
}

// Only the source has had changes since the position, so nothing else shows that they are gone.
func TestPositionBeforeTheEndOfAMergedFeedIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, threeRanges)
		old, since := s.feed(t, "b", testReader), s.clock.Now()
		at, err := old.Position(s.ctx)
		want(t, err, nil)
		s.do(dropKey("k"), trimFeed, mergeOne)
		feed, err := old.Reopen(s.ctx)
		want(t, err, nil)
		_, err = changedSince(s.ctx, feed, feed.Extend(at))
		want(t, err, ErrCursorGone)
		_, err = keysAt(s.ctx, old, at)
		want(t, err, ErrCursorGone)
		if _, complete, err := feed.Seek(s.ctx, 1, since); complete || err != nil {
			t.Errorf("the history is complete: %t, %v", complete, err)
		}
	})
}

// One shard, or the directory, lacks any range of the commits of a merge and of the writes after it.
func TestABucketWorksAfterAnyGapInAMerge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, emptyMiddle)
		all := s.record(mergeOne, putKey("m"))
		for shard := range testShards {
			changes := func(i int) bool { return !equalRows(all[i][shard], all[i+1][shard]) }
			for end := 1; end < len(all); end += racetest.Scaled(1, 7) {
				for to := 1; to <= end; to++ {
					for from := 0; from < to; from++ {
						if !changes(from) || !changes(to-1) {
							continue
						}
						f, keys := s.recoveredTo(withGap(all[:end+1], shard, from, to)), []string{"a", "z"}
						if end == len(all)-1 && (shard != 2 || to < end) {
							keys = []string{"a", "m", "z"}
						}
						if err := worksAfterRepair(Damage{Shards: []ashlar.ShardID{ashlar.ShardID(shard)}}, keys)(f); err != nil {
							t.Fatalf("shard %d lacks commits %d to %d of %d: %v", shard, from+1, to, end, err)
						}
					}
				}
			}
		}
		for i, m := range all[:len(all)-1] {
			for _, damage := range []Damage{{Shards: []ashlar.ShardID{0, 1, 2}}, {Forked: true}, {}} {
				if err := worksAfterRepair(damage, []string{"a", "z"})(s.recoveredTo(m)); err != nil {
					t.Fatalf("%+v after %d commits: %v", damage, i, err)
				}
			}
		}
	})
}

// Source, successor and directory share a shard, so one gap can have any steps of the merge, or all of them.
func TestWritesOutlastAGapThatHasTheirMerge(t *testing.T) {
	for name, c := range map[string]struct {
		given step
		// backdate makes the written version one that has come from another cluster.
		backdate func(*row.Object)
	}{
		"by a client": {then(), func(*row.Object) {}},
		"a replica":   {then(), func(m *row.Object) { m.ModifiedNs, m.Replication = 1, &row.Replication{Replica: true} }},
		"an import":   {then(), func(m *row.Object) { m.ModifiedNs, m.Replication = 1, &row.Replication{Imported: true} }},
		"by a site":   {setGate(writegate.Free), func(m *row.Object) { m.ModifiedNs = 1 }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, emptyMiddle, movePartition(1, 0), movePartition(2, 0), waitDays(1), c.given)
				all := s.record(mergeOne, putKey("m"))
				rows, key := all[len(all)-1][0], string(s.bucket().PartitionOf("m").Object("m"))
				written, m := rows[key], &row.Object{}
				want(t, row.Decode(written.Key, written.Value, m), nil)
				c.backdate(m)
				var err error
				written.Value, err = row.Encode(m)
				want(t, err, nil)
				rows[key] = written
				for to := len(all) - 2; to > 0; to -= 2 {
					for from := 0; from < to; from += racetest.Scaled(1, 3) {
						f := s.recoveredTo(withGap(all, 0, from, to))
						if err := worksAfterRepair(Damage{Shards: []ashlar.ShardID{0}}, []string{"a", "m", "z"})(f); err != nil {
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
func worksAfterRepair(damage Damage, keys []string) step {
	repair := func(s *scene) error {
		_, adoptions, err := s.repairAfter(damage)
		for _, a := range adoptions {
			err = errors.Join(err, a.Failure)
		}
		return err
	}
	found := func(s *scene) error {
		for _, key := range keys {
			if err := askRefers(key)(s); err != nil || s.response != "[true]" || s.read(s.t, "b", key) != key {
				return fmt.Errorf("%s is referred to: %s, %w", key, s.response, err)
			}
		}
		return nil
	}
	later := slices.Sorted(slices.Values(append(slices.Clone(keys), "n", "zz")))
	return then(repair, repairBuckets, hasKeys(keys...), putKey("n"), putKey("zz"), finishMove, hasKeys(later...), found)
}
