package catalog_test

import (
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

func TestAChangeOfManyPartitionsTakesFewCommitsInTurn(t *testing.T) {
	const partitions, never = row.PartitionsMax, -1
	b := &catalog.Bucket{Layout: &row.Partitioning{Partitions: slices.Repeat([]*row.Partition{{}}, partitions)}}
	for failing, want := range map[int]int{never: partitions, 0: 1, 20: 136} {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			var changed []int
			began := time.Now()
			err := b.EachPartition(func(pt metadb.Partition) error {
				time.Sleep(time.Second)
				mu.Lock()
				defer mu.Unlock()
				changed = append(changed, int(pt.Number))
				if int(pt.Number) == failing {
					return io.EOF
				}
				return nil
			})
			slices.Sort(changed)
			if len(changed) != want || len(slices.Compact(changed)) != want || (err == nil) != (failing == never) {
				t.Errorf("with a failure at %d, it has changed %v: %v", failing, changed, err)
			}
			if took := time.Since(began); took > 16*time.Second {
				t.Errorf("it takes %v", took)
			}
		})
	}
}
