package placement

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/plan"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// current returns a map and the facts of the same moment, as status is computed from them.
// Unlike the status it is never cached.
func (s *scheduler) current(op string) (*view, error) {
	if _, err := s.formed(op); err != nil {
		return nil, err
	}
	v := new(*s.view.Load())
	v.facts.Now = time.Now()
	v.facts.Members, v.facts.Leader = s.members(v.facts.Now), s.m.cfg.Name
	return v, nil
}

// reportsWait bounds the wait for fresh reports. It exceeds the default of down-after.
const reportsWait = 5 * time.Second

// fresh is current, once every host and member has reported after the call began or counts as
// down. Before that, one that was stopped a moment ago still counts as up.
func (s *scheduler) fresh(ctx context.Context, op string) (v *view, complete bool, err error) {
	for began := time.Now(); ; ashlar.Sleep(ctx, tickEvery) {
		if v, err = s.current(op); err != nil {
			return nil, false, err
		}
		complete = !v.facts.OldestReport.Before(began) && s.votedSince(v.facts.Members, began)
		if complete || time.Since(began) > reportsWait || ctx.Err() != nil {
			return v, complete, nil
		}
	}
}

// votedSince reports whether the other members that count as voting have responded since then.
func (s *scheduler) votedSince(members []health.Member, then time.Time) bool {
	s.pings.Lock()
	defer s.pings.Unlock()
	return !slices.ContainsFunc(members, func(m health.Member) bool {
		return m.Voting && m.Name != s.m.cfg.Name && s.pings.voted[m.Name].Before(then)
	})
}

// OkToStop evaluates the cluster without the hosts.
func (s *service) OkToStop(ctx context.Context, req *wire.OkToStopRequest) (*wire.OkToStopReply, error) {
	const op = "placement: ok to stop"
	return atLeader(ctx, s, op, wire.Maintenance_OkToStop_FullMethodName, req, &req.Forwarded, forwardPlanTimeout, func(sched *scheduler) (*wire.OkToStopReply, error) {
		v, complete, err := sched.fresh(ctx, op)
		if err != nil {
			return nil, err
		}
		stop, err := plan.Stopping(v.m, v.facts, req.GetHosts(), membersOn(v.m, req.GetHosts(), s.m.rpcAddrs()))
		if err != nil {
			return nil, err
		}
		if !complete {
			stop.OK, stop.Reasons = false, append(stop.Reasons, "a host has stopped reporting, and is not marked down yet: ask again")
		}
		b, err := json.Marshal(stop)
		return &wire.OkToStopReply{Stop: b}, err
	})
}

// membersOn returns the placement members that share a name or an address with one of the hosts. A
// loopback address says nothing: an entire cluster may run there.
func membersOn(m *topology.Map, hosts []string, rpc map[string]string) (members []string) {
	machine := func(addr string) string {
		host, _, _ := net.SplitHostPort(addr)
		if host == "localhost" || net.ParseIP(host).IsLoopback() {
			return ""
		}
		return host
	}
	for name, addr := range rpc {
		at := machine(addr)
		if slices.ContainsFunc(m.Hosts, func(h topology.Host) bool {
			return slices.Contains(hosts, h.Name) && (h.Name == name || at != "" && (at == h.Name || at == machine(h.RPC)))
		}) {
			members = append(members, name)
		}
	}
	return members
}

// hostCommandReply turns the outcome of a command into a response. A rejection is no error of the
// call, so that it cannot be mistaken for a missing permission.
func hostCommandReply(epoch ashlar.Epoch, err error) (*wire.HostOrderReply, error) {
	if e := (*ashlar.Error)(nil); errors.As(err, &e) && e.Kind == ashlar.Denied && e.Err != nil {
		return &wire.HostOrderReply{Rejected: e.Err.Error()}, nil
	}
	return &wire.HostOrderReply{Epoch: uint64(epoch)}, err
}

// Maintain starts or ends a maintenance.
func (s *service) Maintain(ctx context.Context, req *wire.MaintainRequest) (*wire.HostOrderReply, error) {
	const op = "placement: maintenance"
	return atLeader(ctx, s, op, wire.Maintenance_Maintain_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		d, text := time.Duration(req.GetDurationNanos()), "maintenance ends"
		if d != 0 {
			text = fmt.Sprintf("maintenance begins, for %v", d)
		}
		return hostCommandReply(sched.obeyOperator(ctx, s.record, strings.Join(req.GetHosts(), ","), text, func(m *state.Machine) error {
			return m.Maintain(time.Now(), req.GetHosts(), d)
		}))
	})
}

// DeclareLost marks hosts out, unless their data cannot be rebuilt and the caller does not accept that.
func (s *service) DeclareLost(ctx context.Context, req *wire.DeclareLostRequest) (*wire.HostOrderReply, error) {
	const op = "placement: declare lost"
	return atLeader(ctx, s, op, wire.Maintenance_DeclareLost_FullMethodName, req, &req.Forwarded, forwardPlanTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		v, err := sched.current(op)
		if err != nil {
			return hostCommandReply(0, err)
		}
		st := health.Judge(v.m, v.facts)
		// A group that a move has split may have unreadable stripes that no data check has found yet.
		if !req.GetAcceptDataLoss() && (st.Worst.Unreadable+st.Worst.Split > 0 || st.Worst.NoMajority > 0 || st.UnreadableStripes > 0) {
			return &wire.HostOrderReply{Rejected: "some data is unreadable now and cannot be rebuilt from the hosts that are up (see `ashlar status`): " +
				"bring hosts back, or pass --accept-data-loss"}, nil
		}
		return hostCommandReply(sched.obeyOperator(ctx, s.record, strings.Join(req.GetHosts(), ","), "declared lost", func(m *state.Machine) error {
			return m.DeclareLost(time.Now(), req.GetHosts())
		}))
	})
}

// SetOutAfter changes the setting that the cluster was formed with.
func (s *service) SetOutAfter(ctx context.Context, req *wire.SetOutAfterRequest) (*wire.HostOrderReply, error) {
	return atLeader(ctx, s, "placement: set out-after", wire.Maintenance_SetOutAfter_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		d := time.Duration(req.GetDurationNanos())
		return hostCommandReply(sched.obeyOperator(ctx, s.record, "", fmt.Sprintf("hosts are marked out after %v", d), func(m *state.Machine) error { return m.SetOutAfter(d) }))
	})
}
