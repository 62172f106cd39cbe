package drives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/internal/diskstate"
	"ashlar/placement/health"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
	"ashlar/tools/internal/connect"
	"ashlar/tools/internal/exit"
	"ashlar/tools/internal/rebalance"
)

// joinTimeout is how long the daemon may take to find a disk that was claimed.
const joinTimeout = time.Minute

// Replace claims a drive under the name of a faulty disk, and has it filled. Devices has the
// drive's path, or nothing for the only blank one.
func (c *Claim) Replace(ctx context.Context, name string, devices []string) error {
	q, err := connect.Target{Members: c.Config.Placement}.Dial(ctx)
	if err != nil {
		return err
	}
	defer q.Close()
	m, err := q.Await(ctx, (*topology.Map).Formed)
	if err != nil {
		return err
	}
	// A caller who may not start the fill learns that before the drive is claimed.
	if _, err := q.Plan(ctx); ashlar.Is(err, ashlar.Denied) {
		return exit.With(exit.Rejected, err)
	}
	hosts, err := q.Client.Hosts(ctx)
	if err != nil {
		return err
	}
	if err := replaceable(m, hosts, c.Config.Name, name); err != nil {
		return exit.With(exit.Rejected, err)
	}
	device, err := replacement(ctx, &c.Config, m, devices, c.Erase)
	if err != nil {
		return exit.With(exit.Rejected, err)
	}
	disk, err := c.claim(ctx, m, device, name)
	if _, rejected := errors.AsType[*diskmgr.Refusal](err); rejected || ashlar.Is(err, ashlar.Denied) {
		return exit.With(exit.Rejected, err)
	}
	if err != nil {
		return err
	}
	id := disk.Label().Disk
	if err := disk.Close(); err != nil {
		return err
	}
	fmt.Fprintf(c.Out, "claimed  %s as %s\n", device, name)
	for i, d := range m.Disks {
		if d.Name == name && m.Readable(topology.DiskNum(i)) {
			fmt.Fprintln(c.Out, "Leave the old drive plugged in until `ashlar status` says that it is safe to pull.")
		}
	}
	if c.restart {
		_, err := fmt.Fprintf(c.Out, "Next:  %s && ashlar status\n", restartDaemon)
		return err
	}
	wait, stop := context.WithTimeout(ctx, joinTimeout)
	defer stop()
	m, err = q.Wait(wait, func(m *topology.Map) bool {
		d, n := m.DiskByID(id)
		return d != nil && m.Live(n)
	})
	if err != nil {
		return fmt.Errorf("the daemon of this host has not started using %s after %v: journalctl -u ashlar-daemon", name, joinTimeout)
	}
	if err := DrainPredecessor(ctx, q.Client, m, id); err != nil {
		return err
	}
	p, err := q.Spread(ctx)
	if err != nil {
		return err
	}
	if p.WithFilling != nil { // the leader may have begun the rebuild first
		rebalance.RenderCost(c.Out, *p.WithFilling)
	} else if p.ID != "" {
		rebalance.RenderCost(c.Out, p.Cost)
	}
	_, err = fmt.Fprint(c.Out, "It is being filled.\nNext:  ashlar status\n")
	return err
}

// A Drainer is a client of the placement quorum.
type Drainer interface {
	Drain(ctx context.Context, disks []topology.DiskNum, acceptLess bool) (plan.Drain, ashlar.Epoch, error)
}

// DrainPredecessor completes a replacement that the leader has not recognized, because the old disk looked healthy
// when the new one joined. The map must have the new disk.
func DrainPredecessor(ctx context.Context, q Drainer, m *topology.Map, successor ashlar.DiskID) error {
	d, n := m.DiskByID(successor)
	old, found := m.Predecessor(n)
	if !found {
		return nil
	}
	drain, epoch, err := q.Drain(ctx, []topology.DiskNum{old}, false)
	if err == nil && epoch == 0 {
		err = errors.New(cmp.Or(drain.Refused, "the cluster would survive fewer failures"))
	}
	if err != nil {
		return fmt.Errorf("the new drive has joined, but the old one keeps its data until `ashlar disk drain %s` succeeds: %w", d.Name, err)
	}
	return nil
}

// replaceable rejects a name that is no dead, faulty or drained disk of the host.
func replaceable(m *topology.Map, hosts []health.Host, host, name string) error {
	var dead []string
	for i, d := range m.Disks {
		switch h := m.Host(d.Host); {
		case h == nil || h.Name != host:
			if d.Name == name {
				return fmt.Errorf("%s is a disk of another host: run this there", name)
			}
		case d.Replaced():
			if d.Name == name {
				return fmt.Errorf("%s has a successor already; a further drive is claimed with `ashlar disk claim`", name)
			}
		case m.Live(topology.DiskNum(i)) && !replaceableInService(hosts, d):
			if d.Name == name {
				return fmt.Errorf("%s still serves: empty it first with `ashlar disk drain %s`, and pull it when that says so", name, name)
			}
		case d.Name == name:
			return nil
		default:
			dead = append(dead, d.Name)
		}
	}
	if len(dead) == 0 {
		return fmt.Errorf("%s has no disk %s, and none that has failed; a new one is claimed with `ashlar disk claim`", host, name)
	}
	return fmt.Errorf("%s has no disk %s; the failed disks are %s", host, name, strings.Join(dead, ", "))
}

// replaceableInService reports whether the leader will drain a live disk when a new one takes its name. A leader
// of version 5 does not, and reports no state.
func replaceableInService(hosts []health.Host, disk topology.Disk) bool {
	for _, h := range hosts {
		for _, d := range h.Disks {
			if d.ID == disk.ID && d.State != "" && d.Heard {
				return disk.Drain || d.State != diskstate.Healthy.String() || slices.Contains([]string{health.DiskSmartCode, health.DiskLostData}, d.Code)
			}
		}
	}
	return false
}

// replacement chooses the device: the one that was named, or the only blank one.
func replacement(ctx context.Context, cfg *daemon.Config, m *topology.Map, named []string, accept string) (string, error) {
	places, _ := diskmgr.Places(cfg.Disks)
	if len(named) == 1 {
		if !among(places, named[0]) {
			return "", fmt.Errorf("%s is not in \"disks\" of the configuration: add it there first", named[0])
		}
		return named[0], nil
	}
	if accept != "" {
		return "", errors.New("--erase goes with a DEVICE that you name")
	}
	found, err := diskmgr.Discover(ctx, diskmgr.DiscoverOptions{Cluster: m.Cluster, Files: places})
	if err != nil {
		return "", err
	}
	var blank []string
	for _, f := range found {
		if f.State == diskmgr.Blank && among(places, f.Device.Path) && !among(blank, f.Device.Path) { // a glob and /dev name it twice
			blank = append(blank, filepath.Clean(f.Device.Path))
		}
	}
	switch len(blank) {
	case 0:
		return "", errors.New("there is no blank device among \"disks\" of the configuration: `ashlar disk list --all` shows all devices, and why they cannot be used")
	case 1:
		return blank[0], nil
	}
	return "", fmt.Errorf("%d devices are blank: name one of %s", len(blank), strings.Join(blank, ", "))
}
