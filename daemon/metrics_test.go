package daemon

import (
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar/daemon/repair"
	"ashlar/daemon/stripe"
	"ashlar/internal/freeport"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/systemd/metrics/metricstest"
)

// TestMetrics asks for the metrics of a host before and after its first heartbeat.
func TestMetrics(t *testing.T) {
	d := testDisks(t, 2)
	if err := openDisks(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.close)
	port, err := freeport.Take()
	if err != nil {
		t.Fatal(err)
	}
	addr := freeport.Address(port)
	h := &Host{cfg: *d.cfg, log: slog.New(slog.DiscardHandler)}
	h.cfg.Metrics = addr
	if err := h.serveMetrics("1.2.3", nil); err != nil {
		t.Fatal(err)
	}
	defer h.endMetrics()
	get := func(path string, want int) string {
		t.Helper()
		r, err := http.Get("http://" + addr + path)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		if err != nil || r.StatusCode != want {
			t.Errorf("%s: %s, %v", path, r.Status, err)
		}
		return string(b)
	}
	get("/healthz", 503)
	if body := get("/metrics", 200); !strings.Contains(body, `version="1.2.3"`) || strings.Contains(body, "ashlar_disk") {
		t.Errorf("before the first heartbeat:\n%s", body)
	}

	h.disks = d
	d.retire(d.slots[1], "pulled")
	now := time.Now()
	told := placement.Report{Disks: d.report(), StateDir: health.Volume{Size: 100, Free: 50, Reserve: 10}}
	told.Disks[0].Scrub = health.DiskScrub{Period: time.Hour, Last: now, Oldest: now}
	told.Disks[0].Smart = health.DiskSmart{Known: true, Temperature: 34, Wear: 7, Pending: 1, Reallocated: -1, Uncorrectable: -1}
	h.told.Store(&told)
	h.lastBeat.Store(&now)
	h.repairs.Store(&repair.Queue{})
	h.serving.Store(&stripe.Coordinator{})
	get("/healthz", 200)
	body := get("/metrics", 200)
	for _, want := range []string{
		`ashlar_disk_state{disk="h/d01",host="h",state="good"} 1`, `ashlar_disk_state{disk="h/d02",host="h",state="failed"} 1`,
		`ashlar_disk_state{disk="h/d02",host="h",state="good"} 0`, `ashlar_disk_io_errors_total{disk="h/d01",host="h",op="read"} 0`,
		`ashlar_disk_io_errors_total{disk="h/d02",host="h",op="flush"} 0`,
		`ashlar_disk_io_seconds_bucket{disk="h/d01",host="h",op="write",le="+Inf"} `, `ashlar_disk_wear_ratio{disk="h/d01",host="h"} 0.07`,
		`ashlar_disk_bad_sectors{disk="h/d01",host="h",kind="pending"} 1`, `ashlar_uploads_under_way{host="h"} 0`,
	} {
		if !strings.Contains(body, want) {
			t.Errorf("no %s in\n%s", want, body)
		}
	}
	if strings.Contains(body, `kind="reallocated"`) {
		t.Error("what the disk does not say is told")
	}
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(h.Collector())
	metricstest.Check(t, reg, "../docs/reference/metrics.md", "## Daemons")
}
