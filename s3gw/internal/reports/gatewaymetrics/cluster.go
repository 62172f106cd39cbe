package gatewaymetrics

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar/placement/health"
)

// Cluster reports the cluster's health and capacity. It asks the placement quorum at each scrape, so
// every gateway reports the same. Without a response it reports nothing, and without a leader only
// the health codes.
type Cluster struct {
	Status func(context.Context) (health.Status, error)
}

// clusterTimeout bounds how long the quorum is waited for.
const clusterTimeout = 5 * time.Second

var (
	healthDesc      = prometheus.NewDesc("ashlar_health", "1 while the health code is raised, else 0.", []string{"code"}, nil)
	storedDesc      = prometheus.NewDesc("ashlar_stored_bytes", "User bytes stored, estimated from what the disks hold.", nil, nil)
	usableDesc      = prometheus.NewDesc("ashlar_usable_bytes", "Usable capacity, in user bytes.", nil, nil)
	writableDesc    = prometheus.NewDesc("ashlar_writable_bytes", "User bytes that can be written before the cluster is full.", nil, nil)
	scrubDesc       = prometheus.NewDesc("ashlar_scrub_oldest_seconds", "Age of the oldest byte that no scrub has verified since it was stored.", nil, nil)
	reclaimableDesc = prometheus.NewDesc("ashlar_reclaimable_bytes", "User bytes that compaction will free.", nil, nil)
)

// Describe implements prometheus.Collector.
func (Cluster) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{healthDesc, storedDesc, usableDesc, writableDesc, reclaimableDesc, scrubDesc} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m Cluster) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), clusterTimeout)
	defer cancel()
	st, err := m.Status(ctx)
	if err != nil {
		return
	}
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	isRaised := func(name string) bool {
		return slices.ContainsFunc(st.Codes, func(c health.Code) bool { return c.Code == name })
	}
	for _, name := range health.Names() {
		raised := 0.0
		if isRaised(name) {
			raised = 1
		}
		gauge(healthDesc, raised, name)
	}
	if isRaised(health.QuorumLost) { // only the leader gets the heartbeats, which have the other values
		return
	}
	gauge(storedDesc, float64(st.Capacity.StoredBytes))
	gauge(usableDesc, float64(st.Capacity.UsableBytes))
	if s := st.Scrub; s != nil {
		gauge(scrubDesc, float64(s.OldestSeconds))
	}
	if r := st.Room; r != nil {
		gauge(writableDesc, float64(r.WritableBytes))
		gauge(reclaimableDesc, float64(r.ReclaimableBytes))
	}
}
