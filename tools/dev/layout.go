package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"ashlar"
	"ashlar/internal/freeport"
	"ashlar/placement"
	placeclient "ashlar/placement/client"
	"ashlar/placement/wire"
	"ashlar/s3gw"
	"ashlar/tools/internal/config/devparams"
)

// Sizes of a dev cluster's tables: enough to spread, small enough to read.
const (
	devGroups = 128
	devShards = 6
)

// memberConfigs returns the configuration of every placement member. Ports are
// chosen once and kept in the state: the quorum remembers them.
func memberConfigs(cfg *Config, st *state) ([]placement.Config, error) {
	peers, rpc := map[string]string{}, map[string]string{}
	for i := range cfg.Members {
		name := fmt.Sprintf("p%d", i+1)
		peer, err := st.addr(cfg.Dir, name+".peer")
		if err != nil {
			return nil, err
		}
		if rpc[name], err = st.addr(cfg.Dir, name+".rpc"); err != nil {
			return nil, err
		}
		peers[name] = "http://" + peer
	}
	var cfgs []placement.Config
	for i := range cfg.Members {
		name := fmt.Sprintf("p%d", i+1)
		identity, err := cfg.identityDir(wire.RolePlacement, name)
		if err != nil {
			return nil, err
		}
		cfgs = append(cfgs, placement.Config{
			TLSDir: identity,
			Name:   name, Dir: cfg.memberDir(name), Cluster: "ashlar-dev", Peers: peers, RPC: rpc,
			New: placement.NewCluster{
				Large: cfg.Profile, Small: smallCode, SmallMax: uint32(cmp.Or(cfg.SmallMax, devSmallMax)), StripeSize: cfg.stripeBytes(),
				Groups: devGroups, Shards: devShards, BucketShards: min(4, devShards),
				OutAfter:    placement.Duration(cfg.OutAfter),
				ExpectHosts: cmp.Or(cfg.expectHosts, cfg.Zones*cfg.Hosts), ExpectDisks: cfg.Zones * cfg.Hosts * cfg.Disks,
			},
		})
		if cfg.SetupDefaults {
			cfgs[i].New = cfg.newClusterAsSetup(cfgs[i].New)
		}
	}
	return cfgs, nil
}

// Stripes of a dev cluster whose Config names none. A segment of the smallest
// disk holds a piece of devPieceMax, and no longer one.
const (
	devSmallMax    = devparams.SmallMax
	devStripeBytes = devparams.StripeBytes
	devPieceMax    = 2 << 20
)

// stripeBytes is the length of a stripe. It is shortened until a segment holds two of its pieces.
func (c *Config) stripeBytes() uint32 {
	k := int64(c.Profile.K)
	switch {
	case c.StripeBytes == 0:
		return uint32(min(devStripeBytes, k*devPieceMax))
	case len(c.Devices) > 0:
		return uint32(c.StripeBytes)
	}
	piece := int64(devPieceMax)
	for piece < 32*ashlar.MiB && c.DiskBytes > 256*piece+4*ashlar.MiB { // a disk has 64 segments or more
		piece *= 2
	}
	return uint32(min(c.StripeBytes, k*piece))
}

func rpcAddrs(cfgs []placement.Config) []string {
	var addrs []string
	for _, c := range cfgs {
		addrs = append(addrs, c.RPC[c.Name])
	}
	return addrs
}

// listeners are the kinds of listeners of a process.
var listeners = []string{".peer", ".rpc", ".bytes", ".s3"}

// addr returns the address of a listener, named as in p1.peer: on the loopback,
// with a free port chosen at the first call for the name, or in the process's own
// namespace, where all ports are free.
func (s *state) addr(dir, name string) (string, error) {
	if s.network != nil {
		process, _, _ := strings.Cut(name, ".")
		for i, suffix := range listeners {
			if strings.HasSuffix(name, suffix) {
				return fmt.Sprintf("%s:%d", s.network.IP(process), freeport.Min+i), nil
			}
		}
	}
	if port, ok := s.Ports[name]; ok {
		freeport.Hold(port) // by us already, unless it was another process that chose it
		return freeport.Address(port), nil
	}
	port, err := freeport.Take()
	if err != nil {
		return "", err
	}
	s.Ports[name] = port
	return freeport.Address(port), s.save(dir)
}

// fixed returns the address that is wanted, with a port that stays if it leaves it open.
func (s *state) fixed(dir, name, want string) (string, error) {
	if !strings.HasSuffix(want, ":0") {
		return want, nil
	}
	return s.addr(dir, name)
}

const pollEvery = 20 * time.Millisecond

// awaitS3 waits until the gateway can serve requests.
func awaitS3(ctx context.Context, addr string) error {
	return awaitS3Unless(ctx, addr, func() bool { return false })
}

// awaitS3Unless also returns nil when the wait has become pointless.
func awaitS3Unless(ctx context.Context, addr string, pointless func() bool) error {
	for !pointless() {
		req, err := http.NewRequestWithContext(ctx, http.MethodHead, "http://"+addr+s3gw.ReadyPath, nil)
		if err != nil {
			return err
		}
		if resp, err := http.DefaultClient.Do(req); err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return nil
			}
		}
		if ashlar.Sleep(ctx, pollEvery) != nil {
			return fmt.Errorf("the gateway at %s cannot serve: %w", addr, context.Cause(ctx))
		}
	}
	return nil
}

// progress prints what is ready while a cluster starts.
type progress struct {
	w     io.Writer
	start time.Time
}

func newProgress(w io.Writer) *progress { return &progress{w, time.Now()} }

func (p *progress) line(what, state string) {
	fmt.Fprintf(p.w, "  %-11s %-36s ready  %.1f s\n", what, state, time.Since(p.start).Seconds())
}

func (p *progress) head(cfg *Config) {
	backing := "sparse files"
	if len(cfg.Devices) > 0 {
		backing = "devices"
	}
	fmt.Fprintf(p.w, "ashlar dev: a cluster in %s  (%d hosts × %d disks in %d zones, %s, %s)\n",
		cfg.Dir, cfg.Zones*cfg.Hosts, cfg.Disks, cfg.Zones, backing, cfg.Profile)
}

// placement waits for a leader and prints the quorum.
func (p *progress) placement(ctx context.Context, place *placeclient.Client) error {
	for {
		s, err := place.Status(ctx)
		if err == nil && s.Placement.Leader != "" {
			p.line("placement", fmt.Sprintf("%d of %d voting, leader %s", s.Placement.Voting, s.Placement.Members, s.Placement.Leader))
			return nil
		}
		if ashlar.Sleep(ctx, pollEvery) != nil {
			return fmt.Errorf("the placement quorum found no leader: %w", errors.Join(err, context.Cause(ctx)))
		}
	}
}

func (p *progress) hosts(all []hostSpec) {
	disks := 0
	for _, h := range all {
		disks += len(h.Disks)
	}
	p.line("hosts", fmt.Sprintf("%d of %d, %d disks claimed", len(all), len(all), disks))
}

func (p *progress) gateway(url string) { p.line("gateway", url) }
