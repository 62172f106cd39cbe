package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar/placement/topology"
)

// Service is what a service of the cluster reports about itself.
type Service struct {
	// Role is that of its certificate, if it had one: placement, storage or gateway. It is
	// empty for a rejected service of version 1, whose Name is its address.
	Role, Name string
	// Version of the build.
	Version string
	// Certificate is the validity of the service's certificate, and Authority that of the CA which
	// signed it. Both are zero without TLS.
	Certificate, Authority Term
	// TLSOptional is set by tls-mode = "prefer".
	TLSOptional bool
	Gateway     GatewayReport
	// Level is its release. Versions 1 to 3 report none.
	Level topology.Level
	// Machine is the physical machine that a host runs on; empty if that is not configured.
	Machine string
	// Kernel is the boot id of a host's kernel, and StateDrives are those of its state directory. They are empty
	// from version 6, and with assume-separate-hardware.
	Kernel      string
	StateDrives topology.Drives
	// WaitsForSpace is set while it cannot continue, because the volume of its state directory is full.
	WaitsForSpace bool
}

// Term is the time in which a certificate is valid.
type Term struct{ From, Until time.Time }

// Version says which services run a build.
type Version struct {
	Version string `json:"version"`
	// FeatureLevel tells builds apart that have the same Version.
	FeatureLevel topology.Level `json:"feature_level"`
	// Services are their names by role: placement, storage, gateway, or unknown.
	Services map[string][]string `json:"services"`
}

// role is how people call the services of a role.
type role struct{ role, noun string }

// unknown is the role of services that do not say theirs.
const unknown = "unknown"

// roles are listed in this order. Hosts need no noun before their names.
var roles = []role{{"storage", "host"}, {"placement", "placement member"}, {"gateway", "gateway"}, {unknown, "service"}}

func (s Service) String() string {
	i := slices.IndexFunc(roles, func(r role) bool { return r.role == s.Role })
	if i <= 0 {
		return s.Name
	}
	return roles[i].noun + " " + s.Name
}

func (v Version) count() (n int) {
	for _, names := range v.Services {
		n += len(names)
	}
	return n
}

// versions lists the builds that run, the most common first.
func versions(all []Service) (list []Version) {
	for _, s := range all {
		i := slices.IndexFunc(list, func(v Version) bool { return v.Version == s.Version && v.FeatureLevel == s.Level })
		if i < 0 {
			i, list = len(list), append(list, Version{Version: s.Version, FeatureLevel: s.Level, Services: map[string][]string{}})
		}
		role := cmp.Or(s.Role, unknown)
		list[i].Services[role] = append(list[i].Services[role], s.Name)
	}
	for _, v := range list {
		for role, names := range v.Services {
			slices.Sort(names)
			v.Services[role] = slices.Compact(names)
		}
	}
	slices.SortFunc(list, func(a, b Version) int {
		return cmp.Or(cmp.Compare(b.count(), a.count()), cmp.Compare(b.Version, a.Version), cmp.Compare(b.FeatureLevel, a.FeatureLevel))
	})
	return list
}

// versions raises that services run different builds.
func (r *raiser) versions() {
	all := r.st.Versions
	if len(all) < 2 {
		return
	}
	brief := map[string]bool{} // versions without the revision that they were built from
	for _, v := range all {
		brief[release(v.Version)] = true
	}
	said := make([]string, 0, len(all))
	for i, v := range all {
		name, where := cmp.Or(v.Version, "an older one"), "all others"
		if len(brief) == len(all) {
			name = release(name)
		}
		if slices.ContainsFunc(all, func(o Version) bool {
			return o.FeatureLevel != v.FeatureLevel && release(o.Version) == release(v.Version)
		}) {
			name += fmt.Sprintf(" (feature level %d)", v.FeatureLevel)
		}
		if i > 0 {
			where = v.where()
		}
		said = append(said, name+" on "+where)
	}
	said = append(said[1:], said[0])
	r.add(VersionsMixed, "", "upgrade where the older version runs, and restart its services", "Services run different versions: %s.", strings.Join(said, "; "))
	r.note()
}

func release(version string) string {
	name, _, _ := strings.Cut(version, "+")
	return name
}

// where names the services that run a version, or counts them if they are many.
func (v Version) where() string {
	var said []string
	for _, r := range roles {
		names := v.Services[r.role]
		switch n := len(names); {
		case n > perCodeMax:
			said = append(said, plural(n, r.noun))
		case n > 0:
			said = append(said, strings.TrimPrefix(plural(n, r.noun), fmt.Sprint(n, " "))+" "+strings.Join(names, ", "))
		}
	}
	return strings.Join(said, " and ")
}
