package store

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
)

func TestSplitsAvoidAnUnavailableShard(t *testing.T) {
	const down = 1
	for name, c := range map[string]struct {
		limit, rate int64
		command     bool
		begun       int
	}{
		"large":   {limit: 100, begun: 1},
		"busy":    {limit: 1 << 40, rate: 3000, begun: 1},
		"command": {limit: 1 << 40, command: true, begun: 1},
		"small":   {limit: 1 << 40},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, m := bareRig(t.Context()), testMap()
			for i := range m.Shards {
				m.Shards[i].Replicas = []topology.Replica{{Host: ashlar.HostID(1 + i)}}
			}
			for shard, bucket := range []string{0: "b", down: "unavailable"} {
				want(t, r.CreateBucketWith(r.ctx, "me", bucket, "", BucketOptions{Slots: 1}), nil)
				b, err := r.catalog.Read(r.ctx, bucket)
				want(t, err, nil)
				want(t, r.MovePartition(r.ctx, bucket, 0, ashlar.ShardID(shard)), nil)
				want(t, r.Relocate(r.ctx, b.ID), nil)
				for n := range 20 {
					r.put(t, bucket, numbered(n), "")
				}
			}
			b, err := r.catalog.Read(r.ctx, "b")
			want(t, err, nil)
			s := New(withoutShard{r.meta, down}, r.stripes, func() *topology.Map { return m }, Options{})
			if s.SplitPartition(r.ctx, "unavailable", 0) == nil {
				t.Errorf("%s: a split of the unavailable shard began", name)
			}
			if c.command {
				want(t, s.SplitPartitionByRange(r.ctx, "b", 0), nil)
			}
			for range 4 {
				time.Sleep(time.Minute)
				want(t, r.db.Commit(r.ctx, 0, &meta.Txn{Adds: []meta.Add{{Key: b.Partition(0).Counter(row.CountObjects), Delta: 60 * c.rate}}}), nil)
				if _, err := s.Spread(r.ctx, c.limit); !errors.Is(err, errLost) {
					t.Errorf("%s: the shard is not reported: %v", name, err)
				}
			}
			running, err := s.splits.Running(r.ctx)
			if err != nil || len(running) != c.begun {
				t.Fatalf("%s: %d splits began: %v", name, len(running), err)
			}
			for _, j := range running {
				if j.Targets[0].Shard == down || j.Targets[1].Shard == down {
					t.Fatalf("%s: %v", name, j.Relocation)
				}
			}
			if c.rate == 0 { // otherwise the counter is forged
				want(t, s.Relocate(r.ctx, b.ID), nil)
			}
		})
	}
}
