//go:build integration

package linear

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/tools/dev/devtest"
)

// TestPositionOutlivesItsReplicas reads from a position when every replica of the time has been
// replaced, and every process killed.
func TestPositionOutlivesItsReplicas(t *testing.T) {
	t.Parallel()
	const keys = 40
	p := start(t, false)
	s := &site{Processes: p, client: clientOf(p), writers: gateways(t, p, 1)}
	s.follow(t)()
	for i := range keys {
		if a, err := s.writers[0].call(t.Context(), "PUT", fmt.Sprint("/", Bucket, "/", i), "", nil); err != nil || a.status != 200 {
			t.Fatal(a.status, err)
		}
	}
	m := p.Map()
	for i := range m.Shards[0].Replicas {
		// A command is rejected while a shard is not known to be intact, and is safe to repeat.
		devtest.Eventually(t, healBound, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), orderTimeout)
			defer cancel()
			var moves errgroup.Group
			for shard := range m.Shards {
				from := m.Host(m.Shards[shard].Replicas[i].Host).Name
				to := from[:1] + map[string]string{"1": "2", "2": "1"}[from[1:]] // the other host of the zone
				moves.Go(func() error { return p.MoveReplica(ctx, ashlar.ShardID(shard), from, to) })
			}
			return moves.Wait()
		})
	}
	for _, name := range slices.Concat(p.HostNames(), p.GatewayNames(), p.MemberNames()) {
		p.Kill(name)
	}
	devtest.Eventually(t, healBound, func() error { return s.readFeed(t.Context(), false) })
	if r := &s.replay; r.changes != keys || len(r.versions) != keys || r.snapshots != 1 {
		t.Errorf("%d changes, %d versions, %d snapshots", r.changes, len(r.versions), r.snapshots)
	}
}
