package operate

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/census"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// wall is a formed map of three zones with hosts of four disks of 16 TB.
func wall(t *testing.T, hosts int, since time.Time) *topology.Map {
	t.Helper()
	m := &topology.Map{Settings: topology.Settings{
		Large: ashlar.Code{K: 8, M: 4}, Small: ashlar.Code{K: 1, M: 2}, SmallMax: 1 << 20, StripeBytes: 16 << 20,
		DownAfter: 3 * time.Second, OutAfter: 10 * time.Minute,
	}}
	for h := range 3 * hosts {
		m.Hosts = append(m.Hosts, topology.Host{ID: ashlar.HostID(h + 1), Zone: string(rune('a' + h%3)), Rack: fmt.Sprint(h)})
		for range 4 {
			m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID(ashlar.NewID()), Host: ashlar.HostID(h + 1), Bytes: 16e12, Since: since})
		}
	}
	table, err := layout.Build(layout.Disks(m), 64, 12, 3)
	if err != nil {
		t.Fatal(err)
	}
	for _, disks := range table {
		m.Groups = append(m.Groups, topology.Group{Disks: disks})
	}
	return m
}

// TestDurable feeds known inputs, and looks at where the others come from.
func TestDurable(t *testing.T) {
	now := time.Now()
	m := wall(t, 6, now.Add(-365*24*time.Hour))
	s := health.Status{Hosts: health.Count{Up: 18}, Scrub: &health.Scrub{OldestSeconds: 14 * 86400}}
	near := func(got, want float64) bool { return math.Abs(got-want) < 0.06 }

	d, err := durable(m, s, nil, Assumed{FailureRate: 0.0081, Repair: 24 * time.Hour}, now)
	if err != nil {
		t.Fatal(err)
	}
	large, small := d.Codes[0], d.Codes[1]
	if !near(large.Nines, 17.1) || !near(large.ZoneNines, 6.1) || join(large.Zones) != "4/4/4" || large.HostMax != 1 || join(small.Zones) != "1/1/1" {
		t.Errorf("%+v", d.Codes)
	}
	var out strings.Builder
	if err := d.Render(&out); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"8+4 17.1 ", "4/4/4 pieces by zone, 8 needed", "0.81 % a year (as given)", "14.0 days ago", "Not in these numbers"} {
		if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
			t.Errorf("%q is not in\n%s", want, out.String())
		}
	}
	if _, err := json.Marshal(d); err != nil {
		t.Error(err)
	}

	var repaired []census.Repaired
	sources := func(m *topology.Map, s health.Status) (Assumed, string) {
		t.Helper()
		d, err := durable(m, s, repaired, Assumed{}, now)
		if err != nil {
			t.Fatal(err)
		}
		return d.Used, d.Inputs[0].Source + "; " + d.Inputs[1].Source
	}
	// 16 TB in 11 positions, of which 8/11 are read from each survivor. The disks, of 170 MB/s, are the
	// limit: each target writes one position, and a source passes over up to 11.
	used, why := sources(m, s)
	if used.FailureRate != FailureRateStated || used.Repair.Hours() < 2.5 || used.Repair.Hours() > 29 || !strings.Contains(why, "11 positions go to") || !strings.Contains(why, "stated; seen: 0 failed") || !strings.Contains(why, "computed") {
		t.Errorf("%+v, %s", used, why)
	}
	slow := m.Clone()
	slow.Settings.MoveBytes = 1e6 // 18 hosts at most spend 9 bytes for each one rebuilt
	if used, why = sources(slow, s); used.Repair.Seconds() < 16e12*9/18e6 {
		t.Errorf("%+v, %s", used, why)
	}
	s.Moves = &health.Progress{Rebuilding: []string{"a1/d01"}, BytesPerSecond: 1e9}
	if used, why = sources(m, s); !near(used.Repair.Hours(), 4.46) || !strings.Contains(why, "measured") {
		t.Errorf("%+v, %s", used, why)
	}
	s.Moves = nil
	repaired = []census.Repaired{{Began: now, Ended: now.Add(time.Hour), Bytes: 1e9}, {Began: now, Ended: now.Add(10000 * time.Second), Bytes: 4e12}}
	if used, why = sources(m, s); !near(used.Repair.Hours(), 11.13) || !strings.Contains(why, "measured: 4000.0 GB in 2h46m40s of repairs") {
		t.Errorf("%+v, %s", used, why)
	}
	repaired[1].Bytes *= 100
	mixed := m.Clone()
	mixed.Disks[0].Medium, mixed.Disks[1].Medium = topology.MediumSSD, topology.MediumHDD
	if used, why = sources(mixed, s); used.Repair.Hours() < 2.5 || !strings.Contains(why, "computed") {
		t.Errorf("with SSDs and hard disks: %+v, %s", used, why)
	}
	many := wall(t, 12, now.Add(-365*24*time.Hour))
	for i := range 10 {
		many.Disks[i].State = topology.DiskOut
	}
	if used, why = sources(many, s); !near(used.FailureRate*100, 7.2) || !strings.Contains(why, "seen: 10 failed") {
		t.Errorf("%+v, %s", used, why)
	}
	if err := (&Assumed{FailureRate: 1.35}).check(); err == nil {
		t.Error("a failure rate of 135 % is taken")
	}
}

func TestDurabilityWithoutASpareDiskWaitsForTheReplacement(t *testing.T) {
	m := wall(t, 6, time.Now())
	s := health.Status{Hosts: health.Count{Up: 18}}
	var spare, none Assumed
	new(Durable).repairTime(m, s, nil, &spare, 0)
	for i := range m.Disks[m.Settings.Large.Pieces():] {
		m.Disks[i].State = topology.DiskFailed
	}
	new(Durable).repairTime(m, s, nil, &none, 0)
	if spare.Repair != time.Minute || none.Repair != replacementTime {
		t.Errorf("a rebuild starts after %v with a spare disk and after %v without one", spare.Repair, none.Repair)
	}
}

func TestDurabilityOfEachClassAndFormerCode(t *testing.T) {
	m := wall(t, 6, time.Now())
	standard, copies := m.Table(0), m.Settings.Small
	standard.Former = []topology.Former{{Code: ashlar.Code{K: 2, M: 1}}}
	m.SetTable(0, standard)
	m.SetTable(1, topology.Table{Class: "FAST", Large: ashlar.Code{K: 4, M: 2}, Small: copies, StripeBytes: ashlar.MiB})
	for _, g := range m.Groups {
		m.Groups = append(m.Groups, topology.Group{Disks: g.Disks[:6]})
	}
	d, err := durable(m, health.Status{}, nil, Assumed{}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, c := range d.Codes {
		got = append(got, c.Class+" "+c.Code+" "+join(c.Zones))
	}
	if want := "STANDARD 8+4 4/4/4, STANDARD 1+2 1/1/1, STANDARD 2+1 1/1/1, FAST 4+2 2/2/2, FAST 1+2 1/1/1"; strings.Join(got, ", ") != want {
		t.Errorf("%q, want %s", got, want)
	}
}
