package rowrepair_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// A repair leaves the markers that a deletion can have written in each of its states, and opens all others.
func TestMendLeavesOnlyTheMarkersOfADeletion(t *testing.T) {
	type marker struct {
		kind       byte
		generation uint64
	}
	const now = catalog.GenerationFirst
	open, closed, reopened := marker{row.KindOpen, now}, marker{row.KindClosed, now}, marker{row.KindOpen, now + 1}
	all := []marker{open, closed, reopened, {row.KindClosed, now + 1}, {row.KindOpen, now + 2}}
	for state, possible := range map[row.Bucket_State][]marker{
		row.Bucket_ACTIVE: {open}, row.Bucket_DELETING: {open, closed}, row.Bucket_REOPENING: {open, closed, reopened}, row.Bucket_DROPPING: all,
	} {
		for _, m := range all {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, EnterState(state), LoseRows(row.KindOpen))
				pt, name := s.Bucket().Partition(0), fmt.Sprintf("%v with the marker %q of generation %d", state, m.kind, m.generation)
				put, err := catalog.MarkerPut(pt.Header(m.kind), m.generation)
				Want(t, err, nil)
				Want(t, s.Internals().DB.Commit(s.Ctx, 0, &meta.Txn{Puts: []meta.Put{put}}), nil)
				s.Repairs(name, !slices.Contains(possible, m))
				if !slices.Contains(possible, m) {
					m = open
				}
				_, _, err = s.Internals().Catalog.Markers(s.Ctx, pt, m.generation)
				if left := s.Census(t); err != nil || left[m.kind] != 1 || left[row.KindOpen]+left[row.KindClosed] != 1 {
					t.Errorf("%s: the rows are %v: %v", name, left, err)
				}
			})
		}
	}
}

func TestMendPassesOverADamagedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, LoseRows(row.KindOpen))
		Want(t, s.Internals().DB.Commit(s.Ctx, 0, &meta.Txn{Puts: []meta.Put{{Key: row.BucketKey("a"), Value: []byte{0xff}}}}), nil)
		s.Repairs("behind it", true)
	})
}

// A repair decides by rows that may change before it commits. It must not undo such a change.
func TestRivalsOfARepair(t *testing.T) {
	quiet := func(s *Scene) error { // what there is to report depends on the moment
		_, err := store.MendBuckets(s.Ctx, s.Calls)
		return err
	}
	Rivalry{
		Partitions: 2, Given: Then(EnableVersions, PutObject("x"), SetRule(lifecycle.Rule{Days: 1}), WithdrawRules),
		Operations: map[string]Step{"repair": quiet},
		Rivals:     map[string]Step{"rule": SetRule(lifecycle.Rule{Days: 2}), "repair": quiet},
		Afterwards: Then(WaitDays(3), ExpireDue),
	}.Sweep(t)
	Rivalry{
		Partitions: 2, Given: Then(PutBeside, LoseRows(row.KindOpen)),
		Operations: map[string]Step{"repair": quiet},
		Rivals:     map[string]Step{"a failed deletion": Then(quiet, StallDeletion, SetTagging)},
		Afterwards: RepairBuckets,
	}.Sweep(t)
}

func TestMendRestoresOnlyAGuardThatWasLost(t *testing.T) {
	loseGuards := LoseRows(row.KindGuard)
	keepCounters := func(p *row.Copy) Step {
		return Then(MoveAway, loseGuards, func(s *Scene) error {
			s.SetCopy(s.T, s.Bucket().PartitionOf("k"), p)
			return nil
		})
	}
	rewindRecord := func(s *Scene) error {
		old, err := s.Meta.Get(s.Ctx, 0, row.BucketKey("b"))
		Want(s.T, err, nil)
		s.Do(MoveTo(2), FinishMove)
		return s.Internals().DB.Commit(s.Ctx, 0, &meta.Txn{Puts: []meta.Put{{Key: old.Key, Value: old.Value}}})
	}
	for name, c := range map[string]struct {
		damage   Step
		restored bool
	}{
		"while the rows were copied":      {LoseArrival(&row.Copy{Cursor: []byte{row.KindUpload}}), true},
		"while they were counted":         {LoseArrival(&row.Copy{Stage: row.Copy_COUNTING}), true},
		"when they had been counted":      {keepCounters(&row.Copy{Stage: row.Copy_FOLLOWING}), true},
		"when uploads were left to count": {Then(keepCounters(&row.Copy{Stage: row.Copy_COUNTING, Cursor: []byte{row.KindUpload + 1}})), true},
		"the source of a copy":            {Then(MoveTo(1), ReachPhase(row.Relocation_COPYING), loseGuards), true},
		"the source of a switch":          {Then(MoveTo(1), ReachPhase(row.Relocation_SWITCHING), loseGuards), false},
		"its first place, which it left":  {rewindRecord, false},
		"a later place, which it left":    {Then(MoveAway, rewindRecord), false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, PutObject("x"), UploadParts, c.damage)
			s.Repairs(name, c.restored)
			if c.restored {
				s.Do(FinishMove, HeadVersion(""))
				s.Audit(t)
			}
		})
	}
}

// The redo log of a source that has lost its guard has a gap. Other moves are not affected.
func TestMendCancelsOnlyTheCopyOfTheRestoredPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 2)
		for number := range 2 {
			Want(t, s.MovePartition(s.Ctx, "b", number, 1), nil)
		}
		running, err := s.Internals().Splits.Running(s.Ctx)
		Want(t, err, nil)
		for _, op := range running {
			_, err := s.Internals().Splits.Advance(s.Ctx, op.Key(), false)
			Want(t, err, nil)
		}
		s.Do(LoseRows(row.KindGuard), RepairBuckets, FinishMove)
		for _, pt := range s.Bucket().Partitions() {
			if stayed := pt.Shard == 0; stayed != (pt == s.Bucket().PartitionOf("k")) {
				t.Errorf("partition %d is on shard %d", pt.Number, pt.Shard)
			}
		}
	})
}

// Of two null versions the later one stays, also below the current version. Rules apply to it.
func TestAdoptedNullVersionReplacesAnEarlierOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutObject("null"), EnableVersions, Diverge(SuspendVersions, PutObject("later null")), PutObject("current"), AdoptForeign)
		for range 2 {
			s.Audit(t)
			if s.Head(t, "k", store.NullVersion).ETag != MD5Hex("later null") || len(s.Versions(t)) != 2 {
				t.Errorf("the bucket has %v, and the null version %+v", s.Versions(t), s.Head(t, "k", store.NullVersion))
			}
			s.Do(AdoptForeign)
		}
		s = NewScene(t, 1, EnableVersions, SetRule(lifecycle.Rule{NoncurrentDays: 1}), ExpireDue,
			Diverge(PutObject("older")), PutObject("current"), AdoptForeign)
		s.Holds(t, "k k")
		s.Do(WaitDays(2), ExpireDue)
		s.Holds(t, "k")
	})
}
