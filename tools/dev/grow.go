package dev

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// A cluster grows while it runs: hosts and disks are added by name. The directory's dev.json
// remembers them, so that they are there at the next start.

// addition is a host or a disk that was added. A host gets as many disks as the others.
type addition struct {
	Name      string `json:"name"`
	DiskBytes int64  `json:"disk_bytes"`
}

var (
	newHostName = regexp.MustCompile(`^[a-f][1-9][0-9]?$`)
	newDiskName = regexp.MustCompile(`^([a-z][0-9]+)/d([0-9]{2,})$`)
)

// grow returns the layout with one more host or disk, and the host that it is about.
func (c *Config) grow(hosts []hostSpec, a addition) ([]hostSpec, hostSpec, error) {
	bad := func(format string, args ...any) ([]hostSpec, hostSpec, error) {
		return nil, hostSpec{}, fmt.Errorf(format, args...)
	}
	at := func(name string) int {
		return slices.IndexFunc(hosts, func(h hostSpec) bool { return h.Name == name })
	}
	disk := func(host string, n int) diskSpec {
		return diskSpec{Name: fmt.Sprintf("%s/d%02d", host, n), Path: c.diskFile(host, n), Bytes: a.DiskBytes}
	}
	switch {
	case len(c.Devices) > 0:
		return bad("the disks of this cluster are devices: it does not grow")
	case a.DiskBytes != 0 && a.DiskBytes < diskBytesMin:
		return bad("--disk-size %d: want at least %d", a.DiskBytes, int64(diskBytesMin))
	case newHostName.MatchString(a.Name):
		if at(a.Name) >= 0 {
			return bad("there is a host %s already", a.Name)
		}
		h := hostSpec{Name: a.Name, Zone: a.Name[:1]}
		for d := range c.Disks {
			h.Disks = append(h.Disks, disk(h.Name, d+1))
		}
		return append(slices.Clip(hosts), h), h, nil
	case newDiskName.MatchString(a.Name):
		host, _, _ := strings.Cut(a.Name, "/")
		i := at(host)
		if i < 0 {
			_, err := findHost(hosts, host)
			return nil, hostSpec{}, err
		}
		next := disk(host, len(hosts[i].Disks)+1)
		if next.Name != a.Name {
			return bad("the next disk of %s is %s", host, next.Name)
		}
		hosts = slices.Clone(hosts)
		hosts[i].Disks = append(slices.Clip(hosts[i].Disks), next)
		return hosts, hosts[i], nil
	}
	return bad("%q: want a host, for example b3 in zone b, or a disk, for example b1/d05", a.Name)
}

// add is grow for the configuration and its state.
func (c *Config) add(st *state, hosts []hostSpec, a addition) ([]hostSpec, hostSpec, error) {
	hosts, changed, err := c.grow(hosts, a)
	if err != nil {
		return nil, changed, err
	}
	if err := prepareDisks(c, changed); err != nil {
		return nil, changed, err
	}
	st.Added = append(st.Added, a)
	c.added = st.Added
	return hosts, changed, st.save(c.Dir)
}

// Add starts one more host, named for example b3, or gives a host one more disk, b1/d05, for
// which it is started again. It returns when the map has it. The new disks have the given size in
// bytes, or for 0 that of the others.
func (c *Cluster) Add(ctx context.Context, name string, diskBytes int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	specs, spec, err := c.cfg.add(c.st, c.specs, addition{name, diskBytes})
	if err != nil {
		return err
	}
	c.specs = specs
	if h := c.hosts[spec.Name]; h != nil {
		delete(c.hosts, spec.Name)
		h.Stop()
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	h, err := c.startHost(ctx, spec)
	if err != nil {
		return err
	}
	c.hosts[spec.Name] = h
	return awaitDisks(ctx, c.place.Wait, spec)
}

// Add is Cluster.Add for separate processes.
func (p *Processes) Add(ctx context.Context, name string, diskBytes int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.net != nil {
		return errors.New("processes in networks of their own are not added to")
	}
	specs, spec, err := p.cfg.add(p.st, p.specs, addition{name, diskBytes})
	if err != nil {
		return err
	}
	runs := len(specs) == len(p.specs)
	p.specs = specs
	if err := p.startHost(spec, p.rpc, runs); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return awaitDisks(ctx, p.place.Wait, spec)
}

// startHost starts the daemon of a host. One that runs is ended, and comes back with its new
// configuration.
func (p *Processes) startHost(spec hostSpec, members []string, runs bool) error {
	bytes, err := p.st.addr(p.cfg.Dir, spec.Name+".bytes")
	if err != nil {
		return err
	}
	rpc, err := p.st.addr(p.cfg.Dir, spec.Name+".rpc")
	if err != nil {
		return err
	}
	cfg := hostConfig(&p.cfg, spec, members, bytes, rpc)
	cfg.AssumeSeparateHardware, cfg.WaitForJournal = p.recent, cfg.WaitForJournal && p.recent
	if cfg.TLSDir, err = p.cfg.identityDir(wire.RoleStorage, spec.Name); err != nil {
		return err
	}
	if !runs {
		return p.run("daemon", spec.Name, cfg)
	}
	if _, err := p.configure(spec.Name, cfg); err != nil {
		return err
	}
	p.super.signal(spec.Name, syscall.SIGTERM)
	return nil
}

// awaitDisks waits until all disks of a host are up.
func awaitDisks(ctx context.Context, wait func(context.Context, func(*topology.Map) bool) (*topology.Map, error), spec hostSpec) error {
	_, err := wait(ctx, func(m *topology.Map) bool {
		up := 0
		for i, d := range m.Disks {
			if h := m.Host(d.Host); h != nil && h.Name == spec.Name && m.Live(topology.DiskNum(i)) {
				up++
			}
		}
		return up >= len(spec.Disks)
	})
	if err != nil {
		return fmt.Errorf("started, but the map does not show all disks of %s yet: %w", spec.Name, err)
	}
	return nil
}
