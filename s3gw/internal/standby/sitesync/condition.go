package sitesync

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar/placement/health"
)

const (
	// conditionFor is how long a stored condition is valid.
	conditionFor = time.Minute
	// compactionWait is how long FULL is only a warning if compaction can free space.
	compactionWait = time.Minute
)

// condition is the part of a profile that takes calls to find out. The job stores it for all gateways.
type condition struct {
	Checked, FullSince time.Time `json:",omitzero"`
	// Rejects is the health code with which the cluster rejects writes.
	Rejects string `json:",omitempty"`
	// Faults would fail other requests, and Warnings will do so unless somebody acts.
	Faults, Warnings []string `json:",omitempty"`
	// StoredBytes and UsableBytes are estimates for all classes together.
	StoredBytes, UsableBytes uint64 `json:",omitempty"`
}

// nextCondition returns the condition that follows from a new health status.
func nextCondition(was condition, status health.Status, now time.Time) condition {
	c := condition{Checked: now}
	for _, class := range status.Classes {
		c.StoredBytes += class.StoredBytes()
		c.UsableBytes += class.UsableBytes // classes may share their disks
	}
	c.StoredBytes = max(c.StoredBytes, status.Capacity.StoredBytes)
	c.UsableBytes = max(c.UsableBytes, status.Capacity.UsableBytes)
	for _, code := range status.Codes {
		switch code.Code {
		case health.Full:
			c.FullSince = cmp.Or(was.FullSince, now)
			if status.Room != nil && status.Room.ReclaimableBytes > 0 && now.Sub(c.FullSince) < compactionWait {
				c.Warnings = append(c.Warnings, "the standby is FULL until compaction frees space")
			} else {
				c.Rejects = code.Code
			}
		case health.StateDirFull, health.WritesRefused:
			c.Rejects = code.Code
		case health.NearFull, health.HTTPSCertificateEnds, health.CertificateEnds, health.AuthorityEnds:
			c.Warnings = append(c.Warnings, "the standby has "+code.Code+": "+strings.TrimSuffix(code.Summary, "."))
		}
	}
	c.Warnings = slices.Compact(c.Warnings) // several storage classes may be FULL
	for _, g := range status.Gateways {
		if !g.HTTPSExpires.IsZero() && g.HTTPSExpires.Before(now) {
			c.Faults = append(c.Faults, fmt.Sprintf("the HTTPS certificate of the standby's gateway %s has expired: renew tls-cert-file and tls-key-file there", g.Name))
			break
		}
	}
	return c
}

// keyServerFaults asks only a standby's key server, which no client may use for months.
func (s *Service) keyServerFaults(ctx context.Context) []string {
	if s.cfg.CheckKeys == nil || s.seen.Load().Role != standby {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	if err := s.cfg.CheckKeys(ctx); err != nil {
		cause, _, _ := strings.Cut(textOf(err), "\n")
		return []string{"the standby's key server fails (" + cause + "): check its token and keys"}
	}
	return nil
}

// at returns what is known of the condition at a time.
func (c condition) at(now time.Time) condition {
	if !c.Checked.IsZero() && now.Sub(c.Checked) > conditionFor {
		return condition{Faults: []string{"the standby's health is unknown: follow `ashlar status` there"}}
	}
	return c
}

// faults returns what would fail at a standby in this condition. If the primary rejects writes too, a
// switch-over makes that no worse.
func (c condition) faults(primary condition) []string {
	if c.Rejects == "" || primary.Rejects != "" {
		return c.Faults
	}
	advice := "follow `ashlar status` there"
	if c.Rejects == health.Full {
		advice = fullAdvice
	}
	return append([]string{"the standby's cluster rejects writes (" + c.Rejects + "): " + advice}, c.Faults...)
}
