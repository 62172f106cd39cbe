// Package gatewaymetrics defines the Prometheus metrics of a gateway: of its requests, its store, its event
// queues and the cluster. Packages with background work of their own, such as inventory and
// replication, define theirs. docs/reference/metrics.md describes them all, and a test compares it.
//
// Users build dashboards and alerts on these names and labels, so a released one is never changed or
// removed.
package gatewaymetrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Requests counts what a gateway serves.
type Requests struct {
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	// Unlogged counts the records of access logs that were lost.
	Unlogged prometheus.Counter
}

// NewRequests registers the counters with r, unless that is nil.
func NewRequests(r prometheus.Registerer) *Requests {
	m := &Requests{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "ashlar_s3_requests_total", Help: "Requests by operation and S3 error code (OK if none).",
		}, []string{"operation", "code"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "ashlar_s3_request_seconds", Help: "Time from the request header to the end of the response.",
			Buckets: []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60},
		}, []string{"operation"}),
		Unlogged: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "ashlar_access_log_lost_total", Help: "Records of access logs of buckets that were not delivered.",
		}),
	}
	if r != nil {
		r.MustRegister(m.requests, m.seconds, m.Unlogged)
	}
	return m
}

// Observe counts a request that has ended.
func (m *Requests) Observe(op, code string, took time.Duration) {
	m.requests.WithLabelValues(op, code).Inc()
	m.seconds.WithLabelValues(op).Observe(took.Seconds())
}

// LocalHosts reports how many hosts the gateway reaches through a Unix socket.
func LocalHosts(hosts func() int) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "ashlar_local_hosts", Help: "Hosts that the gateway reaches through a Unix socket instead of the network.",
	}, func() float64 { return float64(hosts()) })
}

// Site reports the time up to which the standby site is complete.
func Site(complete func() time.Time) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "ashlar_site_complete_timestamp_seconds", Help: "Time up to which the standby site has all changes. It is 0 without a standby, until the standby is first complete, and while it is UNAVAILABLE or has lost data.",
	}, func() float64 { return float64(max(complete().Unix(), 0)) })
}
