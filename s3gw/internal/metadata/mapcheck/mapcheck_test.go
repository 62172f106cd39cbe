package mapcheck

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

// cluster is the quorum and the rows.
type cluster struct {
	mu      sync.Mutex
	m       topology.Map
	needs   store.Needs
	offline error
	surveys int
	missing func() health.BucketShard
}

func (c *cluster) with(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fn()
}

func (c *cluster) current() (m *topology.Map) {
	c.with(func() { m = c.m.Clone() })
	return m
}

func (c *cluster) survey(context.Context) (store.Needs, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.surveys++
	return c.needs, c.offline
}

func (c *cluster) RecordFormats(_ context.Context, f topology.StoredFormats) error {
	c.with(func() { c.m.Stored |= f })
	return nil
}

func (c *cluster) ReportMissingShard(report func() health.BucketShard) { c.missing = report }

func TestSurveyFollowsTheMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{m: topology.Map{Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 4)}, offline: errors.New("no leader")}
		c.needs = store.Needs{Formats: topology.StoresRangeSplits, LastShard: 3, Bucket: "photos"}
		s := &Surveyor{
			Quorum: c, Maps: c.current, Buckets: c.survey,
			Identities: func(context.Context) (topology.StoredFormats, error) { return topology.StoresAccounts, nil },
		}
		go s.Run(t.Context())
		expect := func(when string, stored topology.StoredFormats, missing health.BucketShard) {
			t.Helper()
			time.Sleep(2 * missingEvery)
			synctest.Wait()
			if c.current().Stored != stored || c.missing() != missing {
				t.Errorf("%s: the map has %q, and %+v is missing", when, c.current().Stored, c.missing())
			}
		}
		all, none := topology.StoresRangeSplits|topology.StoresAccounts, health.BucketShard{}
		expect("while the rows cannot be read", 0, none)
		c.with(func() { c.offline = nil })
		expect("after an upgrade", all, none)

		c.with(func() { c.m.Stored, c.surveys = 0, 0 })
		expect("after an older leader", all, none)
		c.with(func() {
			if c.surveys != 0 {
				t.Errorf("%d surveys without an occasion", c.surveys)
			}
		})
		c.with(func() { c.needs.Formats, c.m.LevelSince = topology.StoresAuditedBuckets, 9 })
		all |= topology.StoresAuditedBuckets
		expect("after an older gateway", all, none)

		c.with(func() { c.m.Shards = c.m.Shards[:2] })
		expect("with an older map", all, health.BucketShard{Bucket: "photos", Shard: 3})
		c.with(func() { c.needs.LastShard = 1 })
		expect("without that bucket", all, none)
		c.with(func() { c.needs.LastShard, c.m.Generation = 2, 1 })
		expect("after a recovery that missed a shard", all, health.BucketShard{Bucket: "photos", Shard: 2})
		c.with(func() { c.m.Shards = make([]topology.Shard, 4) })
		expect("after a complete recovery", all, none)
	})
}
