package job

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
)

// Gateways take and release a lease, also while another is between its read and its commit. Whoever
// gets it has it alone for half of its length. One that is released or has expired is free.
func TestALeaseHasOneHolder(t *testing.T) {
	for seed := range uint64(20) {
		rnd, rows, now := rand.New(rand.NewPCG(seed, 0)), metatest.NewModel(), time.Unix(1e9, 0)
		var gateways [3]*gateway
		var taken [len(gateways)]time.Time // when the last call began that got the lease; zero after a release
		var calling []int
		steps, granted := 0, 0
		step := func() {
			steps++
			now = now.Add(testLease / 8 * time.Duration(rnd.IntN(4)))
			g := rnd.IntN(len(gateways))
			if slices.Contains(calling, g) {
				return
			}
			calling = append(calling, g)
			defer func() { calling = calling[:len(calling)-1] }()
			if rnd.IntN(4) == 0 {
				if err := gateways[g].Release(t.Context(), 0, "test"); err != nil {
					t.Fatal(err)
				}
				taken[g] = time.Time{}
				return
			}
			rivalWithin := func(d time.Duration) bool {
				return slices.ContainsFunc(slices.Concat(taken[:g], taken[g+1:]), func(at time.Time) bool { return now.Before(at.Add(d)) })
			}
			began, before := now, steps
			mine, err := gateways[g].Take(t.Context(), 0, "test", testLease)
			switch {
			case err != nil:
				t.Fatal(err)
			case mine && rivalWithin(testLease/2) && now.Before(began.Add(testLease/2)):
				t.Fatalf("seed %d: gateway %d gets the lease at %v, after %v", seed, g, now, taken)
			case mine:
				taken[g] = began
				granted++
			case steps == before && !rivalWithin(testLease):
				t.Fatalf("seed %d: gateway %d does not get the free lease at %v, after %v", seed, g, now, taken)
			}
		}
		for i := range gateways {
			gateways[i] = newGateway(rows, 1)
			commit := gateways[i].Commit
			gateways[i].Now = func() time.Time { return now }
			gateways[i].Commit = func(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
				for rnd.IntN(2) == 0 {
					step()
				}
				return commit(ctx, shard, txn)
			}
		}
		for range 500 {
			step()
		}
		if granted < 100 {
			t.Errorf("seed %d: the lease was granted only %d times", seed, granted)
		}
	}
}
