package placement

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/placement/health"
	"ashlar/placement/pki"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/systemd/metrics/metricstest"
)

// sixDisks is a formed cluster of three hosts in which b2/d02 has failed.
func sixDisks() (*topology.Map, health.Facts) {
	m := &topology.Map{Name: "test", Epoch: 7, Settings: topology.Settings{Large: ashlar.Code{K: 2, M: 2}, Small: ashlar.Code{K: 1, M: 2}, StripeBytes: 1 << 20}}
	f := health.Facts{Heard: true, Disks: map[topology.DiskNum]health.DiskFacts{}, UnusedDevices: []health.Device{{Host: "b3", Why: "/dev/x: ext4"}, {Host: "b3", Why: "/dev/y: ext4"}}}
	now := time.Now()
	for h := range 3 {
		host := topology.Host{ID: ashlar.HostID(h + 1), Name: fmt.Sprintf("b%d", h+1), Zone: string(rune('a' + h)), Rack: "r", State: topology.HostUp}
		m.Hosts = append(m.Hosts, host)
		for d := range 2 {
			f.Disks[topology.DiskNum(len(m.Disks))] = health.DiskFacts{
				UsedBytes: 1 << 30, Room: health.DiskRoom{Segments: 100, SegmentBytes: 64 << 20}, Scrub: health.DiskScrub{Period: time.Hour, Oldest: now, Last: now},
			}
			m.Disks = append(m.Disks, topology.Disk{
				ID: ashlar.DiskID{byte(h), byte(d), 1}, Host: host.ID, Name: fmt.Sprintf("%s/d%02d", host.Name, d+1), Bytes: 16 << 30, State: topology.DiskUp,
			})
		}
	}
	m.Disks[3].State = topology.DiskFailed
	m.Groups = []topology.Group{{Disks: []topology.DiskNum{0, 2, 4, 1}}, {Disks: []topology.DiskNum{3, 5, 1, 0}}}
	m.Shards = []topology.Shard{{Replicas: []topology.Replica{{ID: 1, Host: 1}, {ID: 2, Host: 2}, {ID: 3, Host: 3}}}}
	return m, f
}

// TestMetrics asks a member over its listener, while it leads a cluster that lacks a disk.
func TestMetrics(t *testing.T) {
	t.Parallel()
	cfg := alone(t)
	addr, release, err := HoldPort()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	cfg.Metrics, cfg.Version, cfg.TLSDir = addr, "1.2.3", t.TempDir()
	ca, err := pki.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	files, err := ca.Issue(wire.RolePlacement, "p1", time.Now(), pki.Life)
	if err == nil {
		err = files.Save(cfg.TLSDir, false)
	}
	if err != nil {
		t.Fatal(err)
	}
	m := lead(t, cfg)
	<-m.Ready()
	s := m.sched.Load()
	table, facts := sixDisks()
	facts.Now, facts.Check.Counted = time.Now(), time.Now()
	slow := facts.Disks[0]
	slow.Condition, slow.Errors.Checksum = diskstate.Condition{State: diskstate.Slow, Failing: true}, 54
	facts.Disks[0] = slow
	twice := topology.Disk{Host: table.Disks[0].Host, Name: "b1/d01" + topology.ReplacedMark}
	table.Disks = append(table.Disks, twice, twice)
	facts.Stored = []health.Stored{{Code: table.Settings.Large, Stripes: 1, Bytes: 77}}
	s.verdict.Lock()
	s.verdict.last.Store(&judged{view: view{table, facts}, status: health.Judge(table, facts)})
	s.verdict.until = time.Now().Add(time.Hour)
	s.verdict.Unlock()

	body := ""
	for path, want := range map[string]int{"/metrics": 200, "/healthz": 200, "/": 404} {
		r, err := http.Get("http://" + addr + path)
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(r.Body)
		r.Body.Close()
		if err != nil || r.StatusCode != want {
			t.Errorf("%s: %s, %v", path, r.Status, err)
		}
		body += string(b)
	}
	for _, want := range []string{
		`ashlar_placement_leads{member="p1"} 1`, `service="placement",version="1.2.3"} 1`, `ashlar_verdict{verdict="DEGRADED"} 1`, `ashlar_verdict{verdict="HEALTHY"} 0`,
		`ashlar_survives_disks 1`, `ashlar_survives_disks_whole 2`, `ashlar_redundancy_groups{left="-1"} 0`, `ashlar_redundancy_groups{left="1"} 1`,
		`ashlar_redundancy_groups{left="2"} 1`, `ashlar_disk_up{disk="b2/d02",host="b2",zone="b"} 0`, `ashlar_disk_up{disk="b2/d01",host="b2",zone="b"} 1`,
		`ashlar_health{code="DISK_FAILED",severity="warning",subject="b2/d02"} 1`, `ashlar_health{code="DEVICE_REFUSED",severity="warning",subject="b3"} 1`,
		`ashlar_disk_condition{disk="b1/d01",host="b1",state="slow",zone="a"} 1`, `ashlar_disk_condition{disk="b2/d02",host="b2",state="failed",zone="b"} 1`,
		`ashlar_disk_failing{disk="b1/d01",host="b1",zone="a"} 1`, `ashlar_disk_faults{disk="b1/d01",host="b1",kind="checksum",zone="a"} 54`,
		`ashlar_class_stored_bytes{class="STANDARD",code="2+2"} 77`, `ashlar_class_survives{class="STANDARD",domain="disk"} 1`,
		`ashlar_metadata_shards{state="whole"} 1`, fmt.Sprintf(`ashlar_certificate_end_timestamp_seconds{certificate="authority"} %v`, float64(ca.Certificate().NotAfter.Unix())),
		fmt.Sprintf(`ashlar_certificate_end_timestamp_seconds{certificate="service"} %v`, float64(m.cfg.identity.Certificate().NotAfter.Unix())),
	} {
		if !strings.Contains(body, want+"\n") {
			t.Errorf("no %s in\n%s", want, body)
		}
	}
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(m.Collector())
	metricstest.Check(t, reg, "../docs/reference/metrics.md", "## Placement members")
	m.Stop()
	if _, err := http.Get("http://" + addr + "/metrics"); err == nil {
		t.Error("it answers after its end")
	}
}

// withWeakClass adds a class with one parity piece, which does not use the failed disk.
func withWeakClass() (*topology.Map, health.Facts) {
	m, f := sixDisks()
	weak := ashlar.Code{K: 2, M: 1}
	m.Settings.GroupBits = 1
	m.SetTable(1, topology.Table{Class: "WEAK", Large: weak, Small: weak, StripeBytes: 1 << 20})
	m.Groups = append(m.Groups, topology.Group{Disks: []topology.DiskNum{0, 2, 4}}, topology.Group{Disks: []topology.DiskNum{1, 2, 5}})
	return m, f
}

// clusterCollector exports what the leader exports about a cluster.
type clusterCollector view

func (clusterCollector) Describe(chan<- *prometheus.Desc) {}

func (c clusterCollector) Collect(ch chan<- prometheus.Metric) {
	st := health.Judge(c.m, c.facts)
	collect(ch, c.m, c.facts, &st)
}

func wantSamples(t *testing.T, m *topology.Map, f health.Facts, samples ...string) {
	t.Helper()
	reg, scrape := prometheus.NewRegistry(), httptest.NewRecorder()
	reg.MustRegister(clusterCollector{m, f})
	promhttp.HandlerFor(reg, promhttp.HandlerOpts{}).ServeHTTP(scrape, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range samples {
		if !strings.Contains(scrape.Body.String(), want+"\n") {
			t.Errorf("no sample %s", want)
		}
	}
}

func TestAWeakClassHidesNoLossOfAnother(t *testing.T) {
	m, f := withWeakClass()
	wantSamples(t, m, f, `ashlar_survives_disks 1`, `ashlar_survives_disks_whole 1`,
		`ashlar_class_survives_disks{class="STANDARD"} 1`, `ashlar_class_survives_disks_whole{class="STANDARD"} 2`,
		`ashlar_class_survives_disks{class="WEAK"} 1`, `ashlar_class_survives_disks_whole{class="WEAK"} 1`)

	m.Disks[3].State, f.RepairSurvives = topology.DiskUp, &health.Survival{Disks: 1}
	wantSamples(t, m, f, `ashlar_class_survives_disks{class="STANDARD"} 1`)
}

func TestEveryGroupIsCountedBesideAWeakClass(t *testing.T) {
	m, f := withWeakClass()
	wantSamples(t, m, f, `ashlar_redundancy_groups{left="1"} 3`, `ashlar_redundancy_groups{left="2"} 1`)
}

func TestMetricsNameTheirKey(t *testing.T) {
	cfg := alone(t)
	cfg.Metrics = "127.0.0.1"
	m, err := Start(t.Context(), cfg)
	if err == nil {
		m.Stop()
	}
	if !ashlar.Is(err, ashlar.Invalid) || !strings.Contains(err.Error(), "metrics = \"127.0.0.1\"") || errors.Unwrap(err) == nil {
		t.Errorf("%v", err)
	}
}
