package placement

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/connectivity"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/plan"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// forwardPlanTimeout bounds a call that is passed on to the leader and makes a plan there:
// that takes seconds in the largest clusters.
const forwardPlanTimeout = 25 * time.Second

// atLeader runs do if this member has the scheduler, and otherwise forwards the call to the leader.
// Forwarded is the field of req that keeps it from being forwarded twice.
func atLeader[Reply any](ctx context.Context, s *service, op, method string, req proto.Message, forwarded *bool, timeout time.Duration,
	do func(*scheduler) (*Reply, error)) (*Reply, error) {
	if sched := s.m.sched.Load(); sched != nil {
		reply, err := do(sched)
		if err != nil {
			return nil, wire.Status(err)
		}
		return reply, nil
	}
	leader, err := s.leader(op, *forwarded)
	if err != nil {
		return nil, wire.Status(err)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	*forwarded = true
	reply := new(Reply)
	if err := leader.Invoke(s.record.forward(ctx), method, req, reply); err != nil {
		if ctx.Err() != nil || leader.GetState() != connectivity.Ready {
			err = wire.Status(ashlar.E(op, s.m.cfg.Name, ashlar.Unavailable, wire.ErrLeaderSilent))
		}
		return nil, err
	}
	return reply, nil
}

// newest returns the map that watchers already have, with the facts that the machine knows. The view
// of Status follows a moment later.
func (s *scheduler) newest() *view { return &view{m: s.m.Map(), facts: s.view.Load().facts} }

// formed is newest, if there is a group table.
func (s *scheduler) formed(op string) (*view, error) {
	v := s.newest()
	if !v.m.Formed() {
		return nil, ashlar.E(op, "", ashlar.Denied, fmt.Errorf("the cluster is not formed yet: `ashlar status` says what it waits for"))
	}
	return v, nil
}

// Plan makes a plan on the goroutine of the call, so that the scheduler continues meanwhile.
func (s *service) Plan(ctx context.Context, req *wire.PlanRequest) (*wire.PlanReply, error) {
	const op = "placement: plan"
	return atLeader(ctx, s, op, wire.Placement_Plan_FullMethodName, req, &req.Forwarded, forwardPlanTimeout, func(sched *scheduler) (*wire.PlanReply, error) {
		v, err := sched.formed(op)
		if err != nil {
			return nil, err
		}
		p, err := plan.Make(v.m, v.facts)
		if err != nil {
			return nil, err
		}
		b, err := json.Marshal(p)
		return &wire.PlanReply{Plan: b}, err
	})
}

// Apply makes the plan again and hands it to the machine if it is the same.
func (s *service) Apply(ctx context.Context, req *wire.ApplyRequest) (*wire.ApplyReply, error) {
	const op = "placement: apply"
	return atLeader(ctx, s, op, wire.Placement_Apply_FullMethodName, req, &req.Forwarded, forwardPlanTimeout, func(sched *scheduler) (*wire.ApplyReply, error) {
		v, err := sched.formed(op)
		if err != nil {
			return nil, err
		}
		if epoch := plan.Applied(v.m, req.GetId()); epoch != 0 {
			return &wire.ApplyReply{Epoch: uint64(epoch)}, nil
		}
		p, err := plan.Make(v.m, v.facts)
		if err != nil {
			return nil, err
		}
		if p.ID != req.GetId() {
			return &wire.ApplyReply{Stale: "the cluster has changed since it was made, or it was carried out"}, nil
		}
		epoch, err := sched.obeyOperator(ctx, s.record, "", fmt.Sprintf("%s is applied: %d positions in placement groups move to other disks", p.ID, p.Seats), func(m *state.Machine) error { return m.Give(v.m, p.Changes) })
		if ashlar.Is(err, ashlar.Stale) {
			return &wire.ApplyReply{Stale: "the cluster has changed since it was made"}, nil
		}
		return &wire.ApplyReply{Epoch: uint64(epoch)}, err
	})
}

// Drain checks whether the drain is safe before the machine gets it.
func (s *service) Drain(ctx context.Context, req *wire.DrainRequest) (*wire.DrainReply, error) {
	const op = "placement: drain"
	return atLeader(ctx, s, op, wire.Placement_Drain_FullMethodName, req, &req.Forwarded, forwardPlanTimeout, func(sched *scheduler) (*wire.DrainReply, error) {
		v, err := sched.formed(op)
		if err != nil {
			return nil, err
		}
		var disks []topology.DiskNum
		for _, n := range req.GetDisks() {
			if int(n) >= len(v.m.Disks) {
				return nil, ashlar.E(op, fmt.Sprint("disk ", n), ashlar.Invalid, fmt.Errorf("there is no such disk"))
			}
			disks = append(disks, topology.DiskNum(n))
		}
		reply := &wire.DrainReply{}
		var shown []layout.Change
		if !req.GetCancel() {
			d := plan.Empty(v.m, v.facts, disks)
			if reply.Drain, err = json.Marshal(d); err != nil {
				return nil, err
			}
			if d.Refused != "" || d.Less && !req.GetAcceptLess() {
				return reply, nil
			}
			shown = d.Changes
		}
		subject, text := drainEvent(v.m, disks, req.GetCancel())
		epoch, err := sched.obeyOperator(ctx, s.record, subject, text, func(m *state.Machine) error {
			if err := m.Drain(disks, !req.GetCancel()); err != nil {
				return err
			}
			m.FollowDrain(v.m, shown)
			return nil
		})
		reply.Epoch = uint64(epoch)
		return reply, err
	})
}

// drainEvent describes a drain command for the history.
func drainEvent(m *topology.Map, disks []topology.DiskNum, cancel bool) (subject, text string) {
	text = "to be emptied"
	if cancel {
		text = "not to be emptied any more"
	}
	var names []string
	for _, n := range disks {
		names = append(names, m.Disks[n].Name)
	}
	if len(names) == 1 {
		return names[0], "the disk is " + text
	}
	return "", fmt.Sprintf("%d disks are %s: %s", len(names), text, strings.Join(names, ", "))
}

// ClearDisk records in the map that an operator has cleared the errors of a disk.
func (s *service) ClearDisk(ctx context.Context, req *wire.ClearDiskRequest) (*wire.HostOrderReply, error) {
	const op = "placement: clear disk"
	return atLeader(ctx, s, op, wire.Disks_ClearDisk_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		v, err := sched.formed(op)
		if err != nil {
			return nil, err
		}
		n := topology.DiskNum(req.GetDisk())
		if int(n) >= len(v.m.Disks) {
			return nil, ashlar.E(op, fmt.Sprint("disk ", n), ashlar.Invalid, fmt.Errorf("there is no such disk"))
		}
		return hostCommandReply(sched.obeyOperator(ctx, s.record, v.m.Disks[n].Name, "the disk's errors are cleared", func(m *state.Machine) error { return m.ClearDisk(time.Now(), n) }))
	})
}

// RemoveHost lets the machine check the command, because all that it needs to know is in the map.
func (s *service) RemoveHost(ctx context.Context, req *wire.RemoveHostRequest) (*wire.RemoveHostReply, error) {
	return atLeader(ctx, s, "placement: remove host", wire.Placement_RemoveHost_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.RemoveHostReply, error) {
		if r := req.GetRevoke(); r != nil {
			return sched.revoke(ctx, s.record, r)
		}
		reply, err := hostCommandReply(sched.obeyOperator(ctx, s.record, req.GetName(), "the host is removed", func(m *state.Machine) error { return m.RemoveHost(req.GetName()) }))
		return &wire.RemoveHostReply{Epoch: reply.GetEpoch(), Refused: reply.GetRejected()}, err
	})
}

// Moves reports what the map and the hosts say.
func (s *service) Moves(ctx context.Context, req *wire.MovesRequest) (*wire.MovesReply, error) {
	return atLeader(ctx, s, "placement: moves", wire.Placement_Moves_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.MovesReply, error) {
		v := sched.newest()
		b, err := json.Marshal(plan.Moving(v.m, v.facts))
		return &wire.MovesReply{Moves: b}, err
	})
}

// moveBytesMin is the lowest budget that may be set. Repairs share it, and must finish.
const moveBytesMin = ashlar.MiB

// movesEvent describes a command about moves for the history.
func movesEvent(req *wire.SetMovesRequest) string {
	var said []string
	if req.Paused != nil {
		said = append(said, map[bool]string{true: "moves are paused", false: "moves are resumed"}[req.GetPaused()])
	}
	if n := req.GetBytes(); n > 0 {
		said = append(said, "moves and rebuilds may use "+health.Size(n)+"/s on each host")
	} else if req.Bytes != nil {
		said = append(said, "moves and rebuilds take what clients leave")
	}
	return strings.Join(said, "; ")
}

// SetMoves changes what the request names and leaves the rest.
func (s *service) SetMoves(ctx context.Context, req *wire.SetMovesRequest) (*wire.SetMovesReply, error) {
	if n := req.GetBytes(); n != 0 && n < moveBytesMin {
		return nil, wire.Refuse(ashlar.Invalid, "%d bytes in a second are too few for repairs, which share them: want 1MiB or more", n)
	}
	return atLeader(ctx, s, "placement: set moves", wire.Placement_SetMoves_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.SetMovesReply, error) {
		epoch, err := sched.obeyOperator(ctx, s.record, "", movesEvent(req), func(m *state.Machine) error {
			now := m.Map().Settings
			if req.Bytes != nil {
				now.MoveBytes = req.GetBytes()
			}
			if req.Paused != nil {
				now.MovesPaused = req.GetPaused()
			}
			m.SetMoves(now.MoveBytes, now.MovesPaused)
			return nil
		})
		return &wire.SetMovesReply{Epoch: uint64(epoch)}, err
	})
}
