package storetest

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func (r *Rig) BucketID(t Tester) ashlar.BucketID {
	b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
	Want(t, err, nil)
	return b.ID
}

// Mover is another gateway.
func (r *Rig) Mover() *store.Store {
	s := r.Again()
	s.SetSubject(FeedReader.Name, func(rowKey []byte) string { return string(rowKey) })
	return s
}

func (r *Rig) Split(t Tester, number int) {
	t.Helper()
	s := r.Mover()
	Want(t, s.SplitPartition(r.Ctx, "b", number), nil)
	Want(t, s.Relocate(r.Ctx, r.BucketID(t)), nil)
}

// Tidy checks that no row is left of a split, and that each lies in its partition.
func (r *Rig) Tidy(t Tester) {
	t.Helper()
	r.Audit(t)
	b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
	Want(t, err, nil)
	for shard := range ashlar.ShardID(Shards) {
		for _, rw := range r.Rows(t, shard) {
			at, _, _ := row.CutHeader(rw.Key)
			key, _, _ := row.UserKey(rw.Key)
			switch sl := b.PartitionOf(key); rw.Key[0] {
			case row.KindRedo, row.KindRelocation:
				t.Fatalf("row %q is left", rw.Key)
			case row.KindObject, row.KindUpload:
				if sl.Slot != at || sl.Shard != shard {
					t.Fatalf("%q is in slot %d of shard %d, want %+v", key, at.Slot, shard, sl)
				}
			}
		}
	}
}

// Referred checks that each stored extent has a row or is in the trash, as the orphan search asks.
func (r *Rig) Referred(t Tester, refs *store.References) {
	t.Helper()
	thrown := map[ashlar.WriteID]bool{}
	for shard := range ashlar.ShardID(Shards) {
		Want(t, trash.Each(r.Ctx, r.Meta, shard, func(e trash.Entry) {
			for _, x := range e.Extents {
				thrown[x.Write] = true
			}
		}), nil)
	}
	for _, write := range r.Stripes.Writes() {
		x := r.Stripes.Live[write]
		if says, err := refs.Refers(r.Ctx, x.Bucket, x.Key, []ashlar.Extent{x.Extent}); err != nil || says[0] == thrown[write] {
			t.Fatalf("%q part %d: in the trash %v, referred to %v, %v", x.Key, x.Extent.Part, thrown[write], says, err)
		}
	}
}

// AdvanceTo begins to move the partition of a key, and stops at a phase.
func (r *Rig) AdvanceTo(t *testing.T, key string, phase row.Relocation_Phase) *split.Operation {
	b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
	Want(t, err, nil)
	sl := b.PartitionOf(key)
	Want(t, r.MovePartition(r.Ctx, "b", sl.Number, (sl.Shard+1)%Shards), nil)
	for {
		j, err := r.Internals().Splits.OperationAt(r.Ctx, row.RelocationKey(b.ID))
		Want(t, err, nil)
		if j.Phase == phase {
			return j
		}
		_, err = r.Internals().Splits.Advance(r.Ctx, row.RelocationKey(b.ID), false)
		Want(t, err, nil)
	}
}

func (r *Rig) SetCopy(t *testing.T, sl metadb.Partition, p *row.Copy) {
	p.Format = row.Format
	value, err := row.Encode(p)
	Want(t, err, nil)
	Want(t, r.Internals().DB.Commit(r.Ctx, sl.Shard, &meta.Txn{Puts: []meta.Put{{Key: sl.Copy(sl.GuardID), Value: value}}}), nil)
}

func (r *Rig) SplitByRange(t Tester, number int) {
	t.Helper()
	s := r.Mover()
	Want(t, s.SplitPartitionByRange(r.Ctx, "b", number), nil)
	Want(t, s.Relocate(r.Ctx, r.BucketID(t)), nil)
}

// SplitAllByRange returns the new number of partitions.
func (r *Rig) SplitAllByRange(t Tester) int {
	t.Helper()
	list, err := r.Partitions(r.Ctx, "b")
	Want(t, err, nil)
	for number := range list.Partitions {
		r.SplitByRange(t, number)
	}
	return 2 * len(list.Partitions)
}

func (r *Rig) FinishSplits() error {
	b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
	if err != nil {
		return err
	}
	return r.Mover().Relocate(r.Ctx, b.ID)
}

// NoSplits is a size at which no partition splits or moves.
const NoSplits = 1 << 40

// DropKey deletes all versions of a key.
func DropKey(key string) Step {
	return func(s *Scene) error {
		page, err := s.ListVersions(s.Ctx, store.VersionsRequest{Bucket: "b", Prefix: key, Max: store.ListMax})
		for i := 0; i < len(page.Objects) && err == nil; i++ {
			_, err = s.DeleteObject(s.Ctx, "b", key, page.Objects[i].Version, "me", store.Conditions{})
		}
		return err
	}
}

// ThreeRanges leaves "a" in partition 0 on shard 0, "k" in partition 1 on shard 1, and "z" in partition 2 on shard 2.
var ThreeRanges = Then(PutKey("a"), PutKey("k"), SplitRange, FinishMove, PutKey("z"),
	func(s *Scene) error { return s.SplitPartitionByRange(s.Ctx, "b", 1) }, FinishMove,
	MovePartition(0, 0), MovePartition(1, 1), MovePartition(2, 2))

// SpreadAll splits and merges until nothing is due.
func (r *Rig) SpreadAll(t Tester, partitionBytes int64) {
	t.Helper()
	for range 1000 {
		begun, err := r.Spread(r.Ctx, partitionBytes)
		Want(t, err, nil)
		if begun == 0 {
			return
		}
		Want(t, r.FinishSplits(), nil)
	}
	t.Fatalf("splits and merges do not end")
}

// BeforeEachCall repeats run on forks, and lets another gateway do meanwhile before one more of its calls each time.
func (s *Scene) BeforeEachCall(run, meanwhile Step, check func(f *Scene, result error) error) {
	s.T.Helper()
	for n := int64(1); ; n++ {
		var calls atomic.Int64
		f := s.Fork()
		f.Calls.Before = func(Call) error {
			if calls.Add(1) == n {
				if err := meanwhile(f.Other()); err != nil {
					s.T.Errorf("before call %d: %v", n, err)
				}
			}
			return nil
		}
		result := run(f)
		synctest.Wait()
		f.Calls.Before = nil
		if calls.Load() < n {
			return
		}
		if err := check(f, result); err != nil {
			s.T.Fatalf("before call %d: %v", n, err)
		}
	}
}
