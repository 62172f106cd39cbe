// Package zonebench measures what distance between zones costs each S3 operation.
//
// It starts a dev cluster with a host and a placement member in each of three zones, and joins the zones by lines
// with a delay (package netline). One client beside the gateway sends its requests in turn, with the delay and then
// without it. The difference, divided by the delay, is the number of round trips. That includes what TCP and TLS need.
// `ashlar bench zones` calls it.
package zonebench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/tools/dev"
	"ashlar/tools/internal/cluster/netline"
)

const (
	// settleTime lets heartbeats and leaders meet the delay before the first request does.
	settleTime = 3 * time.Second
	// roundTripMin keeps the counts true: a line may deliver a packet 2 ms late.
	roundTripMin = 10 * time.Millisecond
)

// Options are the distance and the length of the measurement.
type Options struct {
	// Dir gets a directory for the cluster. Program is the ashlar binary of its services; empty means this one.
	Dir, Program string
	RoundTrip    time.Duration
	// LossPercent of the packets between the gateway's zone and one other are lost.
	LossPercent float64
	// CongestionControl is that of netline.Options.
	CongestionControl string
	// Requests are measured for each operation, with Pause before each.
	Requests int
	Pause    time.Duration
	Progress func(text string)
}

func (o *Options) check() error {
	switch {
	case o.RoundTrip < roundTripMin:
		return fmt.Errorf("--round-trip %v: want at least %v", o.RoundTrip, roundTripMin)
	case !(o.LossPercent >= 0 && o.LossPercent <= 100):
		return fmt.Errorf("--loss-percent %v: want 0 to 100", o.LossPercent)
	case o.Requests < 1:
		return fmt.Errorf("--requests %d: want at least 1", o.Requests)
	}
	return nil
}

// Run starts the cluster, measures, and removes everything.
func Run(ctx context.Context, o Options) (_ Result, err error) {
	if err := o.check(); err != nil {
		return Result{}, err
	}
	dir, err := os.MkdirTemp(o.Dir, "ashlar-zones")
	if err != nil {
		return Result{}, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	o.Progress("starting the cluster")
	cluster, err := dev.StartProcesses(ctx, clusterConfig(dir), dev.Options{Program: o.Program, Isolate: true})
	if err != nil {
		return Result{}, err
	}
	defer cluster.Close()
	var lossy atomic.Bool
	lines, err := netline.JoinZones(cluster, func(a, b string) netline.Options {
		options := netline.Options{CongestionControl: o.CongestionControl}
		if a == "a" && b == "b" {
			options.Pass = func([]byte) bool { return !lossy.Load() || 100*rand.Float64() >= o.LossPercent }
		}
		return options
	})
	if err != nil {
		return Result{}, err
	}
	defer lines.Close()
	c, err := newClient(ctx, cluster, o)
	if err != nil {
		return Result{}, err
	}
	defer c.s3.Close()

	// The delay comes first: a connection that has seen a shorter one keeps too small a window for some time.
	lines.SetRoundTrip(o.RoundTrip)
	lossy.Store(true)
	markedDown := watchHosts(ctx, cluster)
	far := c.measure(ctx, "far", o.Pause)
	down := markedDown()
	lines.SetRoundTrip(0)
	lossy.Store(false)
	near := c.measure(ctx, "near", 0)
	return newResult(o.RoundTrip, near, far, down), ctx.Err()
}

// clusterConfig is what `ashlar setup` chooses for three servers with SSDs.
func clusterConfig(dir string) dev.Config {
	cfg := dev.Defaults()
	cfg.Dir, cfg.S3, cfg.Admin, cfg.Console = dir, "127.0.0.1:0", "127.0.0.1:0", ""
	cfg.Hosts, cfg.Members, cfg.SmallMax = 1, 3, 128*ashlar.KiB
	cfg.SetupDefaults, cfg.TLSInside = true, true
	return cfg
}

// watchHosts follows the cluster map until stop is called, which returns the hosts that were not always up.
func watchHosts(ctx context.Context, cluster *dev.Processes) (stop func() []string) {
	ctx, cancel := context.WithCancel(ctx)
	down, done := map[string]bool{}, make(chan struct{})
	go func() {
		defer close(done)
		_, _ = cluster.Placement().Wait(ctx, func(m *topology.Map) bool { // it ends only with ctx
			for _, h := range m.Hosts {
				if h.State != topology.HostUp {
					down[h.Name] = true
				}
			}
			return false
		})
	}()
	return func() []string {
		cancel()
		<-done
		return slices.Sorted(maps.Keys(down))
	}
}
