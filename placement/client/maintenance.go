package client

import (
	"context"
	"errors"
	"time"

	"ashlar"
	"ashlar/placement/plan"
	"ashlar/placement/wire"
)

// OkToStop says whether hosts can be stopped together now.
func (c *Client) OkToStop(ctx context.Context, hosts []string) (s plan.Stop, err error) {
	const op = "placement: ok to stop"
	reply, err := orderVia(ctx, c, op, func(ctx context.Context, m member) (*wire.OkToStopReply, error) {
		return m.maintenance.OkToStop(ctx, &wire.OkToStopRequest{Hosts: hosts})
	})
	if err != nil {
		return s, err
	}
	return s, read(op, reply.GetStop(), &s)
}

// Maintain keeps hosts and their disks from being marked out for a duration from now. Zero
// ends that.
func (c *Client) Maintain(ctx context.Context, hosts []string, d time.Duration) (ashlar.Epoch, error) {
	return c.hostOrder(ctx, "placement: maintenance", func(ctx context.Context, m member) (*wire.HostOrderReply, error) {
		return m.maintenance.Maintain(ctx, &wire.MaintainRequest{Hosts: hosts, DurationNanos: int64(d)})
	})
}

// DeclareLost marks hosts that are down out at once. It is Denied if one is up, and without
// acceptDataLoss also if data is unreadable. Asking again is safe.
func (c *Client) DeclareLost(ctx context.Context, hosts []string, acceptDataLoss bool) (ashlar.Epoch, error) {
	return c.hostOrder(ctx, "placement: declare lost", func(ctx context.Context, m member) (*wire.HostOrderReply, error) {
		return m.maintenance.DeclareLost(ctx, &wire.DeclareLostRequest{Hosts: hosts, AcceptDataLoss: acceptDataLoss})
	})
}

// SetOutAfter sets how long a host may be down before it is marked out.
func (c *Client) SetOutAfter(ctx context.Context, d time.Duration) (ashlar.Epoch, error) {
	return c.hostOrder(ctx, "placement: set out-after", func(ctx context.Context, m member) (*wire.HostOrderReply, error) {
		return m.maintenance.SetOutAfter(ctx, &wire.SetOutAfterRequest{DurationNanos: int64(d)})
	})
}

func (c *Client) hostOrder(ctx context.Context, op string, call func(context.Context, member) (*wire.HostOrderReply, error)) (ashlar.Epoch, error) {
	reply, err := orderVia(ctx, c, op, call)
	if err == nil && reply.GetRejected() != "" {
		err = ashlar.E(op, "", ashlar.Denied, errors.New(reply.GetRejected()))
	}
	return ashlar.Epoch(reply.GetEpoch()), err
}
