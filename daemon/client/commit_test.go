package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// scripted responds to each commit with the result of a function.
type scripted struct {
	wire.Shards
	commit func(context.Context) error
}

func (s scripted) Commit(ctx context.Context, _ ashlar.ShardID, _ *meta.Txn) error {
	return s.commit(ctx)
}

func TestUnknownOutcomeStaysUnknown(t *testing.T) {
	kind := func(k ashlar.Kind) error { return ashlar.E("test", "", k, nil) }
	lost, failed := kind(ashlar.Unavailable), &meta.ConditionError{}
	for name, c := range map[string]struct {
		first, then error
		between     func(*topology.Map)
		certain     bool
	}{
		"full":                   {first: lost, then: kind(ashlar.Full)},
		"busy":                   {first: lost, then: kind(ashlar.Busy)},
		"denied":                 {first: lost, then: kind(ashlar.Denied)},
		"invalid":                {first: lost, then: kind(ashlar.Invalid)},
		"full after a deposal":   {first: &wire.NotLeader{}, then: kind(ashlar.Full)},
		"full after a referral":  {first: &wire.NotLeader{Unproposed: true}, then: kind(ashlar.Full), certain: true},
		"remembered success":     {first: lost, certain: true},
		"remembered condition":   {first: lost, then: failed, certain: true},
		"recovered":              {first: lost, then: failed, between: func(m *topology.Map) { m.Generation++ }},
		"recovered, would apply": {first: lost, between: func(m *topology.Map) { m.Generation++ }},
		"recovered by version 3": {first: lost, then: failed, between: func(m *topology.Map) { m.Shards[0].Replicas = []topology.Replica{{ID: 9, Host: 1}} }},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, calls := metaMap(), 0
			m.Generation = 5
			host := scripted{commit: func(ctx context.Context) error {
				calls++
				if calls > 1 {
					if fence := meta.OptionsOf(ctx).Generation; c.first == lost && (fence == nil || *fence != 5) {
						t.Errorf("%s: the repetition is not bound to generation 5", name)
					}
					return c.then
				}
				m = m.Clone()
				if c.between != nil {
					c.between(m)
				}
				return c.first
			}}
			store := NewMeta(func() *topology.Map { return m }, func(ashlar.HostID) (wire.Shards, error) { return host, nil })
			err := store.Commit(metaCtx(t, time.Second), 0, putOne())
			if c.certain && err != c.then || !c.certain && (!ashlar.Is(err, ashlar.Unavailable) || errors.As(err, new(*meta.ConditionError))) {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}
