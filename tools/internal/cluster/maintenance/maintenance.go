// Package maintenance takes hosts out of service, for a time or permanently.
//
// It turns names of hosts, racks and zones into hosts, holds off their rebuild, removes them, and
// says what holds afterwards. Whether that is safe is decided by the placement quorum, not here.
// The host and rack commands call it; package rebalance empties disks.
package maintenance

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/plan"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/cluster/rebalance"
)

// Select returns the sorted names of some hosts, and of those in some racks and zones.
func Select(m *topology.Map, names, racks, zones []string) (hosts []string, err error) {
	for _, kind := range []struct {
		noun  string
		names []string
		of    func(topology.Host) string
	}{
		{"host", names, func(h topology.Host) string { return h.Name }},
		{"rack", racks, func(h topology.Host) string { return h.Zone + "/" + h.Rack }},
		{"zone", zones, func(h topology.Host) string { return h.Zone }},
	} {
		var known []string
		for _, h := range m.Hosts {
			known = append(known, kind.of(h))
			if slices.Contains(kind.names, kind.of(h)) {
				hosts = append(hosts, h.Name)
			}
		}
		slices.Sort(known)
		for _, name := range kind.names {
			if !slices.Contains(known, name) {
				return nil, fmt.Errorf("no %s %q: there are %s", kind.noun, name, ui.Some(slices.Compact(known)))
			}
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts), nil
}

// StopText says whether hosts can be stopped.
func StopText(s plan.Stop) string {
	if s.OK {
		return fmt.Sprintf("OK to stop %s.\n  survives   %s, then %s\n", ui.Some(s.Hosts), rebalance.Survives(s.Survives.Now), rebalance.Survives(s.Survives.After))
	}
	return fmt.Sprintf("Do not stop %s now:\n  %s\n", ui.Some(s.Hosts), strings.Join(s.Reasons, "\n  "))
}

// Result is the response of the maintenance commands with --json.
type Result struct {
	Hosts []string     `json:"hosts"`
	Epoch ashlar.Epoch `json:"epoch"`
	// Until is missing when the maintenance was ended.
	Until time.Time `json:"until,omitzero"`
	// Out are the selected hosts whose rebuild had begun already.
	Out []string `json:"already_out,omitempty"`
	// Stop is the response of ok-to-stop.
	Stop *plan.Stop `json:"stop,omitempty"`
}

// Set holds off the rebuild of hosts for d, or ends that if d is 0. C has a map.
func Set(ctx context.Context, c *placement.Client, hosts []string, d time.Duration) (r Result, err error) {
	if r.Epoch, err = c.Maintain(ctx, hosts, d); err != nil || d == 0 {
		r.Hosts = hosts
		return r, err
	}
	// The end is by the leader's clock, so it is read from the map.
	for c.Map().Epoch < r.Epoch {
		if err := c.Refresh(ctx); err != nil {
			return r, err
		}
	}
	for _, h := range c.Map().Hosts {
		switch {
		case !slices.Contains(hosts, h.Name):
		case h.State == topology.HostOut:
			r.Out = append(r.Out, h.Name)
		default:
			r.Hosts, r.Until = append(r.Hosts, h.Name), h.Maintenance
		}
	}
	stop, err := c.OkToStop(ctx, hosts)
	r.Stop = &stop
	return r, err
}

// Text is for people.
func (r Result) Text() string {
	if r.Stop == nil {
		return ui.Some(r.Hosts) + ": maintenance ended.\n"
	}
	text := fmt.Sprintf("%s: in maintenance until %s UTC.\n", ui.Some(r.Hosts), r.Until.UTC().Format(time.DateTime))
	if len(r.Out) > 0 {
		text += ui.Some(r.Out) + ": already marked out; the rebuild continues.\n"
	}
	return text + StopText(*r.Stop)
}

// ParseHold reads how long a rebuild is held off.
func ParseHold(s string) (time.Duration, error) {
	d, err := ui.ParseDuration(s)
	if err != nil || d <= 0 || d > state.MaintenanceMax {
		return 0, exit.Errorf(exit.Usage, "duration %q: want a number and a unit, for example 30m or 2h, and at most %dd", s, state.MaintenanceMax/(24*time.Hour))
	}
	return d, nil
}

// Removed is the response of `ashlar host remove --json`.
type Removed struct {
	Host string `json:"host"`
	// Epoch is that of a map without it.
	Epoch ashlar.Epoch `json:"epoch"`
	// Found is false if the map had no host of that name.
	Found bool `json:"found"`
}

// Remove removes a host, and returns a text for people too. Q has the map of a formed cluster.
func Remove(ctx context.Context, q *connect.Quorum, host string) (r Removed, text string, err error) {
	before := q.Map()
	var names []string
	for _, h := range before.Hosts {
		names = append(names, h.Name)
	}
	r, text = Removed{Host: host, Found: slices.Contains(names, host)}, host+" is removed.\n"
	switch r.Epoch, err = q.RemoveHost(ctx, host); {
	case err != nil:
		return r, "", exit.RejectedIf(err, ashlar.Denied)
	case !r.Found:
		text = fmt.Sprintf("There is no host %s: the cluster has %s.\n", host, ui.Some(names))
	case q.Identity != nil:
		_ = q.Refresh(ctx) // without the new map, the text does not claim the revocation
		text += accessAfterRemoval(before, q.Map(), host)
	}
	return r, text, nil
}

// accessAfterRemoval says which access a removed host has lost, and what is left to do.
func accessAfterRemoval(before, after *topology.Map, host string) string {
	name := before.Hosts[slices.IndexFunc(before.Hosts, func(h topology.Host) bool { return h.Name == host })].CertificateName()
	text := fmt.Sprintf("Its storage certificate is NOT known to be revoked. Run `ashlar cert revoke --role storage %s` once all placement members are upgraded.\n", name)
	if i := slices.IndexFunc(after.Hosts, func(h topology.Host) bool { return h.Name != host && h.CertificateName() == name }); i >= 0 {
		text = fmt.Sprintf("Its storage certificate is NOT revoked, because host %s uses one of the same name. Give that host a certificate of its own name, "+
			"then run `ashlar cert revoke --role storage %s`.\n", after.Hosts[i].Name, name)
	} else if slices.ContainsFunc(after.Revoked, func(r topology.Revocation) bool {
		return r.Role == string(wire.RoleStorage) && r.Name == name && !slices.Contains(before.Revoked, r)
	}) {
		text = "Its storage certificate is revoked.\n"
	}
	return text + "If the server also had a gateway or operator certificate, revoke that with `ashlar cert revoke`.\n" +
		"If it was a placement member, it has the CA's key: erase its system disk or rotate the CA (docs/tasks/security.md).\n"
}
