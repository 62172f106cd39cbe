package store

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/limits/quotas"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// forgePartitions divides the keys in the record alone. All but the first partition are on shard 1 and up.
func forgePartitions(count int) step {
	return func(s *scene) error {
		return s.catalog.Change(s.ctx, "b", func(_ *catalog.Bucket, rec *row.Bucket) error {
			rec.Partitions = []*row.Partition{{}}
			for n := range count - 1 {
				cut := []byte("z" + numbered(n))
				rec.Partitions[n].To = cut
				rec.Partitions = append(rec.Partitions, &row.Partition{Shard: uint32(1 + n/256*9), Slot: uint32(n % 256), From: cut})
			}
			rec.Format = row.FormatOf(rec)
			return nil
		})
	}
}

// forgeMoves sets the number of moves of the only partition.
func forgeMoves(times uint32) step {
	return func(s *scene) error {
		return s.catalog.Change(s.ctx, "b", func(_ *catalog.Bucket, rec *row.Bucket) error {
			rec.Partitions = []*row.Partition{{Moves: times}}
			rec.Format = row.FormatOf(rec)
			return nil
		})
	}
}

func TestLimitThatPreventsADueSplitIsReported(t *testing.T) {
	for cause, given := range map[string]step{"at most 65535 times": forgeMoves(1<<16 - 1), "at most 1024 partitions": forgePartitions(row.PartitionsMax)} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, putKey("a"), putKey("b"), given)
			s.m.Shards, s.m.Level = s.m.Shards[:1], topology.Level4 // so that nothing moves or merges instead
			reports := func(partitionBytes int64) string {
				begun, err := s.Spread(s.ctx, partitionBytes)
				if want(t, err, nil); begun > 0 {
					t.Fatalf("%s: %d have begun", cause, begun)
				}
				return s.StalledRelocation()
			}
			if got := reports(1); !strings.HasPrefix(got, "bucket b: ") || !strings.Contains(got, cause) {
				t.Errorf("%s: the report is %q", cause, got)
			}
			if got := reports(noSplits); got != "" {
				t.Errorf("%s: no split is due, and the report is %q", cause, got)
			}
			reports(1)
			if time.Sleep(time.Hour); s.StalledRelocation() != "" {
				t.Errorf("%s: a gateway that no longer measures still reports it", cause)
			}
		})
	}
}

func TestReportOfALimitOutlastsAnUnreadShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putKey("a"), putKey("b"), forgeMoves(1<<16-1))
		if _, err := s.Spread(s.ctx, 1); err != nil || s.StalledRelocation() == "" {
			t.Fatalf("nothing is reported: %v", err)
		}
		s.calls.before = func(c call) error {
			if c.on == 1 {
				return errLost
			}
			return nil
		}
		if _, err := s.Spread(s.ctx, noSplits); err == nil || s.StalledRelocation() == "" {
			t.Errorf("after an incomplete measurement the report is %q: %v", s.StalledRelocation(), err)
		}
	})
}

func TestLimitsOfSplitsAndMoves(t *testing.T) {
	split := func(number int) step { return func(s *scene) error { return s.SplitPartition(s.ctx, "b", number) } }
	onShard0 := func(s *scene) error {
		s.m.Shards = s.m.Shards[:1]
		return nil
	}
	for name, c := range map[string]struct {
		given, run step
		valid      bool
	}{
		"the last shard":          {then(), moveTo(testShards - 1), true},
		"beyond it":               {then(), moveTo(testShards), false},
		"the last slot":           {forgePartitions(1 + 255), moveTo(1), true},
		"no slot":                 {forgePartitions(1 + 256), moveTo(1), false},
		"the last partition":      {then(forgePartitions(row.PartitionsMax-1), onShard0), split(0), true},
		"one partition too many":  {then(forgePartitions(row.PartitionsMax), onShard0), split(0), false},
		"the last move":           {forgeMoves(1<<16 - 2), moveTo(1), true},
		"one move too many":       {forgeMoves(1<<16 - 1), moveTo(1), false},
		"a move of one too many":  {forgePartitions(row.PartitionsMax), moveTo(2), true},
		"another takes the last":  {then(forgePartitions(row.PartitionsMax-1), split(1), onShard0), split(0), false},
		"another is counted once": {then(forgePartitions(row.PartitionsMax-2), onShard0, split(0), reachPhase(row.Relocation_CLEANING)), split(1), true},
		"another leaves the last": {then(forgePartitions(row.PartitionsMax-2), split(1), onShard0), split(0), true},
	} {
		synctest.Test(t, func(t *testing.T) {
			if err := c.run(newScene(t, 1, c.given)); c.valid && err != nil || !c.valid && !ashlar.Is(err, ashlar.Invalid) {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

// The rows of a target are in another slot, and a build must continue among those.
func TestBuildOfAnAgendaContinuesAfterAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 2)
		for n := 0; s.census(t)[row.KindUpload] == 0; n++ {
			if s.bucket().PartitionOf(numbered(n)).Number == 1 {
				s.upload(t, numbered(n), Upload{})
			}
		}
		s.do(setRule(lifecycle.Rule{AbortDays: 1}))
		s.calls.before = func(c call) error {
			if c.verb == "scan" && c.key[0] == row.KindUpload {
				return errInjected
			}
			return nil
		}
		want(t, expireDue(s), errInjected)
		s.calls.before = nil
		want(t, s.MovePartition(s.ctx, "b", 1, 1), nil)
		s.do(finishMove, waitDays(2), expireDue)
		if left := s.census(t); left[row.KindUpload]+left[row.KindAgenda] > 0 {
			t.Errorf("the rows are %v", left)
		}
	})
}

// A gateway with an older record would read from followers, which do not know of writes to the target.
func TestCopyWaitsUntilNoGatewayReadsFromFollowers(t *testing.T) {
	for reads, wait := range map[Reads]time.Duration{{}: 0, {Stale: true}: 0, {Follower: true}: catalog.CacheFor} {
		synctest.Test(t, func(t *testing.T) {
			s, began := newScene(t, 1), time.Now()
			want(t, s.SetBucketReads(s.ctx, "b", reads), nil)
			if s.do(moveAway); time.Since(began) != wait {
				t.Errorf("with reads %v, a move takes %v", reads, time.Since(began))
			}
		})
	}
}

func TestTargetsShareWhatTheQuotaLeftToTheSource(t *testing.T) {
	for name, c := range map[string]struct {
		quota Quota
		each  quotas.Amount
	}{
		"bytes":    {Quota{Bytes: 10}, quotas.Amount{Bytes: 5, Objects: QuotaMax}},
		"objects":  {Quota{Objects: 8}, quotas.Amount{Bytes: QuotaMax, Objects: 4}},
		"exceeded": {Quota{Bytes: 1}, quotas.Pinned},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, putKey("a"), putKey("b"), splitRange, reachPhase(row.Relocation_SWITCHING), putKey("0"), putKey("z"),
				setQuota(c.quota), finishMove)
			for _, pt := range s.bucket().Partitions() {
				if h, _, _, err := s.quotas.ReadHolding(s.ctx, pt); err != nil || h.Amount != c.each {
					t.Errorf("%s: partition %d has the limits %+v, want %+v: %v", name, pt.Number, h.Amount, c.each, err)
				}
			}
		})
	}
}
