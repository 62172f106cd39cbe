package s3gw

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar/placement/health"
	"ashlar/s3gw/store"
)

// storeMetrics tell what the store does without being asked.
func storeMetrics(s *store.Store) (list []prometheus.Collector) {
	counter := func(name, help string, value func(store.Stats) int64) {
		list = append(list, prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help},
			func() float64 { return float64(value(s.Stats())) }))
	}
	counter("ashlar_lifecycle_expired_total", "Versions that lifecycle rules expired.", func(st store.Stats) int64 { return st.Expired })
	counter("ashlar_lifecycle_aborted_total", "Multipart uploads that lifecycle rules aborted.", func(st store.Stats) int64 { return st.Aborted })
	counter("ashlar_lifecycle_visits_total", "Keys and uploads that the lifecycle worker examined.", func(st store.Stats) int64 { return st.Visits })
	counter("ashlar_lifecycle_unreadable_total", "Unreadable rows that the lifecycle worker skipped.", func(st store.Stats) int64 { return st.Unreadable })
	counter("ashlar_lifecycle_transitioned_total", "Versions that lifecycle rules moved to another storage class.", func(st store.Stats) int64 { return st.Transitioned })
	counter("ashlar_rewrite_bytes_total", "Bytes of objects that rewrites and transitions copied.", func(st store.Stats) int64 { return st.RewrittenBytes })
	counter("ashlar_rewrite_failures_total", "Copies of rewrites and transitions that failed and will be repeated.", func(st store.Stats) int64 { return st.RewriteErrors })
	counter("ashlar_feed_errors_total", "How often a reader of change feeds, or their trimming, failed and was started again.", func(st store.Stats) int64 { return st.FeedErrors })
	counter("ashlar_list_scans_total", "Scans of bucket partitions for listings.", func(st store.Stats) int64 { return st.ListScans })
	counter("ashlar_partition_delayed_writes_total", "How often a write waited so that a split or move could keep up.", func(st store.Stats) int64 { return st.DelayedWrites })
	return append(list, s.Jobs(), prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "ashlar_lifecycle_behind_seconds", Help: "Delay of the lifecycle worker's latest entry.",
	}, func() float64 { return s.Stats().Behind.Seconds() }), prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "ashlar_partition_longest_pause_seconds", Help: "Longest time for which a split or move by this gateway made a partition wait.",
	}, func() float64 { return s.Stats().LongestPause.Seconds() }))
}

// clusterMetrics tell how the cluster is, as the placement quorum says when they are
// collected. Every gateway tells the same; without an answer none is told.
type clusterMetrics struct {
	ask func(context.Context) (health.Status, error)
}

// clusterTimeout bounds how long the quorum is waited for.
const clusterTimeout = 5 * time.Second

var (
	healthDesc = prometheus.NewDesc("ashlar_health", "1 while the health code is raised, else 0.", []string{"code"}, nil)
	storedDesc = prometheus.NewDesc("ashlar_stored_bytes", "User bytes stored, estimated from what the disks hold.", nil, nil)
	usableDesc = prometheus.NewDesc("ashlar_usable_bytes", "Usable capacity, in user bytes.", nil, nil)
	roomDesc   = prometheus.NewDesc("ashlar_writable_bytes", "User bytes that can be written before the cluster is full.", nil, nil)
	scrubDesc  = prometheus.NewDesc("ashlar_scrub_oldest_seconds", "Age of the oldest byte that no scrub has verified since it was stored.", nil, nil)
	againDesc  = prometheus.NewDesc("ashlar_reclaimable_bytes", "User bytes that compaction will free.", nil, nil)
)

// Describe implements prometheus.Collector.
func (clusterMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{healthDesc, storedDesc, usableDesc, roomDesc, againDesc, scrubDesc} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m clusterMetrics) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), clusterTimeout)
	defer cancel()
	st, err := m.ask(ctx)
	if err != nil {
		return
	}
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	for _, name := range health.Names() {
		raised := slices.ContainsFunc(st.Codes, func(c health.Code) bool { return c.Code == name })
		gauge(healthDesc, map[bool]float64{true: 1}[raised], name)
	}
	gauge(storedDesc, float64(st.Capacity.StoredBytes))
	gauge(usableDesc, float64(st.Capacity.UsableBytes))
	if s := st.Scrub; s != nil {
		gauge(scrubDesc, float64(s.OldestSeconds))
	}
	if r := st.Room; r != nil {
		gauge(roomDesc, float64(r.WritableBytes))
		gauge(againDesc, float64(r.ReclaimableBytes))
	}
}

type counters struct {
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	unlogged prometheus.Counter
}

func newMetrics(r prometheus.Registerer) *counters {
	m := &counters{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "ashlar_s3_requests_total", Help: "Requests by operation and S3 error code (OK if none).",
		}, []string{"operation", "code"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "ashlar_s3_request_seconds", Help: "Time from the request header to the end of the response.",
			Buckets: []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60},
		}, []string{"operation"}),
		unlogged: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "ashlar_access_log_lost_total", Help: "Records of access logs of buckets that were not delivered.",
		}),
	}
	if r != nil {
		r.MustRegister(m.requests, m.seconds, m.unlogged)
	}
	return m
}

func (m *counters) observe(op, code string, took time.Duration) {
	m.requests.WithLabelValues(op, code).Inc()
	m.seconds.WithLabelValues(op).Observe(took.Seconds())
}

func localMetric(hosts func() int) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "ashlar_local_hosts", Help: "Hosts that the gateway reaches through a Unix socket instead of the network.",
	}, func() float64 { return float64(hosts()) })
}
