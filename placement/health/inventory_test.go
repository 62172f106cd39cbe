package health

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// sameCodes compares the list of disks with the status: a disk with a health code in the status has
// that code or a more severe one in the list, and each code in the list is raised.
func sameCodes(t *testing.T, hosts []Host, st Status) {
	t.Helper()
	disks := 0
	for _, h := range hosts {
		for _, d := range h.Disks {
			disks++
			raised := 0
			for _, c := range st.Codes {
				if c.Subject == d.Name && (d.Code == "" || slices.Index(Names(), d.Code) > slices.Index(Names(), c.Code)) {
					t.Errorf("%s has %q, and the status %s", d.Name, d.Code, c.Code)
				}
				if c.Code == d.Code || c.Code == ZoneDown || c.Code == Full && d.Code == DiskFull || strings.HasPrefix(c.Summary, "…") {
					raised++
				}
			}
			if d.Code != "" && raised == 0 && st.Formed {
				t.Errorf("%s has %s, which the status does not raise", d.Name, d.Code)
			}
		}
	}
	if disks != st.Disks.Total {
		t.Errorf("%d disks, and %d in the status", disks, st.Disks.Total)
	}
}

// TestHostsAreInOrder, also for people who numbered them as they came.
func TestHostsAreInOrder(t *testing.T) {
	m, f := cluster(t, 2, 2, 2, ashlar.Code{K: 2, M: 1}), facts("p1")
	for i, place := range [][2]string{{"b", "r2"}, {"a", "r9"}, {"b", "r1"}, {"a", "r1"}} {
		m.Hosts[i].Zone, m.Hosts[i].Rack = place[0], place[1]
	}
	m.Disks[0].Name, m.Disks[1].Name = m.Disks[1].Name, m.Disks[0].Name
	smart := DiskSmart{Known: true, Concern: "9 sectors wait", Pending: 9}
	f.Disks[0] = DiskFacts{UsedBytes: 7, Drive: Drive{Serial: "S1", Slot: "11", Path: "/dev/sdb"}, Smart: smart, Scrub: DiskScrub{Last: noon}}
	delete(f.Disks, 1)
	f.UnusedDevices = []Device{{m.Hosts[0].Name, "/dev/sdz: it is read-only"}, {"gone", "x"}}
	all := Hosts(m, f)
	var places []string
	for _, h := range all {
		places = append(places, h.Zone+h.Rack)
	}
	if want := []string{"ar1", "ar9", "br1", "br2"}; !slices.Equal(places, want) {
		t.Errorf("%v, want %v", places, want)
	}
	quiet, ill := all[3].Disks[0], all[3].Disks[1]
	if quiet.Heard || quiet.Smart != nil || !quiet.Scrubbed.IsZero() || quiet.Name != m.Disks[1].Name {
		t.Errorf("nobody heard of it: %+v", quiet)
	}
	if !ill.Heard || ill.Code != DiskSmartCode || ill.Why != smart.Concern || ill.Severity() != Warning || ill.Drive.Slot != "11" || !ill.Scrubbed.Equal(noon) {
		t.Errorf("%+v", ill)
	}
	if got := all[3].Refused; len(got) != 1 || got[0] != "/dev/sdz: it is read-only" || all[0].Refused != nil {
		t.Errorf("refused: %v", got)
	}
	b, err := json.Marshal(all)
	if err != nil {
		t.Fatal(err)
	}
	var back []Host
	if err := json.Unmarshal(b, &back); err != nil {
		t.Fatal(err)
	}
	back[3].Disks[1].Smart.Known = true // it is there
	if !reflect.DeepEqual(back, all) {
		t.Errorf("after JSON: %+v\nbefore: %+v", back, all)
	}
}

// TestHostsWithoutFacts: a map alone gives the states, and nothing else.
func TestHostsWithoutFacts(t *testing.T) {
	m := cluster(t, 2, 2, 2, ashlar.Code{K: 2, M: 1})
	m.Hosts[0].State, m.Hosts[0].Since = topology.HostDown, noon.Add(time.Hour)
	for i, h := range Hosts(m, Facts{}) {
		for _, d := range h.Disks {
			if d.Heard || (d.Code == HostDown) != (i == 0) || i > 0 && d.Code != "" {
				t.Errorf("%+v", d)
			}
		}
	}
}
