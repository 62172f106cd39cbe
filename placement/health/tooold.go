package health

import (
	"cmp"
	"slices"
	"strings"

	"ashlar/placement/topology"
)

// tooOld reports whether a member runs, but could not lead if it were elected.
func (m Member) tooOld(of *topology.Map) bool { return m.Level != 0 && m.Level < of.Stored.LevelMin() }

// LevelMin returns the level that the service needs in a cluster with these formats.
func (s Service) LevelMin(stored topology.StoredFormats) topology.Level {
	if s.Role == "storage" {
		return stored.HostLevelMin()
	}
	return stored.LevelMin()
}

// tooOld raises the services whose release cannot use the cluster map or the metadata.
func (r *raiser) tooOld() {
	for _, m := range r.f.Members {
		if m.tooOld(r.m) {
			r.old = append(r.old, Service{Role: "placement", Name: m.Name, Level: m.Level})
		}
	}
	for _, s := range r.f.Rejected {
		same := func(o Service) bool { return o.Role == s.Role && o.Name == s.Name }
		upgraded := func(o Service) bool { return same(o) && o.Level > s.Level }
		if s.Level < s.LevelMin(r.m.Stored) && !slices.ContainsFunc(r.old, same) && !slices.ContainsFunc(r.f.Services, upgraded) {
			r.old = append(r.old, s)
		}
	}
	slices.SortFunc(r.old, func(a, b Service) int { return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name)) })
	for _, s := range r.old[:min(len(r.old), r.linesMax)] {
		who, effect := strings.ToUpper(s.noun()[:1])+s.noun()[1:]+" "+s.Name, "is rejected"
		if s.Role == "placement" {
			effect = "cannot lead the quorum"
		}
		if s.Level < topology.LevelMin {
			r.add(ServiceTooOld, s.Name, upgradeAdvice(s), "%s runs a release before version %d, and %s.", who, topology.LevelMin, effect)
		} else {
			r.add(ServiceTooOld, s.Name, upgradeAdvice(s), "%s runs version %d and %s: the metadata has %v.", who, s.Level, effect, r.m.Stored.OfThisRelease())
		}
	}
	if more := len(r.old) - r.linesMax; more > 0 {
		r.add(ServiceTooOld, "", "install the newer release on all servers, and restart their services", "… and %s more.", plural(more, "service"))
	}
}

func (s Service) noun() string {
	if i := slices.IndexFunc(roles, func(r role) bool { return r.role == s.Role }); i >= 0 {
		return roles[i].noun
	}
	return "service"
}

func upgradeAdvice(s Service) string {
	if s.Level < topology.LevelMin {
		return topology.UpgradeAdvice
	}
	unit := map[string]string{"storage": "ashlar-daemon", "placement": "ashlar-placement", "gateway": "ashlar-gateway"}[s.Role]
	return "install the newer release on " + s.Name + ", and restart " + cmp.Or(unit, "its services")
}

// adviseUpgrade replaces the advice of the codes that a service which is too old has caused: they
// would send the operator to the power supply or to a recovery.
func (r *raiser) adviseUpgrade() {
	for i, c := range r.out {
		cause := slices.IndexFunc(r.old, func(s Service) bool {
			if s.Role == "placement" {
				return c.Code == QuorumLost
			}
			h := slices.IndexFunc(r.m.Hosts, func(h topology.Host) bool { return s.Role == "storage" && h.Name == s.Name })
			return h >= 0 && ((c.Code == HostDown || c.Code == HostOut) && c.Subject == s.Name ||
				c.Code == ZoneDown && c.Subject == r.m.Hosts[h].Zone ||
				c.Code == PartitionSuspected && slices.Contains(r.f.Suspected, s.Name))
		})
		if cause >= 0 {
			r.out[i].Next = upgradeAdvice(r.old[cause])
		}
	}
}
