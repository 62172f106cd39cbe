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
	reply, err := command(ctx, c, op, member.OkToStop, &wire.OkToStopRequest{Hosts: hosts})
	return decode[plan.Stop](op, reply.GetStop(), err)
}

// OkToStopNow does not wait for an election, for a caller that must learn soon that there is no quorum.
func (c *Client) OkToStopNow(ctx context.Context, hosts []string) (s plan.Stop, err error) {
	const op = "placement: ok to stop"
	reply, err := commandAfter(ctx, c, op, mapTimeout, mapHedgeAfter, member.OkToStop, &wire.OkToStopRequest{Hosts: hosts})
	return decode[plan.Stop](op, reply.GetStop(), err)
}

// Maintain keeps hosts and their disks from being marked out for a duration from now. Zero
// ends that.
func (c *Client) Maintain(ctx context.Context, hosts []string, d time.Duration) (ashlar.Epoch, error) {
	return hostCommand(ctx, c, "placement: maintenance", member.Maintain, &wire.MaintainRequest{Hosts: hosts, DurationNanos: int64(d)})
}

// DeclareLost marks hosts that are down out at once. It is Denied if one is up, and without
// acceptDataLoss also if data is unreadable. Asking again is safe.
func (c *Client) DeclareLost(ctx context.Context, hosts []string, acceptDataLoss bool) (ashlar.Epoch, error) {
	return hostCommand(ctx, c, "placement: declare lost", member.DeclareLost, &wire.DeclareLostRequest{Hosts: hosts, AcceptDataLoss: acceptDataLoss})
}

// SetOutAfter sets how long a host may be down before it is marked out.
func (c *Client) SetOutAfter(ctx context.Context, d time.Duration) (ashlar.Epoch, error) {
	return hostCommand(ctx, c, "placement: set out-after", member.SetOutAfter, &wire.SetOutAfterRequest{DurationNanos: int64(d)})
}

func hostCommand[Req any](ctx context.Context, c *Client, op string, call method[Req, *wire.HostOrderReply], req Req) (ashlar.Epoch, error) {
	reply, err := command(ctx, c, op, call, req)
	if err == nil && reply.GetRejected() != "" {
		err = ashlar.E(op, "", ashlar.Denied, errors.New(reply.GetRejected()))
	}
	return ashlar.Epoch(reply.GetEpoch()), err
}
