package plan

import (
	"fmt"
	"slices"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// Stop says whether hosts can be stopped together. Fields are only ever added.
type Stop struct {
	Hosts []string `json:"hosts"`
	// OK: every object stays readable, and PUTs are accepted.
	OK bool `json:"ok_to_stop"`
	// Reasons say why not.
	Reasons []string `json:"reasons"`
	// Survives is what the cluster survives now, and while they are stopped.
	Survives Change `json:"survives"`
}

// Stopping evaluates what happens if hosts are stopped now, with the placement members that
// run on them. An unknown name is Invalid.
func Stopping(m *topology.Map, f health.Facts, hosts, members []string) (Stop, error) {
	const op = "placement: ok to stop"
	s := Stop{Hosts: hosts, Reasons: []string{}}
	if len(hosts) == 0 {
		return s, ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("no host is named"))
	}
	stopped, up, zones := m.Clone(), 0, map[string]bool{}
	for _, name := range hosts {
		i := slices.IndexFunc(m.Hosts, func(h topology.Host) bool { return h.Name == name })
		if i < 0 {
			return s, ashlar.E(op, name, ashlar.Invalid, fmt.Errorf("there is no such host"))
		}
		if h := &stopped.Hosts[i]; h.State == topology.HostUp {
			h.State, zones[h.Zone] = topology.HostDown, true
			up++
		}
	}
	for i := range stopped.Disks {
		stopped.Disks[i].LastResort = false // a planned stop must not rely on a failed disk
	}
	now, after := health.Judge(m, f), health.Judge(stopped, f)
	s.Survives = Change{Now: now.Reads, After: after.Reads}
	because := func(holds bool, format string, args ...any) {
		if holds {
			s.Reasons = append(s.Reasons, fmt.Sprintf(format, args...))
		}
	}
	w := after.Worst
	because(f.Outdated, "the cluster map is outdated: run `ashlar recover`")
	because(w.Unreadable+w.Split > 0, "%d of %d placement groups would be unreadable", w.Unreadable+w.Split, len(m.Groups))
	because(w.NoMajority > 0, "%d of %d metadata shards would have no majority", w.NoMajority, len(m.Shards))
	because(w.Unwritable > 0, "too few disks would be left to accept PUTs")
	because(now.UnreadableStripes > 0, "some objects are unreadable already")
	// Of stripes that wait for repair only the worst tolerance is known, not their hosts.
	if r := f.RepairSurvives; r != nil && up > 0 {
		because(r.Hosts < up && r.Zones < len(zones), "stripes that wait for repair might become unreadable: wait until `ashlar status` shows no repairs")
		s.Survives.After = s.Survives.After.Worst(health.Survival{Disks: r.Disks - up, Hosts: r.Hosts - up, Zones: r.Zones - len(zones)})
	}
	because(f.Unchecked > 0 || f.Check.Pending, "the consistency check after the last change is not finished: `ashlar status` shows it")
	because(now.Verifying != nil && up > 0, "the last rebuild is still being verified: %v", now.Verifying)
	voting, leaving := 0, 0
	for _, member := range f.Members {
		voting += one(member.Voting)
		leaving += one(member.Voting && slices.Contains(members, member.Name))
	}
	because(leaving > 0 && voting-leaving <= len(f.Members)/2, "the placement quorum would lose its majority: %d of %d members would be left", voting-leaving, len(f.Members))
	s.OK = len(s.Reasons) == 0
	return s, nil
}
