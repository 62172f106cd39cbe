package split

import (
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

func TestAMeasurementKeepsFewSmallPartitions(t *testing.T) {
	const shards, tracked = 2, 3
	for _, partitions := range []int{3 * smallKept, versionsFew - 2} {
		rows := metatest.NewModel()
		m := &topology.Map{Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, shards)}
		s := &Splitter{DB: metadb.New(rows, func() *topology.Map { return m }, nil, nil)}
		// A partition is known by its number of versions, which says nothing about the order of the ids.
		of := func(shard ashlar.ShardID, versions int) metadb.Partition {
			return metadb.Partition{Place: metadb.Place{Slot: row.Slot{Bucket: ashlar.BucketID{byte(37 * versions), byte(versions >> 8)}}, Shard: shard}}
		}
		var counts []int
		for n := range partitions {
			counts = append(counts, n+1)
		}
		for n := range tracked {
			counts = append(counts, versionsFew+n)
		}
		var shardBytes int64
		for shard := range ashlar.ShardID(shards) {
			txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
			shardBytes = 0
			for _, n := range counts {
				pt := of(shard, n)
				txn.Adds = append(txn.Adds, meta.Add{Key: pt.Counter(row.CountObjects), Delta: int64(n - 1)},
					meta.Add{Key: pt.Counter(row.CountOthers), Delta: 1}, meta.Add{Key: pt.Counter(row.CountBytes), Delta: 1 << 40})
				shardBytes += int64(n) * rowBytesUsual
			}
			if err := rows.Commit(t.Context(), shard, txn); err != nil {
				t.Fatal(err)
			}
		}
		z, err := s.Measure(t.Context(), partitionBytesUsual, of(1, 1))
		if err != nil {
			t.Fatal(err)
		}
		if z.measured != shards*len(counts) || z.Shards[0] != shardBytes || z.Shards[1] != shardBytes || len(z.versions) != shards*tracked {
			t.Errorf("%d partitions, %d with a load, and shards of %v bytes, want %d", z.measured, len(z.versions), z.Shards, shardBytes)
		}
		if want := shards*(smallKept+tracked) + 1; len(z.Partitions) != want {
			t.Errorf("%d of %d partitions are kept, want %d", len(z.Partitions), z.measured, want)
		}
		for _, n := range append([]int{1}, counts[partitions-smallKept:]...) {
			if got := z.of(of(1, n)); got != int64(n)*rowBytesUsual {
				t.Errorf("%d versions have %d bytes", n, got)
			}
		}
	}
}
