package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ashlar"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// A command outlasts an election: it is repeated after electionPause, for up to electionPatience.
const (
	electionPause    = 250 * time.Millisecond
	electionPatience = 10 * time.Second
)

// command sends an operator's command to the leader through any member, and allows the time that a
// plan or an election takes. A member's error message is meant for people, and is passed on unchanged.
func command[Req, T any](ctx context.Context, c *Client, op string, call method[Req, T], req Req) (T, error) {
	for begun, repeated := time.Now(), false; ; repeated = true {
		var leaderless atomic.Bool
		ask := func(m member, ctx context.Context, req Req, opts ...grpc.CallOption) (T, error) {
			reply, err := call(m, ctx, req, opts...)
			if wire.IsLeaderless(err) {
				leaderless.Store(true)
			}
			return reply, err
		}
		reply, err := commandAfter(ctx, c, op, mapTimeout, mapHedgeAfter, ask, req)
		if repeated && refused(err) {
			return reply, fmt.Errorf("%w (the command was repeated during an election, so its first try may have succeeded)", err)
		}
		if !leaderless.Load() || !ashlar.Is(err, ashlar.Unavailable) || time.Since(begun) > electionPatience || ashlar.Sleep(ctx, electionPause) != nil {
			return reply, err
		}
	}
}

// commandAfter asks each member once, with a timeout, and the next one after a time.
func commandAfter[Req, T any](ctx context.Context, c *Client, op string, timeout, after time.Duration, call method[Req, T], req Req) (T, error) {
	reply, _, err := hedgeWithin(ctx, c, op, 0, timeout, after, call, req)
	if e := (*ashlar.Error)(nil); errors.As(err, &e) && e.Err != nil {
		said := status.Convert(e.Err)
		if said.Code() == codes.Unimplemented {
			return reply, ashlar.E(op, "", ashlar.Unavailable, errors.New("the placement quorum is of an older release: upgrade it first"))
		}
		return reply, ashlar.E(op, "", e.Kind, errors.New(strings.TrimPrefix(said.Message(), op+": ")))
	}
	return reply, err
}

// Plan says what would move if the data were spread evenly over all disks.
func (c *Client) Plan(ctx context.Context) (p plan.Plan, err error) {
	const op = "placement: plan"
	reply, err := command(ctx, c, op, member.Plan, &wire.PlanRequest{})
	return decode[plan.Plan](op, reply.GetPlan(), err)
}

// Apply carries a plan out and returns the epoch in which the positions have their new disks. Asking
// again is safe. It is Stale if the cluster would now make another plan.
func (c *Client) Apply(ctx context.Context, id string) (ashlar.Epoch, error) {
	const op = "placement: apply"
	reply, err := command(ctx, c, op, member.Apply, &wire.ApplyRequest{Id: id})
	if err == nil && reply.GetStale() != "" {
		err = ashlar.E(op, id, ashlar.Stale, errors.New(reply.GetStale()))
	}
	return ashlar.Epoch(reply.GetEpoch()), err
}

// The pauses after a plan has become outdated, and how often Spread plans again.
const (
	spreadPause = time.Second
	spreadTries = 60
)

// Spread plans and applies the plan. While a repair or somebody else moves data, a plan can be
// outdated when it is applied: Spread then plans again. With fewer disks than pieces there is no plan, and the
// leader fills the new disks by itself.
func (c *Client) Spread(ctx context.Context) (p plan.Plan, err error) {
	for range spreadTries {
		p, err = c.Plan(ctx)
		if ashlar.Is(err, ashlar.Invalid) {
			return plan.Plan{}, nil
		}
		if err != nil || p.ID == "" {
			return p, err
		}
		if _, err = c.Apply(ctx, p.ID); !ashlar.Is(err, ashlar.Stale) {
			return p, err
		}
		if ashlar.Sleep(ctx, spreadPause) != nil {
			return p, context.Cause(ctx)
		}
	}
	return p, err
}

// Drain gives the positions of disks to other disks. The epoch is 0 if that was rejected, and the
// response says why. With acceptLess it continues even if the cluster tolerates fewer failures
// afterwards.
func (c *Client) Drain(ctx context.Context, disks []topology.DiskNum, acceptLess bool) (d plan.Drain, epoch ashlar.Epoch, err error) {
	const op = "placement: drain"
	reply, err := command(ctx, c, op, member.Drain, &wire.DrainRequest{Disks: wire.Numbers[uint32](disks), AcceptLess: acceptLess})
	d, err = decode[plan.Drain](op, reply.GetDrain(), err)
	return d, ashlar.Epoch(reply.GetEpoch()), err
}

// CancelDrain lets disks keep the positions that they still have, and receive new ones.
func (c *Client) CancelDrain(ctx context.Context, disks []topology.DiskNum) (ashlar.Epoch, error) {
	reply, err := command(ctx, c, "placement: drain", member.Drain, &wire.DrainRequest{Disks: wire.Numbers[uint32](disks), Cancel: true})
	return ashlar.Epoch(reply.GetEpoch()), err
}

// ClearDisk resets the error counts and the state of a disk, and ends its automatic drain. A dead or missing
// disk that nothing needs leaves the cluster. Asking again is safe.
func (c *Client) ClearDisk(ctx context.Context, disk topology.DiskNum) (ashlar.Epoch, error) {
	return hostCommand(ctx, c, "placement: clear disk", member.ClearDisk, &wire.ClearDiskRequest{Disk: uint32(disk)})
}

// RemoveHost takes a host that is permanently gone out of the map, so that its name may be used again.
// One that is still needed is Denied, with what to do. Asking again is safe.
func (c *Client) RemoveHost(ctx context.Context, name string) (ashlar.Epoch, error) {
	const op = "placement: remove host"
	reply, err := command(ctx, c, op, member.RemoveHost, &wire.RemoveHostRequest{Name: name})
	if err == nil && reply.GetRefused() != "" {
		err = ashlar.E(op, name, ashlar.Denied, errors.New(reply.GetRefused()))
	}
	return ashlar.Epoch(reply.GetEpoch()), err
}

// Moves reports the data that is moving to other disks, and which disks may be pulled.
func (c *Client) Moves(ctx context.Context) (m plan.Moves, err error) {
	const op = "placement: moves"
	reply, err := command(ctx, c, op, member.Moves, &wire.MovesRequest{})
	return decode[plan.Moves](op, reply.GetMoves(), err)
}

// PauseMoves pauses or resumes the moves of pieces that no stripe lacks.
func (c *Client) PauseMoves(ctx context.Context, paused bool) (ashlar.Epoch, error) {
	return c.setMoves(ctx, &wire.SetMovesRequest{Paused: &paused})
}

// SetMoveBytes sets what each host may read and write in a second for moves and repairs;
// 0 is its default.
func (c *Client) SetMoveBytes(ctx context.Context, bytes uint64) (ashlar.Epoch, error) {
	return c.setMoves(ctx, &wire.SetMovesRequest{Bytes: &bytes})
}

func (c *Client) setMoves(ctx context.Context, req *wire.SetMovesRequest) (ashlar.Epoch, error) {
	reply, err := command(ctx, c, "placement: set moves", member.SetMoves, req)
	return ashlar.Epoch(reply.GetEpoch()), err
}

// decode reads the JSON of a reply, unless its call has failed.
func decode[T any](op string, b []byte, failed error) (v T, err error) {
	if failed != nil {
		return v, failed
	}
	if err := json.Unmarshal(b, &v); err != nil {
		return v, ashlar.E(op, "", ashlar.Corrupt, err)
	}
	return v, nil
}
