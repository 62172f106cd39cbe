package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	placement "ashlar/placement/client"
	"ashlar/placement/topology"
)

// joinTimeout is how long the daemon may take to find a disk that was claimed.
const joinTimeout = time.Minute

func diskReplaceCommand() *cobra.Command {
	var (
		config, accept string
		measure        time.Duration
	)
	cmd := &cobra.Command{
		Use:   "replace DISK [DEVICE]",
		Short: "Replace a failed disk of this host with a new drive",
		Long: `Replace a failed disk of this host with a new drive.

The drive is claimed under the failed disk's name and receives its share of the data, without
a restart. DEVICE defaults to the only blank device that matches "disks" in the daemon's
configuration. A disk that is still in service is rejected: drain it first.`,
		Example: "  ashlar disk replace b1/d02",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := loadConfig[daemon.Config](config)
			if err != nil {
				return err
			}
			if err := cfg.Check(); err != nil {
				return withCode(exitUsage, err)
			}
			self, err := ownIdentity()
			if err != nil {
				return err
			}
			c, err := connectTo(cmd.Context(), cfg.Placement, self)
			if err != nil {
				return err
			}
			defer c.Close()
			ctx, cancel := context.WithCancel(cmd.Context())
			defer cancel()
			go c.Run(ctx) // ends with ctx
			m, err := awaitMap(ctx, c, cfg.Placement, (*topology.Map).Formed)
			if err != nil {
				return err
			}
			if err := replaceable(m, cfg.Name, args[0]); err != nil {
				return withCode(exitRefused, err)
			}
			// Who may not have the drive filled learns it before it is claimed.
			if _, err := c.Plan(ctx); ashlar.Is(err, ashlar.Denied) {
				return withCode(exitRefused, err)
			}
			device, err := replacement(ctx, &cfg, m, args[1:], accept)
			if err != nil {
				return withCode(exitRefused, err)
			}
			out := cmd.OutOrStdout()
			disk, err := diskmgr.Claim(ctx, device, diskmgr.ClaimOptions{
				OpenOptions: diskmgr.OpenOptions{Cluster: m.Cluster}, ClusterName: m.Name, Name: args[0],
				AcceptDataLoss: accept, Measure: measure,
			})
			if refusal := (*diskmgr.Refusal)(nil); errors.As(err, &refusal) {
				return withCode(exitRefused, err)
			}
			if err != nil {
				return err
			}
			id := disk.Label().Disk
			if err := disk.Close(); err != nil {
				return err
			}
			fmt.Fprintf(out, "claimed  %s as %s\n", device, args[0])
			wait, stop := context.WithTimeout(ctx, joinTimeout)
			defer stop()
			if _, err := c.Wait(wait, func(m *topology.Map) bool {
				d, n := m.DiskByID(id)
				return d != nil && m.Live(n)
			}); err != nil {
				return fmt.Errorf("the daemon of this host has not started using %s after %v: journalctl -u ashlar-daemon", args[0], joinTimeout)
			}
			return refill(ctx, out, c)
		},
	}
	f := cmd.Flags()
	f.StringVar(&config, "config", "/etc/ashlar/daemon.toml", "configuration of the daemon on this host")
	f.StringVar(&accept, "accept-data-loss", "", "serial (or name) of the device whose content may be destroyed")
	f.DurationVar(&measure, "measure", 20*time.Second, "duration of the disk's baseline benchmark; 0 skips it")
	return cmd
}

// replaceable refuses a name that is no dead disk of the host.
func replaceable(m *topology.Map, host, name string) error {
	var dead []string
	for i, d := range m.Disks {
		switch h := m.Host(d.Host); {
		case h == nil || h.Name != host:
			if d.Name == name {
				return fmt.Errorf("%s is a disk of another host: run this there", name)
			}
		case m.Live(topology.DiskNum(i)):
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
		return fmt.Errorf("%s has no disk %s, and none that is dead; a new one is claimed with `ashlar disk claim`", host, name)
	}
	return fmt.Errorf("%s has no disk %s; dead are %s", host, name, strings.Join(dead, ", "))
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
		return "", errors.New("--accept-data-loss goes with a DEVICE that you name")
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

// refill gives the new disk its share.
func refill(ctx context.Context, out io.Writer, c *placement.Client) error {
	p, err := c.Spread(ctx)
	if err != nil {
		return err
	}
	if p.ID != "" {
		renderCost(out, p.Cost)
	}
	_, err = fmt.Fprint(out, "It is being filled.\nNext:  ashlar status\n")
	return err
}
