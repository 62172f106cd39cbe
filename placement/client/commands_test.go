package client

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"

	"ashlar/placement/plan"
	"ashlar/placement/wire"
)

// busy is a cluster that changes after each of its first plans.
type busy struct {
	fake
	changes, plans int
}

func (b *busy) Plan(context.Context, *wire.PlanRequest) (*wire.PlanReply, error) {
	b.plans++
	p, err := json.Marshal(plan.Plan{ID: fmt.Sprint("plan-", b.plans)})
	return &wire.PlanReply{Plan: p}, err
}

func (b *busy) Apply(_ context.Context, req *wire.ApplyRequest) (*wire.ApplyReply, error) {
	if b.plans <= b.changes || req.GetId() != fmt.Sprint("plan-", b.plans) {
		return &wire.ApplyReply{Stale: "the cluster has changed since it was made"}, nil
	}
	return &wire.ApplyReply{Epoch: 9}, nil
}

func TestSpreadPlansAgain(t *testing.T) {
	t.Parallel()
	b := &busy{changes: 1}
	p, err := newClient(t, serve(t, b)).Spread(t.Context())
	if err != nil || p.ID != "plan-2" {
		t.Errorf("%q was applied: %v", p.ID, err)
	}
}
