package health

import (
	"cmp"
	"slices"
	"strings"

	"ashlar/placement/topology"
)

// tooOld reports whether a member runs, but could not lead if it were elected.
func (m Member) tooOld(of *topology.Map) bool { return m.Level != 0 && m.Level < of.MemberLevelMin() }

// levelMin returns the level that the service needs in this cluster. One of version 1 may be a gateway.
func (s Service) levelMin(m *topology.Map) topology.Level {
	switch s.Role {
	case "placement":
		return m.MemberLevelMin()
	case "storage":
		return m.HostLevelMin()
	}
	return m.GatewayLevelMin()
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
		upgraded := func(o Service) bool { return same(o) && o.FeatureLevel() > s.FeatureLevel() }
		if s.FeatureLevel() < s.levelMin(r.m) && !slices.ContainsFunc(r.old, same) && !slices.ContainsFunc(r.f.Services, upgraded) {
			r.old = append(r.old, s)
		}
	}
	for _, s := range gatewaysOf(r.f.Services) { // a member of version 4 admits them
		named := slices.ContainsFunc(r.old, func(o Service) bool { return o.Role == s.Role && o.Name == s.Name })
		if s.FeatureLevel() < r.m.Stored.GatewayLevelMin() && !named {
			r.old = append(r.old, s)
		}
	}
	slices.SortFunc(r.old, func(a, b Service) int { return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name)) })
	for _, s := range r.old[:min(len(r.old), r.linesMax)] {
		effect, stored := "is rejected", ""
		if s.Role == "placement" {
			effect = "cannot lead the quorum"
		} else if slices.Contains(r.f.Services, s) {
			effect = "fails requests"
		}
		if s.Role != "storage" && s.FeatureLevel() < r.m.Stored.GatewayLevelMin() {
			stored = " The metadata has " + r.m.Stored.String() + "."
		}
		r.add(ServiceTooOld, s.Name, upgradeAdvice(s), "%s runs version %d and %s: the cluster map needs version %d or later.%s",
			strings.ToUpper(s.noun()[:1])+s.noun()[1:]+" "+s.Name, s.FeatureLevel(), effect, s.levelMin(r.m), stored)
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
