package rowrepair_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/objectdata/content"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// damagedShards are those in which Scene.EachGap makes gaps.
var damagedShards = store.Damage{Shards: []ashlar.ShardID{0, 1}}

// repairSplits requires that each key is listed once, and that a repetition finds nothing to do.
func repairSplits(s *Scene) error {
	_, adoptions, err := s.RepairAfter(damagedShards)
	for _, a := range adoptions {
		err = errors.Join(err, a.Failure)
	}
	if err != nil {
		return err
	}
	if keys := s.ListedKeys(); len(slices.Compact(slices.Clone(keys))) < len(keys) {
		return fmt.Errorf("the bucket lists a key twice: %q", keys)
	}
	names, _, err := s.RepairAfter(damagedShards)
	if len(names) > 0 {
		return errors.New("the second repair has changed the bucket too")
	}
	return err
}

func TestABucketWorksAfterAnyGapInASplit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ given, begin Step }{
		"a move":                    {Then(), MoveTo(1)},
		"a move to its first place": {MoveAway, MoveTo(0)},
		"a split":                   {EnableVersions, SplitRange},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, PutKey("a"), PutKey("b"), PutKey("y"), PutKey("z"), c.given)
				all := s.Record(c.begin, ReachPhase(row.Relocation_COPYING), PutKey("c"), FinishMove, PutKey("d"))
				check := func(name string, f *Scene) {
					// A split that continues must not miss these.
					if err := Then(repairSplits, RepairBuckets, PutKey("a2"), PutKey("z2"))(f); err != nil {
						t.Fatalf("%s: %v", name, err)
					}
					kept := f.ListedKeys()
					stalled := FinishMove(f) // it keeps a source whose target has lost rows
					if got := f.ListedKeys(); stalled != nil && !ashlar.Is(stalled, ashlar.Corrupt) || !slices.Equal(got, kept) {
						t.Fatalf("%s: the end of the split turns %q into %q: %v", name, kept, got, stalled)
					}
					if stalled != nil {
						return
					}
					// The rows that a gap has left in a slot must not come back with the next moves.
					_, err := f.DeleteObject(f.Ctx, "b", "a", "", "me", store.Conditions{})
					before := f.ListedKeys()
					err = errors.Join(err, Then(MoveTo(1), FinishMove, MoveTo(0), FinishMove)(f))
					if after := f.ListedKeys(); err != nil || !slices.Equal(before, after) {
						t.Fatalf("%s: the keys %q become %q: %v", name, before, after, err)
					}
				}
				for _, end := range racetest.Sample([]int{len(all) - 15, len(all) - 12, len(all) - 5, len(all)}, 4) { // in a copy, a switch and a purge, and after them
					s.EachGap(all[:end], check)
				}
			})
		})
	}
}

// The directory forgets the switch, or the entire move. The source is purged, and the target has every object.
func TestRepairAddsTheObjectsOfAForgottenTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, EnableVersions, PutManifest("old"), PutObject("new"), MoveAway)
		all := s.Record(MoveTo(2), FinishMove, PutKey("later"))
		for from := range len(all) - 1 {
			f := s.RecoveredTo(WithGap(all, 0, from, len(all)-1))
			f.Do(repairSplits, RepairBuckets, FinishMove, HeadVersion("old"), HeadVersion("new"))
			if got := f.ListedKeys(); !slices.Equal(got, []string{"k", "later"}) {
				t.Errorf("with %d commits of the directory, the bucket has %q", from, got)
			}
		}
	})
}

func TestRepairKeepsTheObjectsOfASoundSplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutKey("a"), PutKey("z"), MoveAway)
		for i, m := range s.Record(SplitRange, FinishMove, MoveTo(2), ReachPhase(row.Relocation_COPYING), CancelMove, FinishMove) {
			f := s.RecoveredTo(m)
			f.Do(repairSplits, FinishMove)
			if got := f.ListedKeys(); !slices.Equal(got, []string{"a", "z"}) {
				t.Errorf("after %d commits the bucket has %q", i, got)
			}
		}
	})
}

func removeKey(key string) Step {
	return func(s *Scene) error {
		_, err := s.DeleteObject(s.Ctx, "b", key, "", "me", store.Conditions{})
		return err
	}
}

// The directory forgets the end of a switch whose source is purged.
func TestRepairLetsASwitchEndWhoseTargetsServe(t *testing.T) {
	for _, phase := range []row.Relocation_Phase{row.Relocation_COPYING, row.Relocation_SWITCHING} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, PutKey("a"), PutKey("z"), MoveAway, MoveTo(2), ReachPhase(phase))
			before := s.Record()[0]
			all := s.Record(FinishMove, removeKey("a"))
			m := all[len(all)-1]
			m[0] = before[0]
			m.KeepRows(before, 1, row.KindObject)
			f := s.RecoveredTo(m)
			f.Do(repairSplits, RepairBuckets, FinishMove)
			if got, shard := f.ListedKeys(), f.Bucket().Partition(0).Shard; !slices.Equal(got, []string{"z"}) || shard != 2 {
				t.Errorf("after %v the bucket has %q on shard %d", phase, got, shard)
			}
		})
	}
}

func TestRepairLeavesASplitOnUndamagedShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutKey("a"), PutKey("z"), MoveTo(1), ReachPhase(row.Relocation_SWITCHING), removeKey("a"))
		names, adoptions, err := s.RepairAfter(store.Damage{Shards: []ashlar.ShardID{2}})
		s.Do(FinishMove)
		if got := s.ListedKeys(); err != nil || len(names)+len(adoptions) > 0 || !slices.Equal(got, []string{"z"}) {
			t.Errorf("the repair of %q adopts %v and leaves %q: %v", names, adoptions, got, err)
		}
	})
}

// The switch waits for the recovery, and its source serves meanwhile.
func TestRepairCancelsASwitchThatHasNotBegun(t *testing.T) {
	for _, damage := range []store.Damage{{Shards: []ashlar.ShardID{0}}, {Shards: []ashlar.ShardID{2}}, {Forked: true}} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, PutKey("a"), PutKey("z"), MoveAway, MoveTo(2), ReachPhase(row.Relocation_SWITCHING), removeKey("a"))
			_, adoptions, err := s.RepairAfter(damage)
			s.Do(PutKey("y"), FinishMove)
			if got := s.ListedKeys(); err != nil || len(adoptions) > 0 || !slices.Equal(got, []string{"y", "z"}) {
				t.Errorf("the repair of %+v adopts %v and leaves %q: %v", damage, adoptions, got, err)
			}
		})
	}
}

// A gateway that does not wait fences the source before any commit of the repair.
func TestASourceServesIfItsSwitchBeginsDuringTheRepair(t *testing.T) {
	for commit := range 2 {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, PutKey("a"), MoveAway, MoveTo(2), ReachPhase(row.Relocation_SWITCHING))
			source, commits := s.Bucket().Partition(0), 0
			s.Calls.Before = func(c Call) error {
				if c.Txn == nil {
					return nil
				}
				commits++
				if commits != commit+1 {
					return nil
				}
				return s.Meta.Commit(s.Ctx, source.Shard, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{source.Guard(source.GuardID)}})
			}
			_, _, err := s.RepairAfter(store.Damage{Shards: []ashlar.ShardID{0}})
			Want(t, err, nil)
			s.Do(FinishMove, PutKey("z"))
			if !slices.Equal(s.ListedKeys(), []string{"a", "z"}) {
				t.Errorf("with a fence before commit %d, the bucket has %q", commit, s.ListedKeys())
			}
		})
	}
}

// The directory forgets two moves, and a version has changed between them. The first target has not been purged.
func TestRepairTakesAVersionFromItsLatestStray(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutKey("a"))
		before := s.Record()[0]
		s.Do(MoveTo(1), FinishMove)
		first := s.Record()[0]
		s.Do(MoveTo(2), FinishMove)
		_, err := s.SetTags(s.Ctx, "b", "a", "", map[string]string{"changed": "yes"})
		Want(t, err, nil)
		m := s.Record()[0]
		m[1] = first[1]
		m.KeepRows(before, 0, row.KindBucket)
		f := s.RecoveredTo(m)
		f.Do(repairSplits)
		if len(f.Head(t, "a", "").Tags) == 0 {
			t.Error("the version is as it was before the second move")
		}
	})
}

// The directory ends anywhere while one partition leaves its slot, and another takes it.
func TestRepairAddsTheObjectsOfASlotThatWasUsedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 2, MovePartition(0, 2), MovePartition(1, 2), MovePartition(0, 1))
		left, first, second := s.Bucket().Partition(0), s.KeysOf(0, 1), s.KeysOf(1, 2)
		s.Do(PutKey(first[0]), PutKey(second[0]))
		all := s.Record(MovePartition(0, 2), MovePartition(1, 1), PutKey(second[1]))
		if got := s.Bucket().Partition(1); got.Shard != left.Shard || got.Slot != left.Slot {
			t.Fatalf("the second partition is at %+v", got)
		}
		keys := s.ListedKeys()
		for end := range len(all) - 1 {
			if maps.EqualFunc(all[end][0], all[end+1][0], func(a, b meta.Row) bool { return a.Version == b.Version }) {
				continue
			}
			f := s.RecoveredTo(WithGap(all, 0, end, len(all)-1))
			if err := Then(repairSplits, RepairBuckets, FinishMove)(f); err != nil || !slices.Equal(f.ListedKeys(), keys) {
				t.Errorf("after %d commits the bucket has %q, want %q: %v", end, f.ListedKeys(), keys, err)
				continue
			}
			for _, key := range keys {
				f.Head(t, key, "")
				f.Do(removeKey(key))
			}
			for _, pt := range f.Bucket().Partitions() {
				for _, r := range f.Rows(t, pt.Shard) {
					slot, _, _ := row.CutHeader(r.Key)
					if n, _ := metadb.Counter(&r); slot == pt.Slot && (r.Key[0] == row.KindObject || r.Key[0] == row.KindCounter && n != 0) {
						t.Errorf("after %d commits the emptied bucket has the row %q: %q", end, r.Key, r.Value)
					}
				}
			}
		}
	})
}

// The only row of a version stays in a slot that was used again, if its own partition rejects it.
func TestRepairKeepsTheRowThatItCannotAdd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 2, MovePartition(0, 2), MovePartition(1, 2), MovePartition(0, 1))
		before, left, keys := s.Record()[0], s.Bucket().Partition(0), s.KeysOf(1, 2)
		s.Do(MovePartition(0, 2), MovePartition(1, 1), PutKey(keys[0]), EnableVersions, PutKey(keys[1]))
		m := s.Record()[0]
		m[0] = before[0] // a bucket without versions
		f := s.RecoveredTo(m)
		if _, got, err := f.RepairAfter(damagedShards); err != nil || !reflect.DeepEqual(got, []store.Adoption{{Bucket: "b", Versions: 2, Rejected: 1}}) {
			t.Fatalf("the repair reports %+v: %v", got, err)
		}
		rows := f.Record()[0][left.Shard]
		for i, stays := range []bool{false, true} {
			if _, found := rows[string(left.Object(keys[i]))]; found != stays {
				t.Errorf("the slot has the row of key %d: %v", i, found)
			}
		}
	})
}

// Replicas and imports bring their ids, and two keys may have the same.
func TestAddedVersionsWithTheSameIDKeepTheirOwnManifests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, id := NewScene(t, 1, EnableVersions, MoveAway), row.NewVersionID(time.Now())
		sizes := map[string]int{"a": row.InlineExtentsMax + 1, "b": row.InlineExtentsMax + 2}
		before := s.Record(MoveTo(2), FinishMove)[0]
		for key, n := range sizes {
			Want(t, s.Internals().Txns.Mutate(s.Ctx, s.Bucket(), key, func(ch *keytxn.Change) error {
				ch.ForeignID = true
				return ch.PutOnTop(s.Ctx, &row.Object{Format: row.Format, Version: id[:], EtagParts: uint32(n)}, content.Content{Extents: make([]ashlar.Extent, n)})
			}), nil)
		}
		m := s.Record()[0]
		m[0] = before[0]
		f := s.RecoveredTo(m)
		f.Do(repairSplits)
		for key, n := range sizes {
			if got := len(f.Head(t, key, "").Extents); got != n {
				t.Errorf("%s has %d extents, want %d", key, got, n)
			}
		}
	})
}

// A file that cannot be read must not make a version count as lost, and one that cannot be written is not needed.
func TestAnAdopterKeepsManifestsInAFile(t *testing.T) {
	for name, c := range map[string]struct {
		flag           int
		written, added bool
	}{
		"a sound file":       {os.O_RDWR, true, true},
		"an unwritable file": {os.O_RDONLY, false, true},
		"an unreadable file": {os.O_WRONLY, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				file, err := os.OpenFile(filepath.Join(t.TempDir(), "manifests"), c.flag|os.O_CREATE, 0o600)
				Want(t, err, nil)
				defer file.Close()
				s := NewScene(t, 1, EnableVersions, MoveAway)
				all := s.Record(MoveTo(2), FinishMove, PutManifest("old"), PutManifest("new"))
				f := s.RecoveredTo(WithGap(all, 0, 0, len(all)-1))
				adopter, got := store.NewAdopter(f.Calls), store.Adoption{}
				adopter.KeepManifestsIn(file)
				_, err = adopter.RepairSplits(f.Ctx, Shards, damagedShards, func(a store.Adoption) error {
					got = a
					return nil
				})
				Want(t, err, nil)
				info, err := file.Stat()
				Want(t, err, nil)
				if (info.Size() > 0) != c.written || (got.Failure == nil) != c.added || got.Rejected > 0 {
					t.Fatalf("the file has %d bytes, and the repair reports %+v", info.Size(), got)
				}
				if !c.added {
					f.Do(repairSplits)
				}
				for _, content := range []string{"old", "new"} {
					s.Do(HeadVersion(content))
					f.Do(HeadVersion(content))
					if f.Response != s.Response {
						t.Errorf("the %s version is %s, want %s", content, f.Response, s.Response)
					}
				}
			})
		})
	}
}

// The directory forgets a move, and the source keeps its object rows but not their manifests.
func TestRepairOfASourceWithoutManifests(t *testing.T) {
	for name, c := range map[string]struct {
		later   Step
		reports int
	}{
		"the target has the manifest":        {Then(), 1},
		"the target has replaced the object": {PutObject("new"), 2}, // the old one is removed first
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, PutManifest("old"), MoveAway)
				all := s.Record(MoveTo(2), FinishMove, c.later, PutKey("later"))
				m := all[len(all)-1]
				m[0] = all[0][0]
				m.KeepRows(all[0], 1, row.KindObject)
				f := s.RecoveredTo(m)
				_, got, err := f.RepairAfter(damagedShards)
				if err != nil || len(got) != c.reports || !reflect.DeepEqual(got[len(got)-1], store.Adoption{Bucket: "b", Versions: 2}) {
					t.Fatalf("the repair adopts %+v: %v", got, err)
				}
				s.Do(HeadVersion(""))
				f.Do(HeadVersion(""))
				if f.Response != s.Response || !slices.Equal(f.ListedKeys(), []string{"k", "later"}) {
					t.Errorf("the bucket has %q, and the object is %s, want %s", f.ListedKeys(), f.Response, s.Response)
				}
				if _, again, err := f.RepairAfter(damagedShards); err != nil || len(again) > 0 {
					t.Errorf("the second repair adopts %+v: %v", again, err)
				}
			})
		})
	}
}

func TestRepairRemovesAVersionWhoseManifestIsLost(t *testing.T) {
	for name, c := range map[string]struct {
		given Step
		kept  []string
	}{
		"the only one":           {PutManifest("lost"), nil},
		"above the null version": {Then(PutObject("null"), EnableVersions, PutManifest("lost")), []string{"null"}},
		"above two":              {Then(PutObject("null"), EnableVersions, PutObject("1"), PutManifest("lost")), []string{"1", "null"}},
		"an older one":           {Then(EnableVersions, PutManifest("lost"), PutObject("2")), []string{"2"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, c.given)
				m := s.Record()[0]
				maps.DeleteFunc(m[0], func(key string, _ meta.Row) bool { return key[0] == row.KindManifest })
				f := s.RecoveredTo(m)
				if _, got, err := f.RepairAfter(damagedShards); err != nil || len(got) != 1 || !slices.Equal(got[0].Removed, []string{"k"}) {
					t.Fatalf("the repair reports %+v: %v", got, err)
				}
				for _, content := range slices.Backward(c.kept) {
					f.Do(HeadVersion(content), DeleteVersion(content))
				}
				f.Do(PutObject("new"), DeleteVersion("new"))
				for _, r := range f.Rows(t, 0) {
					if n, _ := metadb.Counter(&r); r.Key[0] == row.KindObject || r.Key[0] == row.KindCounter && n != 0 {
						t.Errorf("the empty bucket has the row %q: %q", r.Key, r.Value)
					}
				}
			})
		})
	}
}

// A gap has an entire move to the directory's shard, so the target has only the later writes.
func TestRepairAddsTheObjectsOfATargetWhoseCopyIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutKey("a"), MoveAway)
		before := s.Record()[0]
		s.Do(MoveTo(0), FinishMove)
		moved := s.Record()[0]
		s.Do(PutKey("b"), PutKey("z"))
		f := s.RecoveredTo(WithGap([]Moment{before, moved, s.Record()[0]}, 0, 0, 1))
		f.Do(repairSplits)
		if !slices.Equal(f.ListedKeys(), []string{"b", "z"}) { // the rest is in the journal of the source
			t.Errorf("the bucket has %q", f.ListedKeys())
		}
	})
}

// A loss that a repetition cannot find again must be reported before that.
func TestARepairThatCannotReportIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutKey("a"), MoveAway)
		all := s.Record(MoveTo(2), FinishMove)
		f := s.RecoveredTo(WithGap(all, 0, 0, len(all)-1))
		_, err := store.NewAdopter(f.Calls).RepairSplits(f.Ctx, Shards, damagedShards, func(store.Adoption) error { return ErrInjected })
		Want(t, err, ErrInjected)
		if _, got, err := f.RepairAfter(damagedShards); err != nil || len(got) != 1 || got[0].Versions != 1 {
			t.Errorf("the second repair reports %+v: %v", got, err)
		}
	})
}

// Gateways serve between the import of the shards and the repair.
func TestNoSplitAdvancesBeforeItIsRepaired(t *testing.T) {
	if testing.Short() {
		t.Skip("takes about a second")
	}
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutKey("a"), MoveTo(1), ReachPhase(row.Relocation_COPYING))
		all, written := s.Record(PutKey("b"), FinishMove), 0
		for _, end := range []int{len(all) - 12, len(all) - 8, len(all)} {
			s.EachGap(all[:end], func(name string, f *Scene) {
				f.Map.Restore.Unfinished.ID = ashlar.NewID()
				if PutKey("z")(f) != nil { // it waits for the repair
					return
				}
				written++
				if err := FinishMove(f); err != nil && !ashlar.Is(err, ashlar.Busy) {
					t.Fatalf("%s: %v", name, err)
				}
				f.Map.Restore.Unfinished.ID = ashlar.ID{}
				f = f.Other()
				f.Do(repairSplits, RepairBuckets)
				err := FinishMove(f)
				if !slices.Contains(f.ListedKeys(), "z") {
					t.Fatalf("%s: the bucket has %q: %v", name, f.ListedKeys(), err)
				}
			})
		}
		if written == 0 {
			t.Error("no write was acknowledged")
		}
	})
}

// The directory forgets a move, its source is reopened and written to, and then the directory remembers.
func TestRepairAddsTheWritesToAReopenedSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutKey("a"), MoveAway)
		all := s.Record(MoveTo(2), FinishMove)
		for i, newer := range all {
			m := newer
			m[0] = all[0][0]
			f := s.RecoveredTo(m)
			f.Do(repairSplits, RepairBuckets, PutKey("z"))
			m = f.Record()[0]
			m[0] = newer[0]
			f = s.RecoveredTo(m)
			_, _, err := f.RepairAfter(store.Damage{Forked: true})
			Want(t, err, nil)
			f.Do(RepairBuckets)
			err = FinishMove(f)
			if !slices.Equal(f.ListedKeys(), []string{"a", "z"}) {
				t.Errorf("after %d commits of the move the bucket has %q: %v", i, f.ListedKeys(), err)
			}
		}
	})
}

func TestARewriteEndsDespiteAStray(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutObject("x"), PutKey("deleted"))
		all := s.Record(MoveAway, removeKey("deleted"))
		m := all[len(all)-1]
		m.KeepRows(all[0], 0, row.KindObject)
		f := s.RecoveredTo(m)
		f.Do(WidenCode)
		for _, tasks := range []int{1, 0} {
			page, err := f.Rewriter().Outdated(f.Ctx, 0, nil, 0)
			if err != nil || len(page.List) != tasks {
				t.Fatalf("%d tasks, want %d: %v", len(page.List), tasks, err)
			}
			for _, task := range page.List {
				_, err := task.Run(f.Ctx, AdmitAll)
				Want(t, err, nil)
			}
		}
	})
}

func TestRepairIgnoresTheTargetOfACancelledSplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutKey("a"), PutKey("z"), MoveTo(1), ReachPhase(row.Relocation_COPYING))
		copying := s.Record()[0]
		s.Do(ReachPhase(row.Relocation_SWITCHING))
		m := s.Record()[0]
		m[0] = copying[0] // the target is filled, and the move can still be cancelled
		all := s.RecoveredTo(m).Record(CancelMove, FinishMove, removeKey("a"))
		last := all[len(all)-1]
		last.KeepRows(m, 1, row.KindObject)
		f := s.RecoveredTo(last)
		f.Do(repairSplits)
		if got := f.ListedKeys(); !slices.Equal(got, []string{"z"}) {
			t.Errorf("the bucket has %q", got)
		}
	})
}

func TestAPartitionServesAfterAnInterruptedRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutKey("a"), MoveAway, MoveTo(2), ReachPhase(row.Relocation_SWITCHING))
		for i, m := range s.Record(repairSplits) {
			if err := PutKey("z")(s.RecoveredTo(m)); err != nil {
				t.Errorf("after %d commits of the repair: %v", i, err)
			}
		}
	})
}
