package store

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// forgetting takes steps, and returns the rows with the directory's shard as it was before them.
func (s *scene) forgetting(steps ...step) moment {
	before := s.record()[0]
	s.do(steps...)
	m := s.record()[0]
	m[0] = before[0]
	return m
}

// unaudited describes the rows that a repair changes. An audit would reject them, because strays keep theirs.
func (s *scene) unaudited() string {
	var lines []string
	for shard := range ashlar.ShardID(testShards) {
		for _, r := range s.rows(s.t, shard) {
			line := s.describe(&r)
			switch r.Key[0] {
			case row.KindManifest:
				line = "a manifest"
			case row.KindGuard, row.KindOpen, row.KindMark, row.KindRelocation:
				line = fmt.Sprintf("%c %x", r.Key[0], r.Key[1+len(ashlar.BucketID{}):])
			case row.KindCounter:
				if n, _ := metadb.Counter(&r); n != 0 {
					line = fmt.Sprintf("counter %x: %d", r.Key[row.HeaderBytes-1:], n)
				}
			}
			if line != "" {
				lines = append(lines, fmt.Sprint(shard, " ", line))
			}
		}
	}
	return strings.Join(lines, "\n")
}

// failEachCall fails each call of a repair in turn, and returns those whose failure it has not reported, by number.
// A repetition must leave the rows of an undisturbed run, and the two runs together must give all its findings.
func failEachCall[Finding any](s *scene, repair func(*scene) ([]Finding, error)) (unreported []int64) {
	undisturbed := s.fork()
	findings, err := repair(undisturbed)
	want(s.t, err, nil)
	expected := undisturbed.unaudited()
	for n := int64(1); ; n++ {
		var count atomic.Int64
		var hit call
		f := s.fork()
		f.calls.before = func(c call) error {
			if count.Add(1) != n {
				return nil
			}
			hit = c
			return errInjected
		}
		first, err := repair(f)
		if f.calls.before = nil; count.Load() < n {
			return unreported
		}
		if err == nil {
			unreported = append(unreported, n)
		} else if !faultText.MatchString(err.Error()) || errors.Is(err, ErrNotAdopted) {
			s.t.Fatalf("fault %d, %v, is reported as %v", n, hit, err)
		}
		second, err := repair(f)
		if got := f.unaudited(); err != nil || got != expected {
			s.t.Fatalf("the repetition after fault %d, %v, ends with %v:\n%s\nwant:\n%s", n, hit, err, got, expected)
		}
		for _, finding := range findings {
			if !slices.ContainsFunc(slices.Concat(first, second), func(got Finding) bool { return reflect.DeepEqual(got, finding) }) {
				s.t.Fatalf("with fault %d, %v, the runs find %+v and %+v, want %+v", n, hit, first, second, finding)
			}
		}
	}
}

func TestFaultsOfTheRepairOfSplits(t *testing.T) {
	if testing.Short() {
		t.Skip("takes about a second")
	}
	t.Parallel()
	moved := then(enableVersions, putManifest("old"), moveAway)
	in := func(phase row.Relocation_Phase) step { return then(moved, moveTo(2), reachPhase(phase)) }
	loseManifests := loseRows(row.KindManifest)
	for name, c := range map[string]struct {
		given, forgotten step
		// shards are the damaged ones beside the directory's.
		shards   []ashlar.ShardID
		switches bool
	}{
		"a forgotten move":       {given: moved, forgotten: then(moveTo(2), finishMove, putObject("new"))},
		"a forgotten copy":       {given: in(row.Relocation_PREPARING), forgotten: finishMove},
		"a forgotten fence":      {given: in(row.Relocation_PREPARING), forgotten: reachPhase(row.Relocation_CLEANING)},
		"a forgotten switch":     {given: in(row.Relocation_COPYING), forgotten: finishMove, switches: true},
		"a first move":           {given: then(putObject("old"), moveTo(2), reachPhase(row.Relocation_PREPARING))},
		"a running copy":         {given: in(row.Relocation_COPYING)},
		"a switch before fences": {given: in(row.Relocation_SWITCHING)},
		"a damaged source":       {given: in(row.Relocation_SWITCHING), shards: []ashlar.ShardID{1}},
		"a lost arrival":         {given: then(putObject("old"), loseArrival(&row.Copy{}))},
		"lost manifests":         {given: then(enableVersions, putManifest("1"), putObject("2"), putManifest("3"), loseManifests)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, c.given)
				if c.forgotten != nil {
					s = s.recoveredTo(s.forgetting(c.forgotten))
				}
				s.sweepRepair(Damage{Shards: append(c.shards, 0)}, c.switches)
			})
		})
	}
	t.Run("a slot that was used again", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 2, movePartition(0, 2), movePartition(1, 2), movePartition(0, 1))
			s.recoveredTo(s.forgetting(movePartition(0, 2), movePartition(1, 1), putKey(s.keysOf(1, 1)[0]))).sweepRepair(damagedShards, false)
		})
	})
}

// sweepRepair lets only the attempt to end switches fail silently, because gateways repeat that. Without
// a switch it is one call.
func (s *scene) sweepRepair(damage Damage, switches bool) {
	silent := failEachCall(s, func(f *scene) ([]Adoption, error) {
		_, adoptions, err := f.repairAfter(damage)
		for _, a := range adoptions {
			err = cmp.Or(err, a.Failure)
		}
		return adoptions, err
	})
	if n := len(silent); n > 1 && (!switches || silent[n-1]-silent[0] >= int64(n)) {
		s.t.Errorf("the faults %v are not reported", silent)
	}
}

// sweepAdopter requires that a use of an Adopter reports each fault, and then returns its undisturbed result.
func sweepAdopter[Result any](s *scene, use func(*Adopter) (Result, error)) Result {
	s.t.Helper()
	silent := failEachCall(s, func(f *scene) ([]Result, error) {
		result, err := use(NewAdopter(f.calls))
		return []Result{result}, err
	})
	if len(silent) > 0 {
		s.t.Errorf("the faults %v are not reported", silent)
	}
	result, err := use(NewAdopter(s.calls))
	want(s.t, err, nil)
	return result
}

// sweepChange is sweepAdopter for a use without a result. It first gives the Adopter some manifests.
func (s *scene) sweepChange(manifests []meta.Row, change func(*Adopter) error) {
	s.t.Helper()
	sweepAdopter(s, func(a *Adopter) (any, error) {
		for _, r := range manifests {
			want(s.t, a.Prepare(s.ctx, r), nil)
		}
		return nil, change(a)
	})
}

// rowsOf returns the rows of a kind in the partition of "k". The current version comes first.
func (s *scene) rowsOf(kind byte) []meta.Row {
	pt := s.bucket().PartitionOf("k")
	page, err := s.meta.Scan(s.ctx, pt.Shard, metadb.Under(pt.Header(kind), ListMax))
	want(s.t, err, nil)
	return page.Rows
}

func TestLocateFindsThePartitionThatHasAKeyNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putObject("x"))
		r := s.rowsOf(row.KindObject)[0]
		locate := func(a *Adopter) (string, error) {
			name, at, err := a.Locate(s.ctx, r)
			return fmt.Sprintf("%q on shard %d", name, at.Shard), err
		}
		s.do(moveAway)
		if got := sweepAdopter(s, locate); got != `"b" on shard 1` {
			t.Errorf("after a move the key is in %s", got)
		}
		earlier := NewAdopter(s.calls)
		want(t, earlier.RemoveLeftovers(s.ctx, 0, s.bucket().Partition(0).Slot), nil) // it learns the name
		s.do(deleteVersion(""), deleteBucket)
		for _, a := range []*Adopter{earlier, NewAdopter(s.calls)} {
			if got, err := locate(a); err != nil || got != `"" on shard 0` {
				t.Errorf("without its bucket the key is in %s: %v", got, err)
			}
		}
	})
}

func TestRenewReplacesOnlyTheOutdatedRow(t *testing.T) {
	retag := func(s *scene) error {
		_, err := s.SetTags(s.ctx, "b", "k", s.version("x"), map[string]string{"a": "other"})
		return err
	}
	for name, c := range map[string]struct {
		put, since step
		tag        string
		hold       bool
	}{
		"the current version": {put: putObject("x"), since: then(), tag: "b"},
		"with a manifest":     {put: putManifest("x"), since: then(), tag: "b"},
		"an older version":    {put: putObject("x"), since: putObject("later"), tag: "b"},
		"with a later lock":   {put: putObject("x"), since: then(lockBucket, holdVersion("x")), tag: "b", hold: true},
		"with a later change": {put: putObject("x"), since: retag, tag: "other"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, enableVersions, c.put)
				other := s.fork()
				other.do(tagVersion("x"))
				outdated, latest := s.rowsOf(row.KindObject)[0], other.rowsOf(row.KindObject)[0]
				s.do(c.since)
				s.sweepChange(other.rowsOf(row.KindManifest), func(a *Adopter) error { return a.Renew(s.ctx, outdated, latest) })
				if o := s.head(t, "k", s.version("x")); o.Tags["a"] != c.tag || (o.Lock.Hold == HoldOn) != c.hold {
					t.Errorf("the version has the tags %v and the lock %+v", o.Tags, o.Lock)
				}
				s.audit(t)
			})
		})
	}
}

func TestAnAdopterRejectsRowsThatItCannotDecode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putObject("x"))
		a, sound, damaged := NewAdopter(s.calls), s.rowsOf(row.KindObject)[0], []byte{0xff}
		want(t, a.Renew(s.ctx, meta.Row{Key: sound.Key, Value: damaged}, sound), ErrNotAdopted)
		want(t, a.Add(s.ctx, meta.Row{Key: sound.Key, Value: damaged}), ErrNotAdopted)
		if err := a.Prepare(s.ctx, meta.Row{Key: row.BucketKey("other"), Value: damaged}); !ashlar.Is(err, ashlar.Corrupt) {
			t.Errorf("a damaged record gives %v", err)
		}
	})
}

func TestFaultsOfAddingAVersion(t *testing.T) {
	for name, c := range map[string]struct {
		given, foreign, own step
		hold                bool
	}{
		"in the place of a null version": {
			given: then(putObject("null"), enableVersions, putObject("1"), suspendVersions), foreign: putObject("x"), own: then(),
		},
		"the lock of the current version": {given: then(enableVersions, putObject("x"), lockBucket), foreign: holdVersion("x"), own: then(), hold: true},
		"the lock of an older version":    {given: then(enableVersions, putObject("x"), lockBucket), foreign: holdVersion("x"), own: putObject("later"), hold: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, c.given, diverge(c.foreign), c.own)
				r := s.foreign[slices.IndexFunc(s.foreign, func(r meta.Row) bool { return r.Key[0] == row.KindObject })]
				s.sweepChange(nil, func(a *Adopter) error { return a.Add(s.ctx, r) })
				if o := s.head(t, "k", cmp.Or(s.versionOf["x"], NullVersion)); o.ETag != md5hex("x") || (o.Lock.Hold == HoldOn) != c.hold {
					t.Errorf("the version is %+v", o)
				}
				s.audit(t)
			})
		})
	}
}

func TestRemoveLeftoversDeletesOnlyTheKeysOfOtherPartitions(t *testing.T) {
	for name, c := range map[string]struct {
		given   step
		shard   ashlar.ShardID
		removed bool
	}{
		"a partition that has moved":    {movePartition(0, 1), 1, true},
		"the first partition of a slot": {then(), 0, false},
		"a slot that the record lacks":  {movePartition(0, 1), 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 2, c.given)
				slot, keys := s.bucket().Partition(0).Slot, []string{s.keysOf(0, 1)[0], s.keysOf(1, 1)[0]}
				s.do(putKey(keys[0]), putKey(keys[1]))
				r, err := s.meta.Get(s.ctx, 0, s.bucket().Partition(1).Object(keys[1]))
				want(t, err, nil)
				want(t, s.db.Commit(s.ctx, c.shard, &meta.Txn{Puts: []meta.Put{{Key: slot.Object(keys[1]), Value: r.Value}}}), nil)
				s.sweepChange(nil, func(a *Adopter) error { return a.RemoveLeftovers(s.ctx, c.shard, slot) })
				if _, stays := s.record()[0][c.shard][string(slot.Object(keys[1]))]; stays == c.removed {
					t.Errorf("the slot has the other partition's key: %v", stays)
				}
				for _, key := range keys {
					s.head(t, key, "")
				}
				if c.removed {
					s.audit(t)
				}
			})
		})
	}
}

func TestOnlyASplitThatCannotPurgeItsSourceIsIncomplete(t *testing.T) {
	cleaning := reachPhase(row.Relocation_CLEANING)
	for name, c := range map[string]struct {
		given step
		want  string
	}{
		"a running copy":  {reachPhase(row.Relocation_COPYING), "[]"},
		"a complete copy": {cleaning, "[]"},
		"a lost copy":     {then(cleaning, loseRows(row.KindGuard), repairBuckets), "[{b 1}]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, putObject("x"), moveAway, moveTo(2), c.given)
			got := sweepAdopter(s, func(a *Adopter) (string, error) {
				splits, err := a.IncompleteSplits(s.ctx)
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
	for name, given := range map[string]step{
		"a split":         then(moveAway, moveTo(2), reachPhase(row.Relocation_COPYING)),
		"a lost manifest": then(putManifest("lost"), loseRows(row.KindManifest)),
	} {
		for _, rejections := range []int{1, metadb.AttemptsMax} {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, given)
				undisturbed, left := s.fork(), rejections
				undisturbed.do(repairSplits)
				s.calls.before = func(c call) error {
					if c.txn == nil || c.key == nil || left == 0 {
						return nil
					}
					left--
					return &meta.ConditionError{}
				}
				_, _, err := s.repairAfter(damagedShards)
				if rejections == 1 && (err != nil || s.unaudited() != undisturbed.unaudited()) || rejections > 1 && !ashlar.Is(err, ashlar.Busy) {
					t.Errorf("after %d rejections the repair of %s ends with %v:\n%s", rejections, name, err, s.unaudited())
				}
			})
		}
	}
}

// A split must not take a source that it cannot read for a fenced one.
func TestASwitchThatWaitsForARecoveryReportsAFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putObject("x"), moveTo(1), reachPhase(row.Relocation_SWITCHING))
		s.m.Restore.Unfinished.ID = ashlar.NewID()
		silent := failEachCall(s, func(f *scene) ([]any, error) {
			_, err := f.splits.Advance(f.ctx, row.RelocationKey(f.bucket().ID), true)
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
		s := newScene(t, 1, putObject("x"), moveAway)
		pt, sound := s.bucket().Partition(0), s.unaudited()
		for _, key := range [][]byte{pt.Guard(pt.GuardID - 1), pt.Retired(pt.GuardID - 1)} {
			want(t, s.db.Commit(s.ctx, pt.Shard, &meta.Txn{Puts: []meta.Put{{Key: key, Value: s.rowsOf(row.KindGuard)[0].Value}}}), nil)
			s.sweepRepair(damagedShards, false)
			if names, _, err := s.repairAfter(damagedShards); err != nil || !slices.Equal(names, []string{"b"}) || s.unaudited() != sound {
				t.Errorf("the repair of %q ends with %v:\n%s\nwant:\n%s", names, err, s.unaudited(), sound)
			}
		}
	})
}

// Guard 0 still holds when a first copy begins. The cancellation must be the one to drop it, because only that
// also leaves the mark that fences older gateways.
func TestRepairLeavesGuardZeroToACancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putObject("x"), moveTo(1), reachPhase(row.Relocation_COPYING), cancelMove)
		if names, _, err := s.repairAfter(damagedShards); err != nil || len(names) > 0 {
			t.Errorf("the repair changes %q: %v", names, err)
		}
		s.do(reachPhase(row.Relocation_DISCARDING))
		var mark row.LifecycleMark
		r, err := s.meta.Get(s.ctx, 0, s.bucket().Partition(0).Mark(row.MarkRules))
		if err != nil || row.Decode(r.Key, r.Value, &mark) != nil || !mark.Guarded {
			t.Errorf("the mark is %v: %v", &mark, err)
		}
	})
}
