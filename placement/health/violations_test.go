package health

import (
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

func TestAReplacedDiskBreaksNoPlacementRule(t *testing.T) {
	m := cluster(t, 3, 2, 4, ashlar.Code{K: 4, M: 2})
	m.Disks[1].Host, m.Disks[1].State = 1000, topology.DiskOut
	if st := Judge(m, facts("p2")); st.raises(LayoutBroken) || st.Verdict != Degraded {
		t.Errorf("%s: %v", st.Verdict, st.Codes)
	}
}

func TestDrivesThatChangedServersDegradeTheCluster(t *testing.T) {
	m := cluster(t, 3, 1, 4, ashlar.Code{K: 4, M: 2})
	m.Disks[0].Host, m.Disks[4].Host = m.Disks[4].Host, m.Disks[0].Host
	if st := Judge(m, facts("p2")); !st.raises(LayoutBroken) || st.Reads.Hosts != 0 || st.Verdict != Degraded {
		t.Errorf("%s, survives %+v: %v", st.Verdict, st.Reads, st.Codes)
	}
}

func TestADaemonThatOpensItsDisksIsNoPowerFailure(t *testing.T) {
	for _, connected := range []bool{false, true} {
		m, f := cluster(t, 3, 1, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
		m.Hosts[0].State = topology.HostDown
		if connected {
			f.Services = append(f.Services, Service{Role: "storage", Name: m.Hosts[0].Name})
		}
		codes := Judge(m, f).Codes
		down := codes[slices.IndexFunc(codes, func(c Code) bool { return c.Code == ZoneDown })]
		if strings.Contains(down.Summary, "opening its disks") != connected || strings.Contains(down.Next, "power") == connected {
			t.Errorf("connected: %v, %+v", connected, down)
		}
	}
}
