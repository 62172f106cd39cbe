package store

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/store/row"
)

// moment has the rows of each shard, by key.
type moment [testShards]map[string]meta.Row

// record takes steps, and returns the rows before each of their commits and at the end.
func (s *scene) record(steps ...step) (all []moment) {
	var mu sync.Mutex
	note := func() {
		mu.Lock()
		defer mu.Unlock()
		var m moment
		for shard := range m {
			m[shard] = map[string]meta.Row{}
			for _, r := range s.rows(s.t, ashlar.ShardID(shard)) {
				m[shard][string(r.Key)] = r
			}
		}
		all = append(all, m)
	}
	s.calls.before = func(c call) error {
		if c.txn != nil {
			note()
		}
		return nil
	}
	s.do(steps...)
	s.calls.before = nil
	note()
	return all
}

// withGap returns the last moment without the changes of one shard between two earlier ones.
func withGap(all []moment, shard, from, to int) moment {
	m := all[len(all)-1]
	m[shard] = maps.Clone(all[from][shard])
	for i := to + 1; i < len(all); i++ {
		before, after := all[i-1][shard], all[i][shard]
		for key := range before {
			if _, stays := after[key]; !stays {
				delete(m[shard], key)
			}
		}
		for key, r := range after {
			if r.Version != before[key].Version {
				m[shard][key] = r
			}
		}
	}
	return m
}

// recoveredTo returns a new gateway on the rows of a moment.
func (s *scene) recoveredTo(m moment) *scene {
	f := s.fork()
	f.meta = &hooked{Store: metatest.NewModel()}
	for shard, rows := range m {
		txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
		for _, key := range slices.Sorted(maps.Keys(rows)) {
			txn.Puts = append(txn.Puts, meta.Put{Key: rows[key].Key, Value: rows[key].Value})
		}
		want(s.t, f.meta.Commit(s.ctx, ashlar.ShardID(shard), txn), nil)
	}
	return f.other()
}

// eachGap recovers from every gap in the changes of one of the first two shards.
func (s *scene) eachGap(all []moment, fn func(name string, f *scene)) {
	step := racetest.Scaled(integrationtest.Scaled(s.t, 1, 9), 99)
	for shard := range 2 {
		changes := func(i int) bool {
			return !maps.EqualFunc(all[i][shard], all[i+1][shard], func(a, b meta.Row) bool { return a.Version == b.Version })
		}
		for to := 1; to < len(all); to++ {
			for from := 0; from < to; from += step {
				if changes(from) && changes(to-1) {
					fn(fmt.Sprintf("shard %d lacks commits %d to %d of %d", shard, from+1, to, len(all)-1), s.recoveredTo(withGap(all, shard, from, to)))
				}
			}
		}
	}
}

// damagedShards are those in which eachGap makes gaps.
var damagedShards = Damage{Shards: []ashlar.ShardID{0, 1}}

// repairAfter returns the names of the buckets that the repair has changed, and what it has reported.
func (s *scene) repairAfter(damage Damage) (names []string, adoptions []Adoption, err error) {
	names, err = NewAdopter(s.calls).RepairSplits(s.ctx, testShards, damage, func(a Adoption) error {
		adoptions = append(adoptions, a)
		return nil
	})
	return names, adoptions, err
}

// repairSplits requires that each key is listed once, and that a repetition finds nothing to do.
func repairSplits(s *scene) error {
	_, adoptions, err := s.repairAfter(damagedShards)
	for _, a := range adoptions {
		err = errors.Join(err, a.Failure)
	}
	if err != nil {
		return err
	}
	if keys := s.listedKeys(); len(slices.Compact(slices.Clone(keys))) < len(keys) {
		return fmt.Errorf("the bucket lists a key twice: %q", keys)
	}
	names, _, err := s.repairAfter(damagedShards)
	if len(names) > 0 {
		return errors.New("the second repair has changed the bucket too")
	}
	return err
}

func (s *scene) listedKeys() (keys []string) {
	page, err := s.ListObjects(s.ctx, ListRequest{Bucket: "b", Max: ListMax})
	want(s.t, err, nil)
	for _, o := range page.Objects {
		keys = append(keys, o.Key)
	}
	return keys
}

func TestABucketWorksAfterAnyGapInASplit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ given, begin step }{
		"a move":                    {then(), moveTo(1)},
		"a move to its first place": {moveAway, moveTo(0)},
		"a split":                   {enableVersions, splitRange},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, putKey("a"), putKey("b"), putKey("y"), putKey("z"), c.given)
				all := s.record(c.begin, reachPhase(row.Relocation_COPYING), putKey("c"), finishMove, putKey("d"))
				check := func(name string, f *scene) {
					// A split that continues must not miss these.
					if err := then(repairSplits, repairBuckets, putKey("a2"), putKey("z2"))(f); err != nil {
						t.Fatalf("%s: %v", name, err)
					}
					kept := f.listedKeys()
					stalled := finishMove(f) // it keeps a source whose target has lost rows
					if got := f.listedKeys(); stalled != nil && !ashlar.Is(stalled, ashlar.Corrupt) || !slices.Equal(got, kept) {
						t.Fatalf("%s: the end of the split turns %q into %q: %v", name, kept, got, stalled)
					}
					if stalled != nil {
						return
					}
					// The rows that a gap has left in a slot must not come back with the next moves.
					_, err := f.DeleteObject(f.ctx, "b", "a", "", "me", Conditions{})
					before := f.listedKeys()
					err = errors.Join(err, then(moveTo(1), finishMove, moveTo(0), finishMove)(f))
					if after := f.listedKeys(); err != nil || !slices.Equal(before, after) {
						t.Fatalf("%s: the keys %q become %q: %v", name, before, after, err)
					}
				}
				for _, end := range racetest.Sample([]int{len(all) - 15, len(all) - 12, len(all) - 5, len(all)}, 4) { // in a copy, a switch and a purge, and after them
					s.eachGap(all[:end], check)
				}
			})
		})
	}
}

// The directory forgets the switch, or the entire move. The source is purged, and the target has every object.
func TestRepairAddsTheObjectsOfAForgottenTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, enableVersions, putManifest("old"), putObject("new"), moveAway)
		all := s.record(moveTo(2), finishMove, putKey("later"))
		for from := range len(all) - 1 {
			f := s.recoveredTo(withGap(all, 0, from, len(all)-1))
			f.do(repairSplits, repairBuckets, finishMove, headVersion("old"), headVersion("new"))
			if got := f.listedKeys(); !slices.Equal(got, []string{"k", "later"}) {
				t.Errorf("with %d commits of the directory, the bucket has %q", from, got)
			}
		}
	})
}

func TestRepairKeepsTheObjectsOfASoundSplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putKey("a"), putKey("z"), moveAway)
		for i, m := range s.record(splitRange, finishMove, moveTo(2), reachPhase(row.Relocation_COPYING), cancelMove, finishMove) {
			f := s.recoveredTo(m)
			f.do(repairSplits, finishMove)
			if got := f.listedKeys(); !slices.Equal(got, []string{"a", "z"}) {
				t.Errorf("after %d commits the bucket has %q", i, got)
			}
		}
	})
}

func removeKey(key string) step {
	return func(s *scene) error {
		_, err := s.DeleteObject(s.ctx, "b", key, "", "me", Conditions{})
		return err
	}
}

// keepRows gives a shard back the rows of a kind that it had earlier, as a gap in a purge does.
func (m moment) keepRows(earlier moment, shard int, kind byte) {
	for key, r := range earlier[shard] {
		if key[0] == kind {
			m[shard][key] = r
		}
	}
}

// The directory forgets the end of a switch whose source is purged.
func TestRepairLetsASwitchEndWhoseTargetsServe(t *testing.T) {
	for _, phase := range []row.Relocation_Phase{row.Relocation_COPYING, row.Relocation_SWITCHING} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, putKey("a"), putKey("z"), moveAway, moveTo(2), reachPhase(phase))
			before := s.record()[0]
			all := s.record(finishMove, removeKey("a"))
			m := all[len(all)-1]
			m[0] = before[0]
			m.keepRows(before, 1, row.KindObject)
			f := s.recoveredTo(m)
			f.do(repairSplits, repairBuckets, finishMove)
			if got, shard := f.listedKeys(), f.bucket().Partition(0).Shard; !slices.Equal(got, []string{"z"}) || shard != 2 {
				t.Errorf("after %v the bucket has %q on shard %d", phase, got, shard)
			}
		})
	}
}

func TestRepairLeavesASplitOnUndamagedShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putKey("a"), putKey("z"), moveTo(1), reachPhase(row.Relocation_SWITCHING), removeKey("a"))
		names, adoptions, err := s.repairAfter(Damage{Shards: []ashlar.ShardID{2}})
		s.do(finishMove)
		if got := s.listedKeys(); err != nil || len(names)+len(adoptions) > 0 || !slices.Equal(got, []string{"z"}) {
			t.Errorf("the repair of %q adopts %v and leaves %q: %v", names, adoptions, got, err)
		}
	})
}

// The switch waits for the recovery, and its source serves meanwhile.
func TestRepairCancelsASwitchThatHasNotBegun(t *testing.T) {
	for _, damage := range []Damage{{Shards: []ashlar.ShardID{0}}, {Shards: []ashlar.ShardID{2}}, {Forked: true}} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, putKey("a"), putKey("z"), moveAway, moveTo(2), reachPhase(row.Relocation_SWITCHING), removeKey("a"))
			_, adoptions, err := s.repairAfter(damage)
			s.do(putKey("y"), finishMove)
			if got := s.listedKeys(); err != nil || len(adoptions) > 0 || !slices.Equal(got, []string{"y", "z"}) {
				t.Errorf("the repair of %+v adopts %v and leaves %q: %v", damage, adoptions, got, err)
			}
		})
	}
}

// A gateway that does not wait fences the source before any commit of the repair.
func TestASourceServesIfItsSwitchBeginsDuringTheRepair(t *testing.T) {
	for commit := range 2 {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, putKey("a"), moveAway, moveTo(2), reachPhase(row.Relocation_SWITCHING))
			source, commits := s.bucket().Partition(0), 0
			s.calls.before = func(c call) error {
				if c.txn == nil {
					return nil
				}
				if commits++; commits != commit+1 {
					return nil
				}
				return s.meta.Commit(s.ctx, source.Shard, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{source.Guard(source.GuardID)}})
			}
			_, _, err := s.repairAfter(Damage{Shards: []ashlar.ShardID{0}})
			want(t, err, nil)
			if s.do(finishMove, putKey("z")); !slices.Equal(s.listedKeys(), []string{"a", "z"}) {
				t.Errorf("with a fence before commit %d, the bucket has %q", commit, s.listedKeys())
			}
		})
	}
}

// The directory forgets two moves, and a version has changed between them. The first target has not been purged.
func TestRepairTakesAVersionFromItsLatestStray(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putKey("a"))
		before := s.record()[0]
		s.do(moveTo(1), finishMove)
		first := s.record()[0]
		s.do(moveTo(2), finishMove)
		_, err := s.SetTags(s.ctx, "b", "a", "", map[string]string{"changed": "yes"})
		want(t, err, nil)
		m := s.record()[0]
		m[1] = first[1]
		m.keepRows(before, 0, row.KindBucket)
		f := s.recoveredTo(m)
		if f.do(repairSplits); len(f.head(t, "a", "").Tags) == 0 {
			t.Error("the version is as it was before the second move")
		}
	})
}

// movePartition moves a partition to the end.
func movePartition(number int, to ashlar.ShardID) step {
	return then(func(s *scene) error { return s.MovePartition(s.ctx, "b", number, to) }, finishMove)
}

// keysOf returns the first numbered keys that belong to a partition.
func (s *scene) keysOf(number, count int) (keys []string) {
	for n, b := 0, s.bucket(); len(keys) < count; n++ {
		if b.PartitionOf(numbered(n)).Number == number {
			keys = append(keys, numbered(n))
		}
	}
	return keys
}

// The directory ends anywhere while one partition leaves its slot, and another takes it.
func TestRepairAddsTheObjectsOfASlotThatWasUsedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 2, movePartition(0, 2), movePartition(1, 2), movePartition(0, 1))
		left, first, second := s.bucket().Partition(0), s.keysOf(0, 1), s.keysOf(1, 2)
		s.do(putKey(first[0]), putKey(second[0]))
		all := s.record(movePartition(0, 2), movePartition(1, 1), putKey(second[1]))
		if got := s.bucket().Partition(1); got.Shard != left.Shard || got.Slot != left.Slot {
			t.Fatalf("the second partition is at %+v", got)
		}
		keys := s.listedKeys()
		for end := range len(all) - 1 {
			if maps.EqualFunc(all[end][0], all[end+1][0], func(a, b meta.Row) bool { return a.Version == b.Version }) {
				continue
			}
			f := s.recoveredTo(withGap(all, 0, end, len(all)-1))
			if err := then(repairSplits, repairBuckets, finishMove)(f); err != nil || !slices.Equal(f.listedKeys(), keys) {
				t.Errorf("after %d commits the bucket has %q, want %q: %v", end, f.listedKeys(), keys, err)
				continue
			}
			for _, key := range keys {
				f.head(t, key, "")
				f.do(removeKey(key))
			}
			for _, pt := range f.bucket().Partitions() {
				for _, r := range f.rows(t, pt.Shard) {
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
		s := newScene(t, 2, movePartition(0, 2), movePartition(1, 2), movePartition(0, 1))
		before, left, keys := s.record()[0], s.bucket().Partition(0), s.keysOf(1, 2)
		s.do(movePartition(0, 2), movePartition(1, 1), putKey(keys[0]), enableVersions, putKey(keys[1]))
		m := s.record()[0]
		m[0] = before[0] // a bucket without versions
		f := s.recoveredTo(m)
		if _, got, err := f.repairAfter(damagedShards); err != nil || !reflect.DeepEqual(got, []Adoption{{Bucket: "b", Versions: 2, Rejected: 1}}) {
			t.Fatalf("the repair reports %+v: %v", got, err)
		}
		rows := f.record()[0][left.Shard]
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
		s, id := newScene(t, 1, enableVersions, moveAway), row.NewVersionID(time.Now())
		sizes := map[string]int{"a": row.InlineExtentsMax + 1, "b": row.InlineExtentsMax + 2}
		before := s.record(moveTo(2), finishMove)[0]
		for key, n := range sizes {
			want(t, s.txns.Mutate(s.ctx, s.bucket(), key, func(ch *keytxn.Change) error {
				ch.ForeignID = true
				return ch.PutOnTop(s.ctx, &row.Object{Format: row.Format, Version: id[:], EtagParts: uint32(n)}, content.Content{Extents: make([]ashlar.Extent, n)})
			}), nil)
		}
		m := s.record()[0]
		m[0] = before[0]
		f := s.recoveredTo(m)
		f.do(repairSplits)
		for key, n := range sizes {
			if got := len(f.head(t, key, "").Extents); got != n {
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
				want(t, err, nil)
				defer file.Close()
				s := newScene(t, 1, enableVersions, moveAway)
				all := s.record(moveTo(2), finishMove, putManifest("old"), putManifest("new"))
				f := s.recoveredTo(withGap(all, 0, 0, len(all)-1))
				adopter, got := NewAdopter(f.calls), Adoption{}
				adopter.KeepManifestsIn(file)
				_, err = adopter.RepairSplits(f.ctx, testShards, damagedShards, func(a Adoption) error {
					got = a
					return nil
				})
				want(t, err, nil)
				info, err := file.Stat()
				want(t, err, nil)
				if (info.Size() > 0) != c.written || (got.Failure == nil) != c.added || got.Rejected > 0 {
					t.Fatalf("the file has %d bytes, and the repair reports %+v", info.Size(), got)
				}
				if !c.added {
					f.do(repairSplits)
				}
				for _, content := range []string{"old", "new"} {
					s.do(headVersion(content))
					if f.do(headVersion(content)); f.response != s.response {
						t.Errorf("the %s version is %s, want %s", content, f.response, s.response)
					}
				}
			})
		})
	}
}

// The directory forgets a move, and the source keeps its object rows but not their manifests.
func TestRepairOfASourceWithoutManifests(t *testing.T) {
	for name, c := range map[string]struct {
		later   step
		reports int
	}{
		"the target has the manifest":        {then(), 1},
		"the target has replaced the object": {putObject("new"), 2}, // the old one is removed first
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, putManifest("old"), moveAway)
				all := s.record(moveTo(2), finishMove, c.later, putKey("later"))
				m := all[len(all)-1]
				m[0] = all[0][0]
				m.keepRows(all[0], 1, row.KindObject)
				f := s.recoveredTo(m)
				_, got, err := f.repairAfter(damagedShards)
				if err != nil || len(got) != c.reports || !reflect.DeepEqual(got[len(got)-1], Adoption{Bucket: "b", Versions: 2}) {
					t.Fatalf("the repair adopts %+v: %v", got, err)
				}
				s.do(headVersion(""))
				if f.do(headVersion("")); f.response != s.response || !slices.Equal(f.listedKeys(), []string{"k", "later"}) {
					t.Errorf("the bucket has %q, and the object is %s, want %s", f.listedKeys(), f.response, s.response)
				}
				if _, again, err := f.repairAfter(damagedShards); err != nil || len(again) > 0 {
					t.Errorf("the second repair adopts %+v: %v", again, err)
				}
			})
		})
	}
}

func TestRepairRemovesAVersionWhoseManifestIsLost(t *testing.T) {
	for name, c := range map[string]struct {
		given step
		kept  []string
	}{
		"the only one":           {putManifest("lost"), nil},
		"above the null version": {then(putObject("null"), enableVersions, putManifest("lost")), []string{"null"}},
		"above two":              {then(putObject("null"), enableVersions, putObject("1"), putManifest("lost")), []string{"1", "null"}},
		"an older one":           {then(enableVersions, putManifest("lost"), putObject("2")), []string{"2"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, c.given)
				m := s.record()[0]
				maps.DeleteFunc(m[0], func(key string, _ meta.Row) bool { return key[0] == row.KindManifest })
				f := s.recoveredTo(m)
				if _, got, err := f.repairAfter(damagedShards); err != nil || len(got) != 1 || !slices.Equal(got[0].Removed, []string{"k"}) {
					t.Fatalf("the repair reports %+v: %v", got, err)
				}
				for _, content := range slices.Backward(c.kept) {
					f.do(headVersion(content), deleteVersion(content))
				}
				f.do(putObject("new"), deleteVersion("new"))
				for _, r := range f.rows(t, 0) {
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
		s := newScene(t, 1, putKey("a"), moveAway)
		before := s.record()[0]
		s.do(moveTo(0), finishMove)
		moved := s.record()[0]
		s.do(putKey("b"), putKey("z"))
		f := s.recoveredTo(withGap([]moment{before, moved, s.record()[0]}, 0, 0, 1))
		if f.do(repairSplits); !slices.Equal(f.listedKeys(), []string{"b", "z"}) { // the rest is in the journal of the source
			t.Errorf("the bucket has %q", f.listedKeys())
		}
	})
}

// A loss that a repetition cannot find again must be reported before that.
func TestARepairThatCannotReportIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putKey("a"), moveAway)
		all := s.record(moveTo(2), finishMove)
		f := s.recoveredTo(withGap(all, 0, 0, len(all)-1))
		_, err := NewAdopter(f.calls).RepairSplits(f.ctx, testShards, damagedShards, func(Adoption) error { return errInjected })
		want(t, err, errInjected)
		if _, got, err := f.repairAfter(damagedShards); err != nil || len(got) != 1 || got[0].Versions != 1 {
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
		s := newScene(t, 1, putKey("a"), moveTo(1), reachPhase(row.Relocation_COPYING))
		all, written := s.record(putKey("b"), finishMove), 0
		for _, end := range []int{len(all) - 12, len(all) - 8, len(all)} {
			s.eachGap(all[:end], func(name string, f *scene) {
				f.m.Restore.Unfinished.ID = ashlar.NewID()
				if putKey("z")(f) != nil { // it waits for the repair
					return
				}
				written++
				if err := finishMove(f); err != nil && !ashlar.Is(err, ashlar.Busy) {
					t.Fatalf("%s: %v", name, err)
				}
				f.m.Restore.Unfinished.ID = ashlar.ID{}
				f = f.other()
				f.do(repairSplits, repairBuckets)
				if err := finishMove(f); !slices.Contains(f.listedKeys(), "z") {
					t.Fatalf("%s: the bucket has %q: %v", name, f.listedKeys(), err)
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
		s := newScene(t, 1, putKey("a"), moveAway)
		all := s.record(moveTo(2), finishMove)
		for i, newer := range all {
			m := newer
			m[0] = all[0][0]
			f := s.recoveredTo(m)
			f.do(repairSplits, repairBuckets, putKey("z"))
			m = f.record()[0]
			m[0] = newer[0]
			f = s.recoveredTo(m)
			_, _, err := f.repairAfter(Damage{Forked: true})
			want(t, err, nil)
			f.do(repairBuckets)
			if err := finishMove(f); !slices.Equal(f.listedKeys(), []string{"a", "z"}) {
				t.Errorf("after %d commits of the move the bucket has %q: %v", i, f.listedKeys(), err)
			}
		}
	})
}

func TestARewriteEndsDespiteAStray(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putObject("x"), putKey("deleted"))
		all := s.record(moveAway, removeKey("deleted"))
		m := all[len(all)-1]
		m.keepRows(all[0], 0, row.KindObject)
		f := s.recoveredTo(m)
		f.do(widenCode)
		for _, tasks := range []int{1, 0} {
			page, err := f.Rewriter().Outdated(f.ctx, 0, nil, 0)
			if err != nil || len(page.List) != tasks {
				t.Fatalf("%d tasks, want %d: %v", len(page.List), tasks, err)
			}
			for _, task := range page.List {
				_, err := task.Run(f.ctx, admitAll)
				want(t, err, nil)
			}
		}
	})
}

func TestRepairIgnoresTheTargetOfACancelledSplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putKey("a"), putKey("z"), moveTo(1), reachPhase(row.Relocation_COPYING))
		copying := s.record()[0]
		s.do(reachPhase(row.Relocation_SWITCHING))
		m := s.record()[0]
		m[0] = copying[0] // the target is filled, and the move can still be cancelled
		all := s.recoveredTo(m).record(cancelMove, finishMove, removeKey("a"))
		last := all[len(all)-1]
		last.keepRows(m, 1, row.KindObject)
		f := s.recoveredTo(last)
		f.do(repairSplits)
		if got := f.listedKeys(); !slices.Equal(got, []string{"z"}) {
			t.Errorf("the bucket has %q", got)
		}
	})
}

func TestAPartitionServesAfterAnInterruptedRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putKey("a"), moveAway, moveTo(2), reachPhase(row.Relocation_SWITCHING))
		for i, m := range s.record(repairSplits) {
			if err := putKey("z")(s.recoveredTo(m)); err != nil {
				t.Errorf("after %d commits of the repair: %v", i, err)
			}
		}
	})
}
