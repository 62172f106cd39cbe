package split_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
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
			r, m := BareRig(t.Context()), ClusterMap()
			for i := range m.Shards {
				m.Shards[i].Replicas = []topology.Replica{{Host: ashlar.HostID(1 + i)}}
			}
			for shard, bucket := range []string{0: "b", down: "unavailable"} {
				Want(t, r.CreateBucketWith(r.Ctx, "me", bucket, "", store.BucketOptions{Slots: 1}), nil)
				b, err := r.Internals().Catalog.Read(r.Ctx, bucket)
				Want(t, err, nil)
				Want(t, r.MovePartition(r.Ctx, bucket, 0, ashlar.ShardID(shard)), nil)
				Want(t, r.Relocate(r.Ctx, b.ID), nil)
				for n := range 20 {
					r.Put(t, bucket, Numbered(n), "")
				}
			}
			b, err := r.Internals().Catalog.Read(r.Ctx, "b")
			Want(t, err, nil)
			s := store.New(withoutShard{r.Meta, down}, r.Stripes, func() *topology.Map { return m }, store.Options{})
			if s.SplitPartition(r.Ctx, "unavailable", 0) == nil {
				t.Errorf("%s: a split of the unavailable shard began", name)
			}
			if c.command {
				Want(t, s.SplitPartitionByRange(r.Ctx, "b", 0), nil)
			}
			for range 4 {
				time.Sleep(time.Minute)
				Want(t, r.Internals().DB.Commit(r.Ctx, 0, &meta.Txn{Adds: []meta.Add{{Key: b.Partition(0).Counter(row.CountObjects), Delta: 60 * c.rate}}}), nil)
				if _, err := s.Spread(r.Ctx, c.limit); !errors.Is(err, ErrLost) {
					t.Errorf("%s: the shard is not reported: %v", name, err)
				}
			}
			running, err := s.Internals().Splits.Running(r.Ctx)
			if err != nil || len(running) != c.begun {
				t.Fatalf("%s: %d splits began: %v", name, len(running), err)
			}
			for _, j := range running {
				if j.Targets[0].Shard == down || j.Targets[1].Shard == down {
					t.Fatalf("%s: %v", name, j.Relocation)
				}
			}
			if c.rate == 0 { // otherwise the counter is forged
				Want(t, s.Relocate(r.Ctx, b.ID), nil)
			}
		})
	}
}
