package store

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// repairs requires that MendBuckets reports the bucket once, or never.
func (s *scene) repairs(name string, expected bool) {
	s.t.Helper()
	for _, expected := range []bool{expected, false} {
		if s.do(repairBuckets); (s.response == "[b]") != expected {
			s.t.Errorf("%s: repaired %s, want %t", name, s.response, expected)
		}
	}
}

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
				s := newScene(t, 1, enterState(state), loseRows(row.KindOpen))
				pt, name := s.bucket().Partition(0), fmt.Sprintf("%v with the marker %q of generation %d", state, m.kind, m.generation)
				put, err := catalog.MarkerPut(pt.Header(m.kind), m.generation)
				want(t, err, nil)
				want(t, s.db.Commit(s.ctx, 0, &meta.Txn{Puts: []meta.Put{put}}), nil)
				s.repairs(name, !slices.Contains(possible, m))
				if !slices.Contains(possible, m) {
					m = open
				}
				_, _, err = s.catalog.Markers(s.ctx, pt, m.generation)
				if left := s.census(t); err != nil || left[m.kind] != 1 || left[row.KindOpen]+left[row.KindClosed] != 1 {
					t.Errorf("%s: the rows are %v: %v", name, left, err)
				}
			})
		}
	}
}

func TestMendPassesOverADamagedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, loseRows(row.KindOpen))
		want(t, s.db.Commit(s.ctx, 0, &meta.Txn{Puts: []meta.Put{{Key: row.BucketKey("a"), Value: []byte{0xff}}}}), nil)
		s.repairs("behind it", true)
	})
}

// A repair decides by rows that may change before it commits. It must not undo such a change.
func TestRivalsOfARepair(t *testing.T) {
	quiet := func(s *scene) error { // what there is to report depends on the moment
		_, err := MendBuckets(s.ctx, s.calls)
		return err
	}
	rivalry{
		partitions: 2, given: then(enableVersions, putObject("x"), setRule(lifecycle.Rule{Days: 1}), withdrawRules),
		operations: map[string]step{"repair": quiet},
		rivals:     map[string]step{"rule": setRule(lifecycle.Rule{Days: 2}), "repair": quiet},
		afterwards: then(waitDays(3), expireDue),
	}.sweep(t)
	rivalry{
		partitions: 2, given: then(putBeside, loseRows(row.KindOpen)),
		operations: map[string]step{"repair": quiet},
		rivals:     map[string]step{"a failed deletion": then(quiet, stallDeletion, setTagging)},
		afterwards: repairBuckets,
	}.sweep(t)
}

func TestMendRestoresOnlyAGuardThatWasLost(t *testing.T) {
	loseGuards := loseRows(row.KindGuard)
	keepCounters := func(p *row.Copy) step {
		return then(moveAway, loseGuards, func(s *scene) error {
			s.setCopy(s.t, s.bucket().PartitionOf("k"), p)
			return nil
		})
	}
	rewindRecord := func(s *scene) error {
		old, err := s.meta.Get(s.ctx, 0, row.BucketKey("b"))
		want(s.t, err, nil)
		s.do(moveTo(2), finishMove)
		return s.db.Commit(s.ctx, 0, &meta.Txn{Puts: []meta.Put{{Key: old.Key, Value: old.Value}}})
	}
	for name, c := range map[string]struct {
		damage   step
		restored bool
	}{
		"while the rows were copied":      {loseArrival(&row.Copy{Cursor: []byte{row.KindUpload}}), true},
		"while they were counted":         {loseArrival(&row.Copy{Stage: row.Copy_COUNTING}), true},
		"when they had been counted":      {keepCounters(&row.Copy{Stage: row.Copy_FOLLOWING}), true},
		"when uploads were left to count": {then(keepCounters(&row.Copy{Stage: row.Copy_COUNTING, Cursor: []byte{row.KindUpload + 1}})), true},
		"the source of a copy":            {then(moveTo(1), reachPhase(row.Relocation_COPYING), loseGuards), true},
		"the source of a switch":          {then(moveTo(1), reachPhase(row.Relocation_SWITCHING), loseGuards), false},
		"its first place, which it left":  {rewindRecord, false},
		"a later place, which it left":    {then(moveAway, rewindRecord), false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, putObject("x"), uploadParts, c.damage)
			if s.repairs(name, c.restored); c.restored {
				s.do(finishMove, headVersion(""))
				s.audit(t)
			}
		})
	}
}

// The redo log of a source that has lost its guard has a gap. Other moves are not affected.
func TestMendCancelsOnlyTheCopyOfTheRestoredPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 2)
		for number := range 2 {
			want(t, s.MovePartition(s.ctx, "b", number, 1), nil)
		}
		running, err := s.splits.Running(s.ctx)
		want(t, err, nil)
		for _, op := range running {
			_, err := s.splits.Advance(s.ctx, op.Key(), false)
			want(t, err, nil)
		}
		s.do(loseRows(row.KindGuard), repairBuckets, finishMove)
		for _, pt := range s.bucket().Partitions() {
			if stayed := pt.Shard == 0; stayed != (pt == s.bucket().PartitionOf("k")) {
				t.Errorf("partition %d is on shard %d", pt.Number, pt.Shard)
			}
		}
	})
}

// Of two null versions the later one stays, also below the current version. Rules apply to it.
func TestAdoptedNullVersionReplacesAnEarlierOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putObject("null"), enableVersions, diverge(suspendVersions, putObject("later null")), putObject("current"), adoptForeign)
		for range 2 {
			if s.audit(t); s.head(t, "k", NullVersion).ETag != md5hex("later null") || len(s.versions(t)) != 2 {
				t.Errorf("the bucket has %v, and the null version %+v", s.versions(t), s.head(t, "k", NullVersion))
			}
			s.do(adoptForeign)
		}
		s = newScene(t, 1, enableVersions, setRule(lifecycle.Rule{NoncurrentDays: 1}), expireDue,
			diverge(putObject("older")), putObject("current"), adoptForeign)
		s.holds(t, "k k")
		s.do(waitDays(2), expireDue)
		s.holds(t, "k")
	})
}
