package placement

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// groupsFit rejects a map that would be too large to store if its number of placement groups were
// multiplied by the factor.
func groupsFit(m *topology.Map, times int) error {
	bytes := 0
	for t := range m.TableCount() {
		bytes += times * m.TableLen() * groupBytes(m.Table(t).Width())
	}
	if bytes > groupsBytesMax {
		return ashlar.E("placement: config", "groups", ashlar.Invalid, fmt.Errorf(
			"%d placement groups of this width make a cluster map that is too large: %s, at most %s", times*len(m.Groups), health.Size(uint64(bytes)), health.Size(groupsBytesMax)))
	}
	return nil
}

// SetClass creates or changes a storage class.
func (s *service) SetClass(ctx context.Context, req *wire.SetClassRequest) (*wire.HostOrderReply, error) {
	const op = "placement: set class"
	var change state.ClassChange
	if err := json.Unmarshal(req.GetChange(), &change); err != nil {
		return nil, wire.Refuse(ashlar.Invalid, "%v", err)
	}
	return atLeader(ctx, s, op, wire.Maintenance_SetClass_FullMethodName, req, &req.Forwarded, forwardPlanTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		return hostCommandReply(sched.obeyOperator(ctx, s.record, change.Name, "the storage class gets "+change.String(), func(m *state.Machine) error {
			return m.SetClass(change, func(next *topology.Map) error { return groupsFit(next, 1) })
		}))
	})
}

// SetMedium overrules what hosts report as the medium of disks.
func (s *service) SetMedium(ctx context.Context, req *wire.SetMediumRequest) (*wire.HostOrderReply, error) {
	const op = "placement: set medium"
	return atLeader(ctx, s, op, wire.Maintenance_SetMedium_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		disks := wire.Numbers[topology.DiskNum](req.GetDisks())
		medium := topology.Medium(min(req.GetMedium(), 255))
		text := fmt.Sprintf("the medium of %d disks is set to %v", len(disks), medium)
		if medium == topology.MediumAny {
			text = fmt.Sprintf("the medium of %d disks is what their hosts report", len(disks))
		}
		return hostCommandReply(sched.obeyOperator(ctx, s.record, "", text, func(m *state.Machine) error { return m.SetMedium(disks, medium, req.GetAcceptLess()) }))
	})
}

// SetSettings changes settings that every release understands.
func (s *service) SetSettings(ctx context.Context, req *wire.SetSettingsRequest) (*wire.HostOrderReply, error) {
	return atLeader(ctx, s, "placement: set settings", wire.Maintenance_SetSettings_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		c := state.SettingsChange{
			BucketShards: int(req.GetBucketShards()), DownAfter: time.Duration(req.GetDownAfterNanos()), OutAfter: time.Duration(req.GetOutAfterNanos()),
		}
		return hostCommandReply(sched.obeyOperator(ctx, s.record, "", "settings are changed: "+c.String(), func(m *state.Machine) error { return m.SetSettings(c) }))
	})
}
