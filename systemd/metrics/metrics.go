// Package metrics serves the metrics of a service to Prometheus.
//
// A service that is given an address for it serves two requests there, over plain
// HTTP, to whoever can reach it:
//
//	GET /metrics   the values, in the form of Prometheus
//	GET /healthz   200 if the service is healthy, else 503
//
// Family is for collectors that read what a service has in memory anyway. A
// request for metrics must wait for no disk and no other machine: they are
// asked for when something is wrong. The package knows no service; which metrics
// there are is written where they are collected, and in docs/reference/metrics.md.
package metrics

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"ashlar/internal/fairshare"
)

const (
	// timeout bounds a request with its response.
	timeout = 10 * time.Second
	// requestsMax bounds the concurrent requests for metrics.
	requestsMax = 4
	// connectionsMax bounds the memory that strangers can occupy.
	connectionsMax = 256
)

// Serve serves requests on ln, which it owns, until end is called. Healthy may be nil: the
// service is then healthy as long as it responds.
func Serve(ln net.Listener, from prometheus.Gatherer, healthy func() bool, log *slog.Logger) (end func()) {
	all := promhttp.HandlerFor(from, promhttp.HandlerOpts{MaxRequestsInFlight: requestsMax})
	srv := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/metrics":
				all.ServeHTTP(w, r)
			case r.URL.Path != "/healthz":
				w.WriteHeader(http.StatusNotFound)
			case healthy != nil && !healthy():
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}),
		ReadTimeout: timeout, WriteTimeout: timeout, IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10,
	}
	fairshare.Guard(srv, connectionsMax)
	ended := make(chan struct{})
	go func() { // ends with Close
		defer close(ended)
		if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			log.Error("metrics are not served any more", "addr", ln.Addr(), "error", err)
		}
	}()
	log.Info("metrics", "url", "http://"+ln.Addr().String()+"/metrics")
	return func() { srv.Close(); <-ended }
}

// Registry returns what gathers the collectors of one service, besides what Go and the
// kernel know of the process.
func Registry(service, version string, of ...prometheus.Collector) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), Build(service, version))
	r.MustRegister(SIMDInUse().Collector())
	r.MustRegister(of...)
	return r
}

// Revision returns the commit from which this program was built, or "" if that is unknown.
func Revision() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				return s.Value
			}
		}
	}
	return ""
}

// revisionLen is the length to which a revision is shortened.
const revisionLen = 12

// Release names a build by its version and its revision, as 1.2+0123456789ab. It is empty
// for a program that has no version.
func Release(version string) string {
	if r := Revision(); version != "" && r != "" {
		return version + "+" + r[:min(len(r), revisionLen)]
	}
	return version
}

// Build exports which build of Ashlar a service runs.
func Build(service, version string) prometheus.Collector {
	g := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "ashlar_build_info", Help: "1; the labels say which build runs.",
		ConstLabels: prometheus.Labels{"service": service, "version": version, "revision": Revision(), "go": runtime.Version()},
	})
	g.Set(1)
	return g
}

// Certificate exports when a service's internal certificate expires, and when that of its certificate
// authority does. Ends returns both times, with zero for a certificate that does not exist.
func Certificate(ends func() (service, authority time.Time)) prometheus.Collector {
	return certificate(ends)
}

type certificate func() (service, authority time.Time)

var endsDesc = Gauge("ashlar_certificate_end_timestamp_seconds", "Expiry time of the service's certificate, and of the CA that signed it.", "certificate")

// Describe implements prometheus.Collector.
func (certificate) Describe(ch chan<- *prometheus.Desc) { Describe(ch, endsDesc) }

// Collect implements prometheus.Collector.
func (c certificate) Collect(ch chan<- prometheus.Metric) {
	service, authority := c()
	for of, end := range map[string]time.Time{"service": service, "authority": authority} {
		if !end.IsZero() {
			endsDesc.Send(ch, float64(end.Unix()), of)
		}
	}
}

// Family is a metric whose values are made when they are collected.
type Family struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
}

// Gauge returns a family of values that go up and down.
func Gauge(name, help string, labels ...string) *Family {
	return &Family{prometheus.NewDesc(name, help, labels, nil), prometheus.GaugeValue}
}

// Counter returns a family of values that go up until the service restarts.
func Counter(name, help string, labels ...string) *Family {
	return &Family{prometheus.NewDesc(name, help, labels, nil), prometheus.CounterValue}
}

// Histogram returns a family for SendHistogram.
func Histogram(name, help string, labels ...string) *Family { return Gauge(name, help, labels...) }

// Describe sends the descriptions of the families.
func Describe(ch chan<- *prometheus.Desc, all ...*Family) {
	for _, f := range all {
		ch <- f.desc
	}
}

// Send sends one value. The labels' values are in the order of their names.
func (f *Family) Send(ch chan<- prometheus.Metric, v float64, labels ...string) {
	ch <- prometheus.MustNewConstMetric(f.desc, f.kind, v, labels...)
}

// SendIf sends 1 for true and 0 for false.
func (f *Family) SendIf(ch chan<- prometheus.Metric, is bool, labels ...string) {
	v := 0.0
	if is {
		v = 1
	}
	f.Send(ch, v, labels...)
}

// SendHistogram sends a histogram of count observations, with the number of them at or below each bound.
func (f *Family) SendHistogram(ch chan<- prometheus.Metric, count uint64, sum float64, atMost map[float64]uint64, labels ...string) {
	ch <- prometheus.MustNewConstHistogram(f.desc, count, sum, atMost, labels...)
}
