package gatewaymetrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"ashlar/s3gw/store"
)

// Store returns the metrics of the store and its background jobs.
func Store(s *store.Store) (list []prometheus.Collector) {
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
		Name: "ashlar_lifecycle_behind_seconds", Help: "How long after it was due this gateway began its latest lifecycle work.",
	}, func() float64 { return s.Stats().Behind.Seconds() }), prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "ashlar_partition_longest_pause_seconds", Help: "Longest time for which a split or move by this gateway made a partition wait.",
	}, func() float64 { return s.Stats().LongestPause.Seconds() }))
}
