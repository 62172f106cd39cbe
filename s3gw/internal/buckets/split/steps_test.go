package split_test

import (
	"bytes"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/metadata/metadb"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

func moveNumber(number int, shard ashlar.ShardID) Step {
	return func(s *Scene) error { return s.MovePartition(s.Ctx, "b", number, shard) }
}

// The journal orders the steps across shards, also for a recovery. Once it has the fence, it has all
// rows of the source, so the reads that requests wait for need not wait for it.
func TestEachStepOfAMoveWaitsForTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, fenced := NewScene(t, 1, Crowded), false
		s.Calls.Before = func(c Call) error {
			ofSource := c.On == 0 && c.Key[0] == row.KindRedo && c.Verb == "scan"
			if journaled := meta.OptionsOf(c.Ctx).Journaled; (c.Txn != nil || ofSource) && journaled == (ofSource && fenced) {
				t.Errorf("%v waits for the journal: %t", c, journaled)
			}
			return nil
		}
		s.Do(MoveTo(1), ReachPhase(row.Relocation_SWITCHING))
		fenced = true
		s.Do(ReachPhase(row.Relocation_CLEANING))
		fenced = false
		s.Do(FinishMove)
	})
}

func TestSplitsOfABucketShareNoSlot(t *testing.T) {
	for name, steps := range map[string]Step{
		"with a target":                 Then(moveNumber(0, 1), moveNumber(1, 1)),
		"with a source that is cleaned": Then(moveNumber(1, 2), FinishMove, moveNumber(0, 1), ReachPhase(row.Relocation_CLEANING), moveNumber(1, 0)),
	} {
		synctest.Test(t, func(t *testing.T) {
			s, used := NewScene(t, 2, steps), map[[2]uint32]bool{}
			running, err := s.Internals().Splits.Running(s.Ctx)
			Want(t, err, nil)
			for _, op := range running {
				for _, p := range append(op.Targets, op.Source) {
					used[[2]uint32{p.Shard, p.Slot}] = true
				}
			}
			if len(used) != 4 {
				t.Errorf("%s: two moves use the slots %v", name, used)
			}
		})
	}
}

// Requests wait during a switch. So a change of the bucket's record costs it one more commit, and no more.
func TestSwitchIsNotRepeatedForAChangeOfTheRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, MoveTo(1), ReachPhase(row.Relocation_SWITCHING))
		other, commits := s.Other(), 0
		s.Calls.Before = func(c Call) error {
			if c.Txn == nil || c.Key[0] != row.KindRelocation {
				return nil
			}
			commits++
			if commits == 1 {
				return SetTagging(other)
			}
			return nil
		}
		s.Do(ReachPhase(row.Relocation_CLEANING))
		if commits != 2 || s.Bucket().Setting("tagging") == nil {
			t.Errorf("after %d commits, the record is %v", commits, s.Bucket().Row)
		}
	})
}

func TestStatsHaveTheLongestPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1)
		for i, c := range []struct{ fence, longest time.Duration }{{2, 2}, {1, 2}, {3, 3}} {
			s.Do(MoveTo(ashlar.ShardID(i+1)%Shards), ReachPhase(row.Relocation_SWITCHING))
			source := s.Bucket().Partition(0)
			s.Calls.Before = func(at Call) error {
				if at.Txn != nil && bytes.Equal(at.Key, source.Retired(source.GuardID)) && len(at.Txn.Puts) > 0 {
					time.Sleep(c.fence)
				}
				return nil
			}
			s.Do(FinishMove)
			if s.Stats().LongestPause != c.longest {
				t.Errorf("after a pause of %v, the longest is %v", c.fence, s.Stats().LongestPause)
			}
		}
	})
}

// Many requests may wait for one switch. One of them completes it, under the options of its request.
func TestOneRequestHelpsASwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1)
		for _, shard := range []ashlar.ShardID{1, 2} {
			s.Do(Elsewhere(MoveTo(shard), ReachPhase(row.Relocation_SWITCHING)))
			var looks atomic.Int64
			s.Calls.Before = func(c Call) error {
				if !meta.OptionsOf(c.Ctx).Removal {
					t.Errorf("%v lacks the option", c)
				}
				if c.Verb == "scan" && c.Key[0] == row.KindRelocation {
					looks.Add(1)
					time.Sleep(time.Second)
				}
				return nil
			}
			for range 3 {
				s.Internals().Splits.HelpSwitch(s.Ctx, metadb.Options{Removal: true}, s.Bucket().ID)
			}
			s.Internals().Background.Wait()
			if looks.Load() != 1 || s.Bucket().Partition(0).Shard != shard {
				t.Errorf("%d requests helped, and the partition is on shard %d", looks.Load(), s.Bucket().Partition(0).Shard)
			}
			s.Do(Elsewhere(FinishMove))
		}
	})
}

func TestOnlySomeMovesRunAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := split.AtOnce(Shards)
		s, released, ended := NewScene(t, limit+1), make(chan struct{}), make(chan error)
		for number := range limit + 1 {
			s.Do(moveNumber(number, 1))
		}
		var calls atomic.Int64
		s.Calls.Before = func(c Call) error {
			if c.Verb == "get" {
				calls.Add(1)
				<-released
			}
			return nil
		}
		go func() { ended <- FinishMove(s) }()
		synctest.Wait()
		if calls.Load() != int64(limit) {
			t.Errorf("%d moves run, want %d", calls.Load(), limit)
		}
		close(released)
		Want(t, <-ended, nil)
	})
}

func TestAbandonedMoveLeavesNoGuards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, MoveTo(1), ReachPhase(row.Relocation_SWITCHING), DeleteBucket, FinishMove)
		if left := s.Census(t); len(left) > 0 {
			t.Errorf("the rows are %v", left)
		}
	})
}

// Each row goes to the half that has its key, and to no other, whenever it was written.
func TestSplitNeitherLosesNorDoublesRows(t *testing.T) {
	given := Then(ThreeVersions, SetRule(lifecycle.Rule{Days: 9, AbortDays: 9}), ExpireDue, BeginUpload, AbortUpload, BeginUpload, UploadParts, PutKey("z"))
	writes := Then(AbortUpload, DeleteVersion("older"), PutKey("a"), PutKey("zz"), SuspendVersions, BeginUpload)
	for _, phase := range []row.Relocation_Phase{row.Relocation_COPYING, row.Relocation_SWITCHING} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, given)
			whole := s.Fork()
			whole.Do(writes)
			s.Do(SplitRange, ReachPhase(phase), writes, FinishMove)
			s.Tidy(t)
			s.AuditAgenda(t)
			got, expected := s.Census(t), whole.Census(t)
			for _, kind := range []byte{row.KindObject, row.KindUpload, row.KindDone, row.KindPart} {
				if got[kind] != expected[kind] {
					t.Errorf("writes in %v leave %d rows of kind %q, want %d", phase, got[kind], kind, expected[kind])
				}
			}
			for _, pt := range s.Bucket().Partitions() {
				if state, err := s.Internals().Catalog.ReadVersioning(s.Ctx, pt); err != nil || state != row.Bucket_SUSPENDED {
					t.Errorf("writes in %v leave partition %d with versioning %v: %v", phase, pt.Number, state, err)
				}
			}
		})
	}
}

// The cursors of a feed continue in the new half from that of its parent.
func TestOnlyTheNewHalfHasTheSourceAsItsParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 2)
		Want(t, s.SplitPartition(s.Ctx, "b", 1), nil)
		s.Do(FinishMove)
		if all := s.Bucket().Layout.Partitions; all[1].Parent != 0 || all[2].Parent != 1 {
			t.Errorf("the partitions are %v", all)
		}
	})
}
