package dev

import "github.com/prometheus/client_golang/prometheus"

// services collects from the members and hosts that run now.
type services struct{ c *Cluster }

// Describe implements prometheus.Collector. It sends no descriptions, because the set of hosts changes.
func (services) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (s services) Collect(ch chan<- prometheus.Metric) {
	for _, m := range s.c.members {
		m.Collector().Collect(ch)
	}
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	for _, h := range s.c.hosts {
		h.Collector().Collect(ch)
	}
}
