package placement

import (
	"context"
	"time"

	"ashlar/placement/health"
	"ashlar/placement/wire"
)

// BackedUp records a backup in the history, by the leader's clock.
func (s *service) BackedUp(ctx context.Context, req *wire.BackedUpRequest) (*wire.BackedUpReply, error) {
	return atLeader(ctx, s, "placement: record backup", wire.Maintenance_BackedUp_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.BackedUpReply, error) {
		sched.past.Lock()
		defer sched.past.Unlock()
		b := &sched.past.Backups
		b.Last, b.MaxAge = time.Now().UTC().Truncate(time.Second), max(time.Duration(req.GetMaxAgeNanos()), 0)
		sched.past.changed = true
		return &wire.BackedUpReply{}, nil
	})
}

func (p *past) backups() health.Backups {
	p.Lock()
	defer p.Unlock()
	return p.Backups
}
