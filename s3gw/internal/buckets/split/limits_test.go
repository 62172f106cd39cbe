package split_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/limits/quotas"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// forgePartitions divides the keys in the record alone. All but the first partition are on shard 1 and up.
func forgePartitions(count int) Step {
	return func(s *Scene) error {
		return s.Internals().Catalog.Change(s.Ctx, "b", func(_ *catalog.Bucket, rec *row.Bucket) error {
			rec.Partitions = []*row.Partition{{}}
			for n := range count - 1 {
				cut := []byte("z" + Numbered(n))
				rec.Partitions[n].To = cut
				rec.Partitions = append(rec.Partitions, &row.Partition{Shard: uint32(1 + n/256*9), Slot: uint32(n % 256), From: cut})
			}
			rec.Format = row.FormatOf(rec)
			return nil
		})
	}
}

// forgeMoves sets the number of moves of the only partition.
func forgeMoves(times uint32) Step {
	return func(s *Scene) error {
		return s.Internals().Catalog.Change(s.Ctx, "b", func(_ *catalog.Bucket, rec *row.Bucket) error {
			rec.Partitions = []*row.Partition{{Moves: times}}
			rec.Format = row.FormatOf(rec)
			return nil
		})
	}
}

func TestLimitThatPreventsADueSplitIsReported(t *testing.T) {
	for cause, given := range map[string]Step{"at most 65535 times": forgeMoves(1<<16 - 1), "at most 1024 partitions": forgePartitions(row.PartitionsMax)} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, PutKey("a"), PutKey("b"), given)
			s.Map.Shards = s.Map.Shards[:1] // so that nothing moves instead
			reports := func(partitionBytes int64) string {
				begun, err := s.Spread(s.Ctx, partitionBytes)
				Want(t, err, nil)
				if begun > 0 {
					t.Fatalf("%s: %d have begun", cause, begun)
				}
				return s.StalledRelocation()
			}
			if got := reports(1); !strings.HasPrefix(got, "bucket b: ") || !strings.Contains(got, cause) {
				t.Errorf("%s: the report is %q", cause, got)
			}
			if got := reports(NoSplits); got != "" {
				t.Errorf("%s: no split is due, and the report is %q", cause, got)
			}
			reports(1)
			time.Sleep(time.Hour)
			if s.StalledRelocation() != "" {
				t.Errorf("%s: a gateway that no longer measures still reports it", cause)
			}
		})
	}
}

func TestReportOfALimitOutlastsAnUnreadShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutKey("a"), PutKey("b"), forgeMoves(1<<16-1))
		if _, err := s.Spread(s.Ctx, 1); err != nil || s.StalledRelocation() == "" {
			t.Fatalf("nothing is reported: %v", err)
		}
		s.Calls.Before = func(c Call) error {
			if c.On == 1 {
				return ErrLost
			}
			return nil
		}
		if _, err := s.Spread(s.Ctx, NoSplits); err == nil || s.StalledRelocation() == "" {
			t.Errorf("after an incomplete measurement the report is %q: %v", s.StalledRelocation(), err)
		}
	})
}

func TestLimitsOfSplitsAndMoves(t *testing.T) {
	split := func(number int) Step { return func(s *Scene) error { return s.SplitPartition(s.Ctx, "b", number) } }
	onShard0 := func(s *Scene) error {
		s.Map.Shards = s.Map.Shards[:1]
		return nil
	}
	for name, c := range map[string]struct {
		given, run Step
		valid      bool
	}{
		"the last shard":          {Then(), MoveTo(Shards - 1), true},
		"beyond it":               {Then(), MoveTo(Shards), false},
		"the last slot":           {forgePartitions(1 + 255), MoveTo(1), true},
		"no slot":                 {forgePartitions(1 + 256), MoveTo(1), false},
		"the last partition":      {Then(forgePartitions(row.PartitionsMax-1), onShard0), split(0), true},
		"one partition too many":  {Then(forgePartitions(row.PartitionsMax), onShard0), split(0), false},
		"the last move":           {forgeMoves(1<<16 - 2), MoveTo(1), true},
		"one move too many":       {forgeMoves(1<<16 - 1), MoveTo(1), false},
		"a move of one too many":  {forgePartitions(row.PartitionsMax), MoveTo(2), true},
		"another takes the last":  {Then(forgePartitions(row.PartitionsMax-1), split(1), onShard0), split(0), false},
		"another is counted once": {Then(forgePartitions(row.PartitionsMax-2), onShard0, split(0), ReachPhase(row.Relocation_CLEANING)), split(1), true},
		"another leaves the last": {Then(forgePartitions(row.PartitionsMax-2), split(1), onShard0), split(0), true},
	} {
		synctest.Test(t, func(t *testing.T) {
			if err := c.run(NewScene(t, 1, c.given)); c.valid && err != nil || !c.valid && !ashlar.Is(err, ashlar.Invalid) {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

// The rows of a target are in another slot, and a build must continue among those.
func TestBuildOfAnAgendaContinuesAfterAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 2)
		for n := 0; s.Census(t)[row.KindUpload] == 0; n++ {
			if s.Bucket().PartitionOf(Numbered(n)).Number == 1 {
				s.Upload(t, Numbered(n), store.Upload{})
			}
		}
		s.Do(SetRule(lifecycle.Rule{AbortDays: 1}))
		s.Calls.Before = func(c Call) error {
			if c.Verb == "scan" && c.Key[0] == row.KindUpload {
				return ErrInjected
			}
			return nil
		}
		Want(t, ExpireDue(s), ErrInjected)
		s.Calls.Before = nil
		Want(t, s.MovePartition(s.Ctx, "b", 1, 1), nil)
		s.Do(FinishMove, WaitDays(2), ExpireDue)
		if left := s.Census(t); left[row.KindUpload]+left[row.KindAgenda] > 0 {
			t.Errorf("the rows are %v", left)
		}
	})
}

// A gateway with an older record would read from followers, which do not know of writes to the target.
func TestCopyWaitsUntilNoGatewayReadsFromFollowers(t *testing.T) {
	for reads, wait := range map[store.Reads]time.Duration{{}: 0, {Stale: true}: 0, {Follower: true}: catalog.CacheFor} {
		synctest.Test(t, func(t *testing.T) {
			s, began := NewScene(t, 1), time.Now()
			Want(t, s.SetBucketReads(s.Ctx, "b", reads), nil)
			s.Do(MoveAway)
			if time.Since(began) != wait {
				t.Errorf("with reads %v, a move takes %v", reads, time.Since(began))
			}
		})
	}
}

func TestTargetsShareWhatTheQuotaLeftToTheSource(t *testing.T) {
	for name, c := range map[string]struct {
		quota store.Quota
		each  quotas.Amount
	}{
		"bytes":    {store.Quota{Bytes: 10}, quotas.Amount{Bytes: 5, Objects: store.QuotaMax}},
		"objects":  {store.Quota{Objects: 8}, quotas.Amount{Bytes: store.QuotaMax, Objects: 4}},
		"exceeded": {store.Quota{Bytes: 1}, quotas.Pinned},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, PutKey("a"), PutKey("b"), SplitRange, ReachPhase(row.Relocation_SWITCHING), PutKey("0"), PutKey("z"),
				SetQuota(c.quota), FinishMove)
			for _, pt := range s.Bucket().Partitions() {
				if h, _, _, err := s.Internals().Quotas.ReadHolding(s.Ctx, pt); err != nil || h.Amount != c.each {
					t.Errorf("%s: partition %d has the limits %+v, want %+v: %v", name, pt.Number, h.Amount, c.each, err)
				}
			}
		})
	}
}
