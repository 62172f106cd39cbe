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
		b.Last = time.Now().UTC().Truncate(time.Second)
		if maxAge := time.Duration(req.GetMaxAgeNanos()); maxAge > 0 { // or the previous limit stays
			b.MaxAge = maxAge
		}
		sched.past.changed = true
		return &wire.BackedUpReply{}, nil
	})
}

func (p *past) backups() health.Backups {
	p.Lock()
	defer p.Unlock()
	return p.Backups
}
