package dev

import (
	"context"
	"os"
	"slices"

	"ashlar/daemon"
	"ashlar/daemon/client"
	"ashlar/placement"
	placeclient "ashlar/placement/client"
)

// Stopped is a dev cluster of either form whose services a recovery starts in this process, one
// kind after the other. It creates no disk and no key, and opens no S3 or admin listener.
type Stopped struct{ c *Cluster }

// OpenStopped reads the description of the cluster in a directory.
func OpenStopped(dir string, opt Options) (*Stopped, error) {
	opt.fill()
	st, err := existingState(dir, "")
	if err != nil {
		return nil, err
	}
	cfg := Defaults()
	cfg.Dir = dir
	if cfg, st, err = open(cfg, st.Form, opt.Set); err != nil {
		return nil, err
	}
	return &Stopped{&Cluster{
		base: base{cfg: cfg, st: st, specs: cfg.layout(), stop: func() {}},
		log:  opt.Log, version: opt.Version, fatal: opt.Fatal, hosts: map[string]*daemon.Host{},
	}}, nil
}

// Keyring is the path of the cluster's keyring.
func (s *Stopped) Keyring() string { return KeyringOf(s.c.cfg.Dir) }

// HasQuorum reports whether any placement member has state.
func (s *Stopped) HasQuorum() bool {
	return slices.ContainsFunc(numbered("p", s.c.cfg.Members), func(name string) bool {
		return placement.Config{Dir: s.c.cfg.memberDir(name)}.HasState()
	})
}

// StartQuorum starts the placement members, and returns how they and the hosts are reached.
func (s *Stopped) StartQuorum(ctx context.Context) (*placeclient.Client, *client.Hosts, error) {
	c := s.c
	// A host whose disks are all missing is not waited for.
	c.specs = slices.DeleteFunc(c.specs, func(h hostSpec) bool {
		return !slices.ContainsFunc(h.Disks, func(d diskSpec) bool { _, err := os.Stat(d.Path); return err == nil })
	})
	c.cfg.expectHosts = len(c.specs)
	run, stop := context.WithCancel(context.Background())
	c.stop = stop
	err := c.startPlacement(ctx, run, c.st)
	return c.place, c.registry, err
}

// StartHosts starts the daemons on the disks that are there.
func (s *Stopped) StartHosts(ctx context.Context) error {
	return s.c.startEach(ctx, func(ctx context.Context, spec hostSpec) (*daemon.Host, error) {
		cfg, err := s.c.daemonConfig(spec)
		if err != nil {
			return nil, err
		}
		cfg.ClaimBlank, cfg.FaultDir = false, ""
		return s.c.runHost(ctx, cfg)
	})
}

// Close stops what was started.
func (s *Stopped) Close() { s.c.Close() }
