package s3gw

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar/s3gw/internal/reports/gatewaymetrics"
	"ashlar/systemd/metrics"
)

func TestServeMetrics(t *testing.T) {
	reg := prometheus.NewRegistry()
	gatewaymetrics.NewRequests(reg).Observe("GetObject", "NoSuchKey", time.Second)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	end := metrics.Serve(ln, reg, nil, slog.New(slog.DiscardHandler))
	defer end()
	url := "http://" + ln.Addr().String()
	for path, want := range map[string]int{"/metrics": 200, "/": 404, "/debug/pprof/": 404} {
		r, err := http.Get(url + path)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(r.Body)
		r.Body.Close()
		if err != nil || r.StatusCode != want {
			t.Errorf("%s: %s, %v", path, r.Status, err)
		}
		if line := `ashlar_s3_requests_total{code="NoSuchKey",operation="GetObject"} 1`; want == 200 && !strings.Contains(string(body), line) {
			t.Errorf("no %s in\n%s", line, body)
		}
	}
	end()
	if _, err := http.Get(url + "/metrics"); err == nil {
		t.Error("it answers after its end")
	}
}
