package alerter

// One outage raises many health codes. This file keeps them in one message, without hiding those that begin later.

import (
	"slices"
	"time"

	"ashlar/placement/health"
)

// consequences can follow from a host that is offline, some of them much later.
var consequences = []string{atRisk, health.ZoneDown, health.PartitionSuspected, health.GroupsNoDisk, health.MovesStalled,
	health.LayoutBroken, health.JournalBehind, health.ReplicasLagging, health.ReplicasNoHost, health.ReplicasTooFew}

// causesFirst orders two codes, so that a title names the server or the disk. The remedy of "WRITES_REFUSED"
// also refers to those "above".
func causesFirst(a, b string) int {
	last := append([]string{health.WritesRefused}, consequences...)
	return slices.Index(last, a) - slices.Index(last, b)
}

func (s *survey) warns(codes ...string) bool {
	return slices.ContainsFunc(codes, func(code string) bool { return s.warnings[code] })
}

// lacksHost reports whether a host is offline whose data has not been rebuilt.
func (s *survey) lacksHost() bool { return s.warns(health.HostDown, health.HostOut, health.ZoneDown) }

// followsOutage reports whether the offline hosts may be the only cause of a code.
func (s *survey) followsOutage(code string) bool {
	if code == atRisk && s.warns(health.DiskFailed, health.DiskSetBack, health.DiskLostData, health.DiskOverwritten) {
		return false
	}
	return s.lacksHost() && slices.Contains(consequences, code)
}

// unplannedOutage reports whether a host is offline without a maintenance.
func (s *survey) unplannedOutage() bool {
	return slices.ContainsFunc(s.Hosts, func(h health.Host) bool { return s.offline[h.Name] && !s.maintenance[h.Name] })
}

func (s *survey) allInMaintenance() bool {
	return len(s.maintenance) > 0 && len(s.maintenance) == len(s.Map.Hosts)
}

// explained reports whether a code adds nothing to another problem, or is expected during a maintenance.
func (s *survey) explained(c health.Code) bool {
	switch c.Code {
	case health.DiskDraining, health.ZoneDown:
		return true
	case health.PartitionSuspected, health.ReplicasNoHost:
		return s.lacksHost()
	case health.HostDown, health.HostOut:
		return s.maintenance[c.Subject]
	case health.QuorumDegraded:
		return s.maintenance[c.Subject] || s.offline[c.Subject]
	case gatewayDown:
		return s.maintenance[c.Subject] || s.offline[c.Subject] && len(s.Status.Gateways) > 0
	case health.NoGateway:
		return len(s.expected) > 0 || s.allInMaintenance() // GATEWAY_DOWN names each expected one
	case health.QuorumLost:
		return s.allInMaintenance()
	case health.GroupsUnreadable, health.StripesUnreadable, health.ShardsUnavailable, health.WritesRefused, health.JournalBehind:
		return s.lacksHost() && s.allInMaintenance()
	case health.GroupsNoDisk, health.LayoutBroken:
		if !s.lacksHost() {
			return s.warns(health.DiskFailed) // its replacement ends them
		}
	case health.MovesStalled:
		if s.warns(health.GroupsNoDisk) {
			return true
		}
	}
	return s.followsOutage(c.Code) && !s.unplannedOutage()
}

// warningDelay waits a little longer for a host that is marked out as the delay ends. Then its message also
// says whether the data can be rebuilt.
func (s *survey) warningDelay() time.Duration {
	if !s.lacksHost() || s.Map == nil || s.Map.Settings.OutAfter > s.delay {
		return s.delay
	}
	return max(s.delay, s.Map.Settings.OutAfter+s.delay/10)
}

// mayBeReboot reports whether hosts are offline without a maintenance, but none is muted or has been offline for its delay.
func (l *ledger) mayBeReboot(s *survey) bool {
	return s.unplannedOutage() && !slices.ContainsFunc(s.problems, func(p problem) bool {
		offline := p.Code == health.HostDown || p.Code == health.HostOut
		return offline && (p.muted || l.Watched[p.key].Rank > 0)
	})
}
