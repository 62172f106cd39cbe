package storetest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/storetest/faketest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// Branch returns a store with a copy of the rows, on the same stripes.
func (r *Rig) Branch(t *testing.T) *Rig {
	other := BareRig(r.Ctx)
	other.Close()
	other.Stripes, other.Clock = r.Stripes, r.Clock
	other.Store = other.Again()
	t.Cleanup(other.Close)
	for shard := range ashlar.ShardID(Shards) {
		for _, rw := range r.Rows(t, shard) {
			Want(t, other.Meta.Commit(r.Ctx, shard, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: rw.Key, Value: rw.Value}}}), nil)
		}
	}
	return other
}

// Adopt adds all rows of another store in a random order.
func (r *Rig) Adopt(t *testing.T, other *Rig, random *rand.Rand) {
	var rows []meta.Row
	for shard := range ashlar.ShardID(Shards) {
		rows = append(rows, other.Rows(t, shard)...)
	}
	random.Shuffle(len(rows), func(i, k int) { rows[i], rows[k] = rows[k], rows[i] })
	a := store.NewAdopter(r.Meta)
	for _, rw := range rows {
		Want(t, a.Prepare(r.Ctx, rw), nil)
	}
	_, err := store.MendBuckets(r.Ctx, r.Meta)
	Want(t, err, nil)
	for _, rw := range rows {
		Want(t, a.Add(r.Ctx, rw), nil)
	}
	for _, rw := range rows {
		Want(t, a.Requeue(r.Ctx, rw), nil)
	}
}

// Forgetting takes steps, and returns the rows with the directory's shard as it was before them.
func (s *Scene) Forgetting(steps ...Step) Moment {
	before := s.Record()[0]
	s.Do(steps...)
	m := s.Record()[0]
	m[0] = before[0]
	return m
}

// Unaudited describes the rows that a repair changes. An audit would reject them, because strays keep theirs.
func (s *Scene) Unaudited() string {
	var lines []string
	for shard := range ashlar.ShardID(Shards) {
		for _, r := range s.Rows(s.T, shard) {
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

// FailEachCall fails each call of a repair in turn, and returns those whose failure it has not reported, by number.
// A repetition must leave the rows of an undisturbed run, and the two runs together must give all its findings.
func FailEachCall[Finding any](s *Scene, repair func(*Scene) ([]Finding, error)) (unreported []int64) {
	undisturbed := s.Fork()
	findings, err := repair(undisturbed)
	Want(s.T, err, nil)
	expected := undisturbed.Unaudited()
	for n := int64(1); ; n++ {
		var count atomic.Int64
		var hit Call
		f := s.Fork()
		f.Calls.Before = func(c Call) error {
			if count.Add(1) != n {
				return nil
			}
			hit = c
			return ErrInjected
		}
		first, err := repair(f)
		f.Calls.Before = nil
		if count.Load() < n {
			return unreported
		}
		if err == nil {
			unreported = append(unreported, n)
		} else if !FaultText.MatchString(err.Error()) || errors.Is(err, store.ErrNotAdopted) {
			s.T.Fatalf("fault %d, %v, is reported as %v", n, hit, err)
		}
		second, err := repair(f)
		if got := f.Unaudited(); err != nil || got != expected {
			s.T.Fatalf("the repetition after fault %d, %v, ends with %v:\n%s\nwant:\n%s", n, hit, err, got, expected)
		}
		for _, finding := range findings {
			if !slices.ContainsFunc(slices.Concat(first, second), func(got Finding) bool { return reflect.DeepEqual(got, finding) }) {
				s.T.Fatalf("with fault %d, %v, the runs find %+v and %+v, want %+v", n, hit, first, second, finding)
			}
		}
	}
}

// SweepRepair lets only the attempt to end switches fail silently, because gateways repeat that. Without
// a switch it is one call.
func (s *Scene) SweepRepair(damage store.Damage, switches bool) {
	silent := FailEachCall(s, func(f *Scene) ([]store.Adoption, error) {
		_, adoptions, err := f.RepairAfter(damage)
		for _, a := range adoptions {
			err = cmp.Or(err, a.Failure)
		}
		return adoptions, err
	})
	if n := len(silent); n > 1 && (!switches || silent[n-1]-silent[0] >= int64(n)) {
		s.T.Errorf("the faults %v are not reported", silent)
	}
}

// SweepAdopter requires that a use of an Adopter reports each fault, and then returns its undisturbed result.
func SweepAdopter[Result any](s *Scene, use func(*store.Adopter) (Result, error)) Result {
	s.T.Helper()
	silent := FailEachCall(s, func(f *Scene) ([]Result, error) {
		result, err := use(store.NewAdopter(f.Calls))
		return []Result{result}, err
	})
	if len(silent) > 0 {
		s.T.Errorf("the faults %v are not reported", silent)
	}
	result, err := use(store.NewAdopter(s.Calls))
	Want(s.T, err, nil)
	return result
}

// SweepChange is SweepAdopter for a use without a result. It first gives the Adopter some manifests.
func (s *Scene) SweepChange(manifests []meta.Row, change func(*store.Adopter) error) {
	s.T.Helper()
	SweepAdopter(s, func(a *store.Adopter) (any, error) {
		for _, r := range manifests {
			Want(s.T, a.Prepare(s.Ctx, r), nil)
		}
		return nil, change(a)
	})
}

// RowsOf returns the rows of a kind in the partition of "k". The current version comes first.
func (s *Scene) RowsOf(kind byte) []meta.Row {
	pt := s.Bucket().PartitionOf("k")
	page, err := s.Meta.Scan(s.Ctx, pt.Shard, metadb.Under(pt.Header(kind), store.ListMax))
	Want(s.T, err, nil)
	return page.Rows
}

// Moment has the rows of each shard, by key.
type Moment [Shards]map[string]meta.Row

// Record takes steps, and returns the rows before each of their commits and at the end.
func (s *Scene) Record(steps ...Step) (all []Moment) {
	var mu sync.Mutex
	note := func() {
		mu.Lock()
		defer mu.Unlock()
		var m Moment
		for shard := range m {
			m[shard] = map[string]meta.Row{}
			for _, r := range s.Rows(s.T, ashlar.ShardID(shard)) {
				m[shard][string(r.Key)] = r
			}
		}
		all = append(all, m)
	}
	s.Calls.Before = func(c Call) error {
		if c.Txn != nil {
			note()
		}
		return nil
	}
	s.Do(steps...)
	s.Calls.Before = nil
	note()
	return all
}

// WithGap returns the last moment without the changes of one shard between two earlier ones.
func WithGap(all []Moment, shard, from, to int) Moment {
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

// RecoveredTo returns a new gateway on the rows of a moment.
func (s *Scene) RecoveredTo(m Moment) *Scene {
	f := s.Fork()
	f.Meta = &faketest.Meta{Store: metatest.NewModel()}
	for shard, rows := range m {
		txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
		for _, key := range slices.Sorted(maps.Keys(rows)) {
			txn.Puts = append(txn.Puts, meta.Put{Key: rows[key].Key, Value: rows[key].Value})
		}
		Want(s.T, f.Meta.Commit(s.Ctx, ashlar.ShardID(shard), txn), nil)
	}
	return f.Other()
}

// EachGap recovers from every gap in the changes of one of the first two shards.
func (s *Scene) EachGap(all []Moment, fn func(name string, f *Scene)) {
	step := racetest.Scaled(integrationtest.Scaled(s.T, 1, 9), 99)
	for shard := range 2 {
		changes := func(i int) bool {
			return !maps.EqualFunc(all[i][shard], all[i+1][shard], func(a, b meta.Row) bool { return a.Version == b.Version })
		}
		for to := 1; to < len(all); to++ {
			for from := 0; from < to; from += step {
				if changes(from) && changes(to-1) {
					fn(fmt.Sprintf("shard %d lacks commits %d to %d of %d", shard, from+1, to, len(all)-1), s.RecoveredTo(WithGap(all, shard, from, to)))
				}
			}
		}
	}
}

// RepairAfter returns the names of the buckets that the repair has changed, and what it has reported.
func (s *Scene) RepairAfter(damage store.Damage) (names []string, adoptions []store.Adoption, err error) {
	names, err = store.NewAdopter(s.Calls).RepairSplits(s.Ctx, Shards, damage, func(a store.Adoption) error {
		adoptions = append(adoptions, a)
		return nil
	})
	return names, adoptions, err
}

func (s *Scene) ListedKeys() (keys []string) {
	page, err := s.ListObjects(s.Ctx, store.ListRequest{Bucket: "b", Max: store.ListMax})
	Want(s.T, err, nil)
	for _, o := range page.Objects {
		keys = append(keys, o.Key)
	}
	return keys
}

// KeepRows gives a shard back the rows of a kind that it had earlier, as a gap in a purge does.
func (m Moment) KeepRows(earlier Moment, shard int, kind byte) {
	for key, r := range earlier[shard] {
		if key[0] == kind {
			m[shard][key] = r
		}
	}
}

// MovePartition moves a partition to the end.
func MovePartition(number int, to ashlar.ShardID) Step {
	return Then(func(s *Scene) error { return s.MovePartition(s.Ctx, "b", number, to) }, FinishMove)
}

// KeysOf returns the first numbered keys that belong to a partition.
func (s *Scene) KeysOf(number, count int) (keys []string) {
	for n, b := 0, s.Bucket(); len(keys) < count; n++ {
		if b.PartitionOf(Numbered(n)).Number == number {
			keys = append(keys, Numbered(n))
		}
	}
	return keys
}

// AddClosedBuckets adds buckets whose only partition has lost its marker, and returns their names in order.
func (s *Scene) AddClosedBuckets(n int) (names []string) {
	for i := range n {
		name := fmt.Sprintf("closed-%04d", i)
		Want(s.T, s.CreateBucketWith(s.Ctx, "me", name, "", store.BucketOptions{Slots: 1}), nil)
		b, err := s.Internals().Catalog.Read(s.Ctx, name)
		Want(s.T, err, nil)
		pt := b.Partition(0)
		Want(s.T, s.Internals().DB.Commit(s.Ctx, pt.Shard, &meta.Txn{Deletes: [][]byte{pt.Header(row.KindOpen)}}), nil)
		names = append(names, name)
	}
	return names
}

// Repairs requires that MendBuckets reports the bucket once, or never.
func (s *Scene) Repairs(name string, expected bool) {
	s.T.Helper()
	for _, expected := range []bool{expected, false} {
		s.Do(RepairBuckets)
		if (s.Response == "[b]") != expected {
			s.T.Errorf("%s: repaired %s, want %t", name, s.Response, expected)
		}
	}
}
