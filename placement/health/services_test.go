package health

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

const testDay = 24 * time.Hour

var testCode = ashlar.Code{K: 4, M: 2}

// served gives the hosts, members and gateways of a cluster a version, and certificates that were
// issued a month before noon.
func served(m *topology.Map, version string) Facts {
	f := facts("p2")
	f.Now = noon
	add := func(role, name string) {
		f.Services = append(f.Services, Service{Role: role, Name: name, Version: version, Level: topology.CurrentLevel(),
			Certificate: Term{noon.Add(-30 * testDay), noon.Add(60 * testDay)}, Authority: Term{noon.Add(-30 * testDay), noon.Add(30 * 365 * testDay)}})
	}
	for _, h := range m.Hosts {
		add("storage", h.Name)
	}
	for _, p := range f.Members {
		add("placement", p.Name)
	}
	add("gateway", "g1")
	add("gateway", "g2")
	return f
}

func serviceCases() map[string]func(*testing.T) (*topology.Map, Facts) {
	return map[string]func(*testing.T) (*topology.Map, Facts){
		"versions-same": func(t *testing.T) (*topology.Map, Facts) {
			m := cluster(t, 3, 2, 4, testCode)
			return m, served(m, "2.1+0123456789ab")
		},
		"versions-mixed": func(t *testing.T) (*topology.Map, Facts) { // in the middle of an upgrade
			m := cluster(t, 3, 2, 4, testCode)
			f := served(m, "2.1+0123456789ab")
			for _, i := range []int{4, 5, 11} {
				f.Services[i].Version = "2.0+ba9876543210"
			}
			return m, f
		},
		"versions-mixed-many": func(t *testing.T) (*topology.Map, Facts) { // a host was forgotten
			m := cluster(t, 3, 6, 2, testCode)
			f := served(m, "2.1")
			f.Services[7].Version = ""
			return m, f
		},
		"versions-mixed-levels": func(t *testing.T) (*topology.Map, Facts) { // builds without a version
			m := cluster(t, 1, 3, 4, testCode)
			f := served(m, "development")
			f.Services[0].Level = topology.Level6
			return m, f
		},
		"too-old": func(t *testing.T) (*topology.Map, Facts) { // a server was rolled back after the upgrade
			m := cluster(t, 3, 1, 4, testCode)
			f := served(m, "2.1")
			m.Stored, m.Hosts[0].State, m.Hosts[0].Since = topology.StoresHiddenNames, topology.HostDown, noon
			f.Members[0].Level = topology.Level6
			host, gateway := Service{Role: "storage", Name: m.Hosts[0].Name, Version: "2.0", Level: topology.Level6}, Service{Role: "gateway", Name: "g2", Version: "2.0", Level: topology.Level6}
			f.Rejected = []Service{host, gateway, host, {Role: "gateway", Name: "g1", Version: "2.0", Level: topology.Level6}}
			f.Services = f.Services[1 : len(f.Services)-1] // g1 has been upgraded again
			return m, f
		},
		"too-old-member": func(t *testing.T) (*topology.Map, Facts) {
			m := cluster(t, 3, 1, 4, testCode)
			f := served(m, "2.1")
			f.Members[0].Level, f.Members[1].Level = 5, topology.Level6
			return m, f
		},
		"versions-mixed-builds": func(t *testing.T) (*topology.Map, Facts) {
			m := cluster(t, 1, 3, 4, testCode)
			f := served(m, "development+0123456789ab")
			f.Services[0].Version = "development+ba9876543210"
			return m, f
		},
	}
}
