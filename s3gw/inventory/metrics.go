package inventory

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Metrics count the work of a Reporter.
type Metrics struct{ reports, failures, rows prometheus.Counter }

// NewMetrics registers them with r, unless that is nil.
func NewMetrics(r prometheus.Registerer) Metrics {
	counter := func(name, help string) prometheus.Counter {
		return promauto.With(r).NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	return Metrics{
		reports:  counter("ashlar_inventory_reports_total", "Inventory reports that were delivered."),
		failures: counter("ashlar_inventory_failures_total", "Attempts at an inventory report that failed; the log says why."),
		rows:     counter("ashlar_inventory_rows_total", "Rows of the inventory reports that were delivered."),
	}
}
