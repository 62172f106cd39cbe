package s3gw

import (
	"context"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar/placement/health"
	"ashlar/s3gw/internal/reports/gatewaymetrics"
	"ashlar/s3gw/inventory"
	"ashlar/s3gw/store"
	"ashlar/systemd/metrics/metricstest"
)

// TestManualNamesEveryMetric of a gateway with a target for events.
func TestManualNamesEveryMetric(t *testing.T) {
	t.Parallel()
	var s *store.Store
	startReal(t, "bucket", func(o *Options) { s = o.Backend.(*store.Store) })
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go s.RunQueues(ctx, map[string]store.Deliver{"lake": nil})
	for begun := time.Now(); !s.QueueStats("lake").Whole; time.Sleep(10 * time.Millisecond) {
		if time.Since(begun) > time.Minute {
			t.Fatal("the gateway does not read what was lost")
		}
	}
	reg := prometheus.NewRegistry()
	inventory.NewMetrics(reg)
	gatewaymetrics.NewRequests(reg).Observe("GetObject", "OK", time.Second)
	reg.MustRegister(gatewaymetrics.Store(s)...)
	reg.MustRegister(gatewaymetrics.LocalHosts(func() int { return 1 }), gatewaymetrics.Site(time.Now))
	reg.MustRegister(gatewaymetrics.Queue(s, "lake")...)
	reg.MustRegister(gatewaymetrics.Cluster{Status: func(context.Context) (health.Status, error) {
		return health.Status{Scrub: &health.Scrub{}, Room: &health.Room{}}, nil
	}})
	site := newReplicaSite(t).start(someTarget(t)).withLock()
	site.replicate(replicationRule("", ""))
	site.await(upToDate)
	reg.MustRegister(site.server.replicator)
	metricstest.Check(t, reg, "../docs/reference/metrics.md", "## Gateways")
}
