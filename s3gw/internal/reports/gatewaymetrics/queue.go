package gatewaymetrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"ashlar/s3gw/store"
)

// Queue returns the metrics of the event queue of the target with this name.
func Queue(s *store.Store, name string) (list []prometheus.Collector) {
	labels := prometheus.Labels{"target": name}
	counter := func(metric, help string, value func(store.QueueStats) float64) {
		list = append(list, prometheus.NewCounterFunc(prometheus.CounterOpts{Name: metric, Help: help, ConstLabels: labels},
			func() float64 { return value(s.QueueStats(name)) }))
	}
	gauge := func(metric, help string, value func(store.QueueStats) float64) {
		list = append(list, prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: metric, Help: help, ConstLabels: labels},
			func() float64 { return value(s.QueueStats(name)) }))
	}
	counter("ashlar_notify_sent_total", "Events that this gateway sent.", func(q store.QueueStats) float64 { return float64(q.Sent) })
	counter("ashlar_notify_failed_total", "Attempts of this gateway to send an event that failed.", func(q store.QueueStats) float64 { return float64(q.Failed) })
	gauge("ashlar_notify_pending", "Events of the entire cluster that wait to be sent to the target.", func(q store.QueueStats) float64 { return float64(q.Pending) })
	gauge("ashlar_notify_lost", "The same number as ashlar_notify_lost_total, but it can be too low until the gateway has read every shard.", func(q store.QueueStats) float64 { return float64(q.Lost) })
	gauge("ashlar_notify_behind_seconds", "How old the event was that this gateway sent last.", func(q store.QueueStats) float64 { return q.Behind.Seconds() })
	return append(list, lostEvents{s, name, prometheus.NewDesc("ashlar_notify_lost_total",
		"Events of the entire cluster that were dropped without being sent to the target. Every gateway reports the same number.", nil, labels)})
}

// lostEvents is a counter that is kept in the metadata. A gateway reports nothing until it has
// read every shard's part, because Prometheus would take a smaller number for a reset.
type lostEvents struct {
	store  *store.Store
	target string
	desc   *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (l lostEvents) Describe(ch chan<- *prometheus.Desc) { ch <- l.desc }

// Collect implements prometheus.Collector.
func (l lostEvents) Collect(ch chan<- prometheus.Metric) {
	if q := l.store.QueueStats(l.target); q.Whole {
		ch <- prometheus.MustNewConstMetric(l.desc, prometheus.CounterValue, float64(q.Lost))
	}
}
