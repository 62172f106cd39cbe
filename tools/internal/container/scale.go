package container

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/client"
	"ashlar/placement/topology"
	"ashlar/tools/internal/setup"
)

const (
	rebalanceEvery = 3 * time.Second
	// gatherMax is how long a rebalance waits for other new containers, so that data moves once.
	gatherMax = time.Minute
)

// rebalance does `ashlar plan` and `ashlar apply` once, if this container has added disks, or
// returns with one whose data has moved elsewhere.
func (c *container) rebalance(ctx context.Context, q *client.Client) error {
	for began := time.Now(); ; {
		if err := ashlar.Sleep(ctx, ashlar.PollPause(ctx, rebalanceEvery)); err != nil {
			return err
		}
		expected := c.env.cluster.peers
		if time.Since(began) > gatherMax {
			expected = []string{c.Record.Name}
		}
		if q.Refresh(ctx) != nil || c.rememberHost(q.Map()) != nil || !canRebalance(q.Map(), expected) {
			continue
		}
		if !c.Record.Container.Rebalance && !hasUnusedDisk(q.Map(), c.Record.Name) {
			return nil
		}
		if p, err := q.Spread(ctx); err == nil && p.Filling == 0 {
			c.Record.Container.Rebalance = false
			return c.SaveRecord()
		}
	}
}

func hasUnusedDisk(m *topology.Map, host string) bool {
	for i, d := range m.Disks {
		n := topology.DiskNum(i)
		if m.Live(n) && !d.Drain && m.Host(d.Host).Name == host && !slices.ContainsFunc(m.Groups, func(g topology.Group) bool { return slices.Contains(g.Disks, n) }) {
			return true
		}
	}
	return false
}

// canRebalance reports whether the expected hosts are online, and nothing is offline or moving.
func canRebalance(m *topology.Map, expected []string) bool {
	if !m.Formed() || m.Filling() || slices.ContainsFunc(m.Hosts, func(h topology.Host) bool { return h.State == topology.HostDown }) {
		return false
	}
	online := onlineHosts(m)
	return !slices.ContainsFunc(expected, func(peer string) bool { return !slices.Contains(online, hostName(peer)) })
}

func onlineHosts(m *topology.Map) (names []string) {
	for _, h := range m.Hosts {
		if h.State == topology.HostUp {
			names = append(names, h.Name)
		}
	}
	return names
}

func (c *container) rememberHost(m *topology.Map) error {
	if m == nil || c.Record.Container.Host != 0 {
		return nil
	}
	for _, h := range m.Hosts {
		if h.Name == c.Record.Name && h.State == topology.HostUp {
			c.Record.Container.Host = h.ID
			return c.SaveRecord()
		}
	}
	return nil
}

// forgetRemovedHost lets a container return with its volume after `ashlar host remove`. It gets a
// new id, and the daemon would reject the metadata of the former one.
func (c *container) forgetRemovedHost(ctx context.Context, q *client.Client) error {
	state := c.Record.Container
	if state.Host == 0 {
		return nil
	}
	err := c.waitFor(ctx, func() error { // as the daemon would
		err := q.Refresh(ctx)
		if q.Map() == nil {
			return fmt.Errorf("no placement member responds (%v)", err)
		}
		return nil
	})
	// A map that is older than the host lacks it too.
	if m := q.Map(); err != nil || m.Cluster != c.Record.Plan.ID || state.Host >= m.NextHost || m.Host(state.Host) != nil {
		return err
	}
	dirs, _ := filepath.Glob(c.StatePath(setup.DaemonService.Name) + "/meta*")
	for _, dir := range dirs {
		kept := c.StatePath("removed-" + setup.Timestamp() + "-" + filepath.Base(dir))
		if err := ashlar.RenameFile(dir, kept); err != nil {
			return err
		}
		c.Say("%s was removed from the cluster, and joins it again. Its former metadata in %s is no longer used.", c.Record.Name, kept)
	}
	state.Host = 0
	return c.SaveRecord()
}
