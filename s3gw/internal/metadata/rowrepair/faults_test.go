package rowrepair_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestFaultsOfTheRepairOfSplits(t *testing.T) {
	if testing.Short() {
		t.Skip("takes about a second")
	}
	t.Parallel()
	moved := Then(EnableVersions, PutManifest("old"), MoveAway)
	in := func(phase row.Relocation_Phase) Step { return Then(moved, MoveTo(2), ReachPhase(phase)) }
	loseManifests := LoseRows(row.KindManifest)
	for name, c := range map[string]struct {
		given, forgotten Step
		// shards are the damaged ones beside the directory's.
		shards   []ashlar.ShardID
		switches bool
	}{
		"a forgotten move":       {given: moved, forgotten: Then(MoveTo(2), FinishMove, PutObject("new"))},
		"a forgotten copy":       {given: in(row.Relocation_PREPARING), forgotten: FinishMove},
		"a forgotten fence":      {given: in(row.Relocation_PREPARING), forgotten: ReachPhase(row.Relocation_CLEANING)},
		"a forgotten switch":     {given: in(row.Relocation_COPYING), forgotten: FinishMove, switches: true},
		"a first move":           {given: Then(PutObject("old"), MoveTo(2), ReachPhase(row.Relocation_PREPARING))},
		"a running copy":         {given: in(row.Relocation_COPYING)},
		"a switch before fences": {given: in(row.Relocation_SWITCHING)},
		"a damaged source":       {given: in(row.Relocation_SWITCHING), shards: []ashlar.ShardID{1}},
		"a lost arrival":         {given: Then(PutObject("old"), LoseArrival(&row.Copy{}))},
		"lost manifests":         {given: Then(EnableVersions, PutManifest("1"), PutObject("2"), PutManifest("3"), loseManifests)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, c.given)
				if c.forgotten != nil {
					s = s.RecoveredTo(s.Forgetting(c.forgotten))
				}
				s.SweepRepair(store.Damage{Shards: append(c.shards, 0)}, c.switches)
			})
		})
	}
	t.Run("a slot that was used again", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 2, MovePartition(0, 2), MovePartition(1, 2), MovePartition(0, 1))
			s.RecoveredTo(s.Forgetting(MovePartition(0, 2), MovePartition(1, 1), PutKey(s.KeysOf(1, 1)[0]))).SweepRepair(damagedShards, false)
		})
	})
}

func TestLocateFindsThePartitionThatHasAKeyNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutObject("x"))
		r := s.RowsOf(row.KindObject)[0]
		locate := func(a *store.Adopter) (string, error) {
			name, at, err := a.Locate(s.Ctx, r)
			return fmt.Sprintf("%q on shard %d", name, at.Shard), err
		}
		s.Do(MoveAway)
		if got := SweepAdopter(s, locate); got != `"b" on shard 1` {
			t.Errorf("after a move the key is in %s", got)
		}
		earlier := store.NewAdopter(s.Calls)
		Want(t, earlier.RemoveLeftovers(s.Ctx, 0, s.Bucket().Partition(0).Slot), nil) // it learns the name
		s.Do(DeleteVersion(""), DeleteBucket)
		for _, a := range []*store.Adopter{earlier, store.NewAdopter(s.Calls)} {
			if got, err := locate(a); err != nil || got != `"" on shard 0` {
				t.Errorf("without its bucket the key is in %s: %v", got, err)
			}
		}
	})
}

func TestRenewReplacesOnlyTheOutdatedRow(t *testing.T) {
	retag := func(s *Scene) error {
		_, err := s.SetTags(s.Ctx, "b", "k", s.Version("x"), map[string]string{"a": "other"})
		return err
	}
	for name, c := range map[string]struct {
		put, since Step
		tag        string
		hold       bool
	}{
		"the current version": {put: PutObject("x"), since: Then(), tag: "b"},
		"with a manifest":     {put: PutManifest("x"), since: Then(), tag: "b"},
		"an older version":    {put: PutObject("x"), since: PutObject("later"), tag: "b"},
		"with a later lock":   {put: PutObject("x"), since: Then(LockBucket, HoldVersion("x")), tag: "b", hold: true},
		"with a later change": {put: PutObject("x"), since: retag, tag: "other"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, EnableVersions, c.put)
				other := s.Fork()
				other.Do(TagVersion("x"))
				outdated, latest := s.RowsOf(row.KindObject)[0], other.RowsOf(row.KindObject)[0]
				s.Do(c.since)
				s.SweepChange(other.RowsOf(row.KindManifest), func(a *store.Adopter) error { return a.Renew(s.Ctx, outdated, latest) })
				if o := s.Head(t, "k", s.Version("x")); o.Tags["a"] != c.tag || (o.Lock.Hold == store.HoldOn) != c.hold {
					t.Errorf("the version has the tags %v and the lock %+v", o.Tags, o.Lock)
				}
				s.Audit(t)
			})
		})
	}
}

func TestAnAdopterRejectsRowsThatItCannotDecode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutObject("x"))
		a, sound, damaged := store.NewAdopter(s.Calls), s.RowsOf(row.KindObject)[0], []byte{0xff}
		Want(t, a.Renew(s.Ctx, meta.Row{Key: sound.Key, Value: damaged}, sound), store.ErrNotAdopted)
		Want(t, a.Add(s.Ctx, meta.Row{Key: sound.Key, Value: damaged}), store.ErrNotAdopted)
		if err := a.Prepare(s.Ctx, meta.Row{Key: row.BucketKey("other"), Value: damaged}); !ashlar.Is(err, ashlar.Corrupt) {
			t.Errorf("a damaged record gives %v", err)
		}
	})
}

func TestFaultsOfAddingAVersion(t *testing.T) {
	for name, c := range map[string]struct {
		given, foreign, own Step
		hold                bool
	}{
		"in the place of a null version": {
			given: Then(PutObject("null"), EnableVersions, PutObject("1"), SuspendVersions), foreign: PutObject("x"), own: Then(),
		},
		"the lock of the current version": {given: Then(EnableVersions, PutObject("x"), LockBucket), foreign: HoldVersion("x"), own: Then(), hold: true},
		"the lock of an older version":    {given: Then(EnableVersions, PutObject("x"), LockBucket), foreign: HoldVersion("x"), own: PutObject("later"), hold: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, c.given, Diverge(c.foreign), c.own)
				r := s.Foreign[slices.IndexFunc(s.Foreign, func(r meta.Row) bool { return r.Key[0] == row.KindObject })]
				s.SweepChange(nil, func(a *store.Adopter) error { return a.Add(s.Ctx, r) })
				if o := s.Head(t, "k", cmp.Or(s.VersionOf["x"], store.NullVersion)); o.ETag != MD5Hex("x") || (o.Lock.Hold == store.HoldOn) != c.hold {
					t.Errorf("the version is %+v", o)
				}
				s.Audit(t)
			})
		})
	}
}

func TestRemoveLeftoversDeletesOnlyTheKeysOfOtherPartitions(t *testing.T) {
	for name, c := range map[string]struct {
		given   Step
		shard   ashlar.ShardID
		removed bool
	}{
		"a partition that has moved":    {MovePartition(0, 1), 1, true},
		"the first partition of a slot": {Then(), 0, false},
		"a slot that the record lacks":  {MovePartition(0, 1), 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 2, c.given)
				slot, keys := s.Bucket().Partition(0).Slot, []string{s.KeysOf(0, 1)[0], s.KeysOf(1, 1)[0]}
				s.Do(PutKey(keys[0]), PutKey(keys[1]))
				r, err := s.Meta.Get(s.Ctx, 0, s.Bucket().Partition(1).Object(keys[1]))
				Want(t, err, nil)
				Want(t, s.Internals().DB.Commit(s.Ctx, c.shard, &meta.Txn{Puts: []meta.Put{{Key: slot.Object(keys[1]), Value: r.Value}}}), nil)
				s.SweepChange(nil, func(a *store.Adopter) error { return a.RemoveLeftovers(s.Ctx, c.shard, slot) })
				if _, stays := s.Record()[0][c.shard][string(slot.Object(keys[1]))]; stays == c.removed {
					t.Errorf("the slot has the other partition's key: %v", stays)
				}
				for _, key := range keys {
					s.Head(t, key, "")
				}
				if c.removed {
					s.Audit(t)
				}
			})
		})
	}
}

func TestOnlyASplitThatCannotPurgeItsSourceIsIncomplete(t *testing.T) {
	cleaning := ReachPhase(row.Relocation_CLEANING)
	for name, c := range map[string]struct {
		given Step
		want  string
	}{
		"a running copy":  {ReachPhase(row.Relocation_COPYING), "[]"},
		"a complete copy": {cleaning, "[]"},
		"a lost copy":     {Then(cleaning, LoseRows(row.KindGuard), RepairBuckets), "[{b 1}]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, PutObject("x"), MoveAway, MoveTo(2), c.given)
			got := SweepAdopter(s, func(a *store.Adopter) (string, error) {
				splits, err := a.IncompleteSplits(s.Ctx)
				return fmt.Sprint(splits), err
			})
			if got != c.want {
				t.Errorf("with %s the incomplete splits are %s, want %s", name, got, c.want)
			}
		})
	}
}

// The first change of each repair depends on a row that a gateway may change.
func TestARepairThatIsOvertakenTriesAgain(t *testing.T) {
	for name, given := range map[string]Step{
		"a split":         Then(MoveAway, MoveTo(2), ReachPhase(row.Relocation_COPYING)),
		"a lost manifest": Then(PutManifest("lost"), LoseRows(row.KindManifest)),
	} {
		for _, rejections := range []int{1, metadb.AttemptsMax} {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, given)
				undisturbed, left := s.Fork(), rejections
				undisturbed.Do(repairSplits)
				s.Calls.Before = func(c Call) error {
					if c.Txn == nil || c.Key == nil || left == 0 {
						return nil
					}
					left--
					return &meta.ConditionError{}
				}
				_, _, err := s.RepairAfter(damagedShards)
				if rejections == 1 && (err != nil || s.Unaudited() != undisturbed.Unaudited()) || rejections > 1 && !ashlar.Is(err, ashlar.Busy) {
					t.Errorf("after %d rejections the repair of %s ends with %v:\n%s", rejections, name, err, s.Unaudited())
				}
			})
		}
	}
}

// A split must not take a source that it cannot read for a fenced one.
func TestASwitchThatWaitsForARecoveryReportsAFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutObject("x"), MoveTo(1), ReachPhase(row.Relocation_SWITCHING))
		s.Map.Restore.Unfinished.ID = ashlar.NewID()
		silent := FailEachCall(s, func(f *Scene) ([]any, error) {
			_, err := f.Internals().Splits.Advance(f.Ctx, row.RelocationKey(f.Bucket().ID), true)
			if ashlar.Is(err, ashlar.Busy) {
				return nil, nil
			}
			return nil, cmp.Or(err, errors.New("the switch does not wait"))
		})
		if len(silent) > 0 {
			t.Errorf("the faults %v are not reported", silent)
		}
	})
}

// A repair that was interrupted has left rows of the given-up split: its guard, or the permission to purge the slot.
func TestRepairDropsWhatEarlierGuardsHaveLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutObject("x"), MoveAway)
		pt, sound := s.Bucket().Partition(0), s.Unaudited()
		for _, key := range [][]byte{pt.Guard(pt.GuardID - 1), pt.Retired(pt.GuardID - 1)} {
			Want(t, s.Internals().DB.Commit(s.Ctx, pt.Shard, &meta.Txn{Puts: []meta.Put{{Key: key, Value: s.RowsOf(row.KindGuard)[0].Value}}}), nil)
			s.SweepRepair(damagedShards, false)
			if names, _, err := s.RepairAfter(damagedShards); err != nil || !slices.Equal(names, []string{"b"}) || s.Unaudited() != sound {
				t.Errorf("the repair of %q ends with %v:\n%s\nwant:\n%s", names, err, s.Unaudited(), sound)
			}
		}
	})
}

// Guard 0 still holds when a first copy begins. The cancellation must be the one to drop it, because only that
// also leaves the mark that fences older gateways.
func TestRepairLeavesGuardZeroToACancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutObject("x"), MoveTo(1), ReachPhase(row.Relocation_COPYING), CancelMove)
		if names, _, err := s.RepairAfter(damagedShards); err != nil || len(names) > 0 {
			t.Errorf("the repair changes %q: %v", names, err)
		}
		s.Do(ReachPhase(row.Relocation_DISCARDING))
		var mark row.LifecycleMark
		r, err := s.Meta.Get(s.Ctx, 0, s.Bucket().Partition(0).Mark(row.MarkRules))
		if err != nil || row.Decode(r.Key, r.Value, &mark) != nil || !mark.Guarded {
			t.Errorf("the mark is %v: %v", &mark, err)
		}
	})
}
