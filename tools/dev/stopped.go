package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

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
	st, err := loadState(dir)
	if err != nil {
		return nil, err
	}
	if st == nil {
		return nil, fmt.Errorf("no dev cluster in %s", dir)
	}
	cfg := Defaults()
	cfg.Dir = dir
	if cfg, st, err = open(cfg, st.Form, opt.Set); err != nil {
		return nil, err
	}
	return &Stopped{&Cluster{cfg: cfg, st: st, log: opt.Log, version: opt.Version, specs: cfg.layout(), hosts: map[string]*daemon.Host{}, stop: func() {}}}, nil
}

// Keyring is the path of the cluster's keyring.
func (s *Stopped) Keyring() string { return filepath.Join(s.c.cfg.Dir, "etc", "keyring") }

// HasQuorum reports whether any placement member has state.
func (s *Stopped) HasQuorum() bool {
	for i := range s.c.cfg.Members {
		if (placement.Config{Dir: s.c.cfg.memberDir(fmt.Sprintf("p%d", i+1))}).HasState() {
			return true
		}
	}
	return false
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
	c := s.c
	errs := make([]error, len(c.specs))
	var wg sync.WaitGroup
	for i, spec := range c.specs {
		wg.Go(func() {
			cfg, err := c.daemonConfig(spec)
			var h *daemon.Host
			if err == nil {
				cfg.ClaimBlank, cfg.FaultDir = false, ""
				h, err = c.runHost(ctx, cfg)
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			if err != nil {
				errs[i] = fmt.Errorf("host %s: %w", spec.Name, err)
			} else {
				c.hosts[spec.Name] = h
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Close stops what was started.
func (s *Stopped) Close() { s.c.Close() }
