package usage

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/store/row"
)

func TestAmongManyBucketsThoseThatHaveChangedAreMeasured(t *testing.T) {
	inCluster(t, func(c *cluster) {
		const buckets = 20
		m, cluster := c.gateway(), &topology.Map{Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1)}
		m.Map = func() *topology.Map { return cluster }
		commit := func(txn *meta.Txn) {
			if err := c.commit(c.Context(), 0, txn); err != nil {
				c.Fatal(err)
			}
		}
		// grow is a write through a gateway that crashes.
		grow := func(n int) {
			c.size(fmt.Sprint(n)).Add(1)
			slot := row.Slot{Bucket: ashlar.BucketID{byte(n)}}
			commit(&meta.Txn{Adds: []meta.Add{{Key: slot.Counter(row.CountBytes), Delta: 1}, {Key: slot.Counter(row.CountObjects), Delta: 1}}})
		}
		for n := range buckets {
			id, key := ashlar.BucketID{byte(n)}, row.BucketKey(fmt.Sprint(n))
			b := &row.Bucket{Format: row.Format, Id: id[:], Owner: lab}
			value, _ := row.Encode(b)
			txn := &meta.Txn{Puts: []meta.Put{{Key: key, Value: value}}}
			catalog.NewIndex(nil).Update(txn, key, nil, catalog.TermsOf(b))
			commit(txn)
			grow(n)
			c.size(fmt.Sprint(n)).Store(0)
		}
		expect := func(what string, measured, total int64) {
			c.Helper()
			time.Sleep(recentEvery)
			c.measured.Store(0)
			for range 2 { // as with two gateways
				_, _ = m.recentWorker().Round(c.Context())
			}
			if got, err := m.Total(c.Context(), lab); got != total || c.measured.Load() != measured {
				c.Errorf("%s: %d buckets are measured and have %d bytes, want %d and %d: %v", what, c.measured.Load(), got, measured, total, err)
			}
		}
		expect("few buckets", 0, 0)
		if r, _ := m.Get(c.Context(), 0, recentKey); r != nil {
			c.Error("a small cluster writes a mark")
		}
		many, _ := json.Marshal(position{RowsBefore: recentFrom})
		commit(&meta.Txn{Puts: []meta.Put{{Key: positionKey, Value: many}}})
		expect("the first turn", 0, 0)
		grow(3)
		grow(7)
		expect("two changes", 2, 2)
		expect("no change", 0, 2)

		sizeOf := m.SizeOf
		m.SizeOf = func(ctx context.Context, owner, bucket string) (int64, int64, int64, error) {
			m.SizeOf = sizeOf
			grow(1)
			return sizeOf(ctx, owner, bucket)
		}
		grow(9)
		expect("a change behind the scan", 1, 3)
		expect("the turn after it", 1, 4)

		m.SizeOf = func(context.Context, string, string) (int64, int64, int64, error) {
			return 0, 0, 0, ashlar.E("test", "", ashlar.Unavailable, nil)
		}
		grow(5)
		expect("a shard is unavailable", 0, 4)
		m.SizeOf = sizeOf
		expect("it is back", 1, 5)

		ahead, _ := json.Marshal(recentMark{Version: 1 << 40})
		commit(&meta.Txn{Puts: []meta.Put{{Key: recentKey, Value: ahead}}})
		cluster.Generation++
		expect("a recovery", 0, 5)
		grow(5)
		expect("a change after it", 1, 6)
	})
}
