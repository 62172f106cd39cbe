package split

import (
	"slices"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

func TestAForgottenSuccessorHasANewVersionOutsideItsRange(t *testing.T) {
	const arrivedNs = 100
	m := &topology.Map{Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 3)}
	db := metadb.New(metatest.NewModel(), func() *topology.Map { return m }, nil, nil)
	s := &Splitter{DB: db, Catalog: catalog.New(db)}
	b := &catalog.Bucket{ID: ashlar.BucketID{1}, Layout: &row.Partitioning{}}
	want := map[ashlar.ShardID][]metadb.Place{}
	for number, p := range []struct {
		shard         uint32
		from, to, key string
		modifiedNs    int64
		forgotten     bool
	}{
		{1, "", "c", "c", arrivedNs + 1, true},   // above its range
		{1, "c", "f", "c", arrivedNs + 1, false}, // in its range
		{2, "f", "k", "a", arrivedNs - 1, false}, // left by an earlier partition
		{2, "k", "", "j", arrivedNs + 1, true},   // below its range
	} {
		b.Layout.Partitions = append(b.Layout.Partitions, &row.Partition{
			Shard: p.shard, Slot: uint32(number), From: []byte(p.from), To: []byte(p.to), Former: []*row.Former{{UntilNs: arrivedNs}},
		})
		pt := b.Partition(number)
		value, err := row.Encode(&row.Object{Format: row.Format, Version: make([]byte, len(row.VersionID{})), ModifiedNs: p.modifiedNs})
		if err == nil {
			err = db.Commit(t.Context(), pt.Shard, &meta.Txn{Puts: []meta.Put{{Key: pt.Object(p.key), Value: value}}})
		}
		if err != nil {
			t.Fatal(err)
		}
		if p.forgotten {
			want[pt.Shard] = append(want[pt.Shard], pt.Place)
		}
	}
	for shard := range ashlar.ShardID(len(m.Shards)) {
		got, err := s.ForgottenSuccessors(t.Context(), b, shard)
		if err != nil || !slices.EqualFunc(got, want[shard], func(stray Stray, at metadb.Place) bool { return stray.Place == at }) {
			t.Errorf("shard %d has the successors %+v, want %+v: %v", shard, got, want[shard], err)
		}
	}
}
