package store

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
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

func moveNumber(number int, shard ashlar.ShardID) step {
	return func(s *scene) error { return s.MovePartition(s.ctx, "b", number, shard) }
}

// The journal orders the steps across shards, also for a recovery. Once it has the fence, it has all
// rows of the source, so the reads that requests wait for need not wait for it.
func TestEachStepOfAMoveWaitsForTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, fenced := newScene(t, 1, crowded), false
		s.calls.before = func(c call) error {
			ofSource := c.on == 0 && c.key[0] == row.KindRedo && c.verb == "scan"
			if journaled := meta.Journaled(c.ctx); (c.txn != nil || ofSource) && journaled == (ofSource && fenced) {
				t.Errorf("%v waits for the journal: %t", c, journaled)
			}
			return nil
		}
		s.do(moveTo(1), reachPhase(row.Relocation_SWITCHING))
		fenced = true
		s.do(reachPhase(row.Relocation_CLEANING))
		fenced = false
		s.do(finishMove)
	})
}

func TestSplitsOfABucketShareNoSlot(t *testing.T) {
	for name, steps := range map[string]step{
		"with a target":                 then(moveNumber(0, 1), moveNumber(1, 1)),
		"with a source that is cleaned": then(moveNumber(1, 2), finishMove, moveNumber(0, 1), reachPhase(row.Relocation_CLEANING), moveNumber(1, 0)),
	} {
		synctest.Test(t, func(t *testing.T) {
			s, used := newScene(t, 2, steps), map[[2]uint32]bool{}
			running, err := s.splits.Running(s.ctx)
			want(t, err, nil)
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
		s := newScene(t, 1, moveTo(1), reachPhase(row.Relocation_SWITCHING))
		other, commits := s.other(), 0
		s.calls.before = func(c call) error {
			if c.txn == nil || c.key[0] != row.KindRelocation {
				return nil
			}
			if commits++; commits == 1 {
				return setTagging(other)
			}
			return nil
		}
		if s.do(reachPhase(row.Relocation_CLEANING)); commits != 2 || s.bucket().Setting("tagging") == nil {
			t.Errorf("after %d commits, the record is %v", commits, s.bucket().Row)
		}
	})
}

func TestStatsHaveTheLongestPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1)
		for i, c := range []struct{ fence, longest time.Duration }{{2, 2}, {1, 2}, {3, 3}} {
			s.do(moveTo(ashlar.ShardID(i+1)%testShards), reachPhase(row.Relocation_SWITCHING))
			source := s.bucket().Partition(0)
			s.calls.before = func(at call) error {
				if at.txn != nil && bytes.Equal(at.key, source.Retired(source.GuardID)) && len(at.txn.Puts) > 0 {
					time.Sleep(c.fence)
				}
				return nil
			}
			if s.do(finishMove); s.Stats().LongestPause != c.longest {
				t.Errorf("after a pause of %v, the longest is %v", c.fence, s.Stats().LongestPause)
			}
		}
	})
}

// Many requests may wait for one switch. One of them completes it, under the options of its request.
func TestOneRequestHelpsASwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1)
		for _, shard := range []ashlar.ShardID{1, 2} {
			s.do(elsewhere(moveTo(shard), reachPhase(row.Relocation_SWITCHING)))
			var looks atomic.Int64
			s.calls.before = func(c call) error {
				if !meta.Removal(c.ctx) {
					t.Errorf("%v lacks the option", c)
				}
				if c.verb == "scan" && c.key[0] == row.KindRelocation {
					looks.Add(1)
					time.Sleep(time.Second)
				}
				return nil
			}
			for range 3 {
				s.splits.HelpSwitch(s.ctx, metadb.Options{Removal: true}, s.bucket().ID)
			}
			if s.background.Wait(); looks.Load() != 1 || s.bucket().Partition(0).Shard != shard {
				t.Errorf("%d requests helped, and the partition is on shard %d", looks.Load(), s.bucket().Partition(0).Shard)
			}
			s.do(elsewhere(finishMove))
		}
	})
}

func TestOnlySomeMovesRunAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := split.AtOnce(testShards)
		s, released, ended := newScene(t, limit+1), make(chan struct{}), make(chan error)
		for number := range limit + 1 {
			s.do(moveNumber(number, 1))
		}
		var calls atomic.Int64
		s.calls.before = func(c call) error {
			if c.verb == "get" {
				calls.Add(1)
				<-released
			}
			return nil
		}
		go func() { ended <- finishMove(s) }()
		if synctest.Wait(); calls.Load() != int64(limit) {
			t.Errorf("%d moves run, want %d", calls.Load(), limit)
		}
		close(released)
		want(t, <-ended, nil)
	})
}

func TestAbandonedMoveLeavesNoGuards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, moveTo(1), reachPhase(row.Relocation_SWITCHING), deleteBucket, finishMove)
		if left := s.census(t); len(left) > 0 {
			t.Errorf("the rows are %v", left)
		}
	})
}

// Each row goes to the half that has its key, and to no other, whenever it was written.
func TestSplitNeitherLosesNorDoublesRows(t *testing.T) {
	given := then(threeVersions, setRule(lifecycle.Rule{Days: 9, AbortDays: 9}), expireDue, beginUpload, abortUpload, beginUpload, uploadParts, putKey("z"))
	writes := then(abortUpload, deleteVersion("older"), putKey("a"), putKey("zz"), suspendVersions, beginUpload)
	for _, phase := range []row.Relocation_Phase{row.Relocation_COPYING, row.Relocation_SWITCHING} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, given)
			whole := s.fork()
			whole.do(writes)
			s.do(splitRange, reachPhase(phase), writes, finishMove)
			s.tidy(t)
			s.auditAgenda(t)
			got, expected := s.census(t), whole.census(t)
			for _, kind := range []byte{row.KindObject, row.KindUpload, row.KindDone, row.KindPart} {
				if got[kind] != expected[kind] {
					t.Errorf("writes in %v leave %d rows of kind %q, want %d", phase, got[kind], kind, expected[kind])
				}
			}
			for _, pt := range s.bucket().Partitions() {
				if state, err := s.catalog.ReadVersioning(s.ctx, pt); err != nil || state != row.Bucket_SUSPENDED {
					t.Errorf("writes in %v leave partition %d with versioning %v: %v", phase, pt.Number, state, err)
				}
			}
		})
	}
}

// The cursors of a feed continue in the new half from that of its parent.
func TestOnlyTheNewHalfHasTheSourceAsItsParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 2)
		want(t, s.SplitPartition(s.ctx, "b", 1), nil)
		s.do(finishMove)
		if all := s.bucket().Layout.Partitions; all[1].Parent != 0 || all[2].Parent != 1 {
			t.Errorf("the partitions are %v", all)
		}
	})
}
