package directory

import (
	"context"
	"fmt"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
)

// recovering is a store whose next commit meets a recovery. Like an import, that forgets the request ids,
// and gives every row the version that it had when it was read.
type recovering struct {
	meta.Store
	// appliedBefore: that commit is applied before the recovery, and its response is lost.
	appliedBefore bool
	recover       func()
	generation    uint64
	appliedAfter  int
}

func (r *recovering) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	unavailable := ashlar.E("test", "", ashlar.Unavailable, nil)
	if r.generation == 0 {
		r.generation++
		r.recover()
		if r.appliedBefore {
			return unavailable
		}
	}
	if bound := meta.OptionsOf(ctx).Generation; bound != nil && *bound < r.generation {
		return unavailable
	}
	r.appliedAfter++
	return nil
}

func TestNoChangeIsAppliedAcrossARecovery(t *testing.T) {
	for n := range 4 {
		appliedBefore, mapLags := n&1 != 0, n&2 != 0
		t.Run(fmt.Sprintf("appliedBefore=%t,mapLags=%t", appliedBefore, mapLags), func(t *testing.T) {
			w := newWorld(t)
			w.user(t, "ann")
			shards := []topology.Shard{{}}
			before, after := &topology.Map{Shards: shards}, &topology.Map{Shards: shards, Generation: 1}
			current, lag := before, 0
			rows := &recovering{Store: w.meta, appliedBefore: appliedBefore, recover: func() {
				current = after
				if mapLags {
					lag = 3
				}
			}}
			d := New(rows, w.one.Static, Options{Maps: func() *topology.Map {
				if lag > 0 {
					lag--
					return before
				}
				return current
			}})
			move := func() error {
				return d.alter(t.Context(), w.home, User, "ann", func(_ *change, p *Principal) error {
					p.Path = "/staff/"
					return nil
				})
			}
			if err := move(); !ashlar.Is(err, ashlar.Unavailable) || rows.appliedAfter > 0 {
				t.Fatalf("applied %d times after the recovery: %v", rows.appliedAfter, err)
			}
			if err := move(); err != nil || rows.appliedAfter != 1 {
				t.Errorf("a new request is applied %d times: %v", rows.appliedAfter, err)
			}
		})
	}
}
