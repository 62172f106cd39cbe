package placement

import (
	"context"
	"fmt"
	"time"

	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// SetScrub records a scrub command in the map, where a host finds it also after a restart.
func (s *service) SetScrub(ctx context.Context, req *wire.SetScrubRequest) (*wire.HostOrderReply, error) {
	const op = "placement: scrub"
	return atLeader(ctx, s, op, wire.Disks_SetScrub_FullMethodName, req, &req.Forwarded, forwardPlanTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		v, err := sched.formed(op)
		if err != nil {
			return nil, err
		}
		disks, pause := wire.Numbers[topology.DiskNum](req.GetDisks()), time.Duration(req.GetPauseNanos())
		subject := fmt.Sprint(len(disks), " disks")
		if len(disks) == 1 && int(disks[0]) < len(v.m.Disks) {
			subject = v.m.Disks[disks[0]].Name
		}
		text := "the scrub is resumed"
		switch {
		case pause != 0:
			text = fmt.Sprintf("the scrub is paused for %v", pause)
		case req.GetStart():
			text = "a scrub is started"
		}
		return hostCommandReply(sched.obeyOperator(ctx, s.record, subject, text, func(m *state.Machine) error {
			return m.SetScrub(time.Now(), disks, req.GetStart(), pause)
		}))
	})
}
