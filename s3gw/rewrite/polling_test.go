package rewrite

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
)

// polled counts the reads of progress, and fails them in the shards from available on.
type polled struct {
	meta.Store
	available, served, failed atomic.Int64
}

func (p *polled) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if bytes.Equal(key, progressKey) {
		if int64(shard) >= p.available.Load() {
			p.failed.Add(1)
			return meta.Row{}, ashlar.E("test: get", "", ashlar.Unavailable, nil)
		}
		p.served.Add(1)
	}
	return p.Store.Get(ctx, shard, key)
}

func TestJobPollsAFewUnfinishedShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const shards, gateways, polls = 134, 2, 10
		r := newRig(t)
		r.change(func() { r.m.Shards, r.m.Settings.MoveBytes = make([]topology.Shard, shards), 1<<30 })
		r.start(wide)
		p := &polled{Store: r.Meta}
		p.available.Store(shards / 2)
		r.Meta = p
		for range gateways {
			r.gateway()
		}
		time.Sleep(time.Minute)
		p.served.Store(0)
		p.failed.Store(0)
		time.Sleep(polls * jobEvery)
		if done, open := p.served.Load(), p.failed.Load(); done > 0 || open == 0 || open > gateways*(polls+1)*shardsPerStep {
			t.Errorf("%d reads of finished shards, %d of the others", done, open)
		}
		if j, err := r.job(t.Context()); err != nil || j.Round != 1 || r.widened() != objects {
			t.Errorf("with half of the shards: %+v, %d objects: %v", j, r.widened(), err)
		}
		p.available.Store(shards)
		if report := r.after(10 * time.Second); report.State != Finished || report.Versions != objects {
			t.Errorf("%+v", report)
		}
	})
}
