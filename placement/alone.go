package placement

import (
	"cmp"
	"context"
	"log/slog"

	clientv3 "go.etcd.io/etcd/client/v3"

	"ashlar"
	"ashlar/placement/wire"
)

// LeadAlone runs the scheduler of one term on a store that the caller provides, without etcd
// and without a listener: it is how a simulation runs the placement leader. It hands its
// service to serve and returns when ctx ends or a write fails. Terms must grow from one call
// to the next. Config.Peers must name this member only. It has alerts only with Config.AlertTransport.
func LeadAlone(ctx context.Context, cfg Config, store clientv3.KV, term uint64, serve func(wire.PlacementServer)) error {
	cfg.fillDefaults()
	if err := cfg.check(); err != nil {
		return ashlar.E("placement: lead", cfg.Name, ashlar.Invalid, err)
	}
	m := &Member{cfg: cfg, log: cmp.Or(cfg.Log, slog.New(slog.DiscardHandler)), cli: &clientv3.Client{KV: store}}
	m.maps.changed = make(chan struct{})
	m.ctx, m.cancel = context.WithCancel(ctx)
	defer m.tending.Wait()
	defer m.cancel()
	if cfg.AlertTransport != nil {
		m.alerts = m.newAlerter()
		m.tending.Go(func() { m.alerts.Run(m.ctx) })
	}
	serve(&service{m: m})
	return m.lead(nil, term)
}
