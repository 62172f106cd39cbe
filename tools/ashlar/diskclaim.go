package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	placement "ashlar/placement/client"
	"ashlar/placement/topology"
)

// mapTimeout bounds the wait for the placement quorum, which knows the
// cluster's id.
const mapTimeout = 15 * time.Second

func diskClaimCommand() *cobra.Command {
	var (
		config, accept string
		measure        time.Duration
		allBlank       bool
	)
	cmd := &cobra.Command{
		Use:   "claim DEVICE...",
		Short: "Add devices of this host to the cluster",
		Long: `Add devices of this host to the cluster: label them, so that the daemon uses them.

The devices must match "disks" in the daemon's configuration. Each gets the next free name on
its host (HOST/dNN) and keeps it. A device that holds anything is rejected with the reason and
left untouched, unless --accept-data-loss names its serial number.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := loadConfig[daemon.Config](config)
			if err != nil {
				return err
			}
			if err := cfg.Check(); err != nil {
				return withCode(exitUsage, err)
			}
			switch {
			case allBlank && len(args) == 0:
				args, _ = diskmgr.Places(cfg.Disks)
			case allBlank || len(args) == 0:
				return withCode(exitUsage, errors.New("name devices, or give --all-blank"))
			case accept != "" && len(args) != 1:
				return withCode(exitUsage, errors.New("--accept-data-loss goes with one device"))
			}
			m, err := clusterMap(cmd.Context(), append(cfg.Placement, placement.Announced(cfg.TLSDir)...))
			if err != nil {
				return err
			}
			return claimAll(cmd.Context(), cmd.OutOrStdout(), &cfg, m, args, accept, measure, allBlank)
		},
	}
	f := cmd.Flags()
	f.StringVar(&config, "config", "/etc/ashlar/daemon.toml", "configuration of the daemon on this host")
	f.StringVar(&accept, "accept-data-loss", "", "serial (or name) of the device whose content may be destroyed")
	f.DurationVar(&measure, "measure", 20*time.Second, "duration of the disk's baseline benchmark; 0 skips it")
	f.BoolVar(&allBlank, "all-blank", false, "all devices of the configuration that are blank")
	return cmd
}

func clusterMap(ctx context.Context, members []string) (*topology.Map, error) {
	id, err := ownIdentity()
	if err != nil {
		return nil, err
	}
	c, err := connectTo(ctx, members, id)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go c.Run(ctx) // ends with ctx
	return awaitMap(ctx, c, members, func(m *topology.Map) bool { return m != nil })
}

// awaitMap waits until the quorum has said a map that will do.
func awaitMap(ctx context.Context, c *placement.Client, members []string, will func(*topology.Map) bool) (*topology.Map, error) {
	wait, cancel := context.WithTimeout(ctx, mapTimeout)
	defer cancel()
	m, err := c.Wait(wait, will)
	if err == nil || ctx.Err() != nil {
		return m, err
	}
	// The watch retries silently; a single call tells why.
	ask, cancel := context.WithTimeout(ctx, mapTimeout/3)
	defer cancel()
	if _, err := c.Status(ask); err != nil {
		return nil, fmt.Errorf("cannot use the placement quorum at %v: %w\nIf the cluster uses TLS, run `ashlar cluster join` on this server and set tls-dir in the service's configuration", members, err)
	}
	return nil, fmt.Errorf("the placement quorum at %v responds, but the cluster is not ready for this: `ashlar status` shows what it waits for", members)
}

// claimAll claims one device after the other and says how each went. With
// allBlank, devices that are not blank are passed over.
func claimAll(ctx context.Context, out io.Writer, cfg *daemon.Config, m *topology.Map, paths []string, accept string, measure time.Duration, allBlank bool) error {
	refused := 0
	places, _ := diskmgr.Places(cfg.Disks)
	names := newDiskNames(ctx, cfg.Name, m, places)
	for _, path := range paths {
		if !among(places, path) {
			return withCode(exitUsage, fmt.Errorf("%s is not in \"disks\" of the configuration: add it there first", path))
		}
		name := names.next()
		disk, err := diskmgr.Claim(ctx, path, diskmgr.ClaimOptions{
			OpenOptions: diskmgr.OpenOptions{Cluster: m.Cluster}, ClusterName: m.Name, Name: name,
			AcceptDataLoss: accept, Measure: measure,
		})
		var refusal *diskmgr.Refusal
		switch {
		case err == nil:
			names.taken(name)
			fmt.Fprintf(out, "claimed  %s as %s\n", path, name)
			err = disk.Close()
		case errors.As(err, &refusal) && allBlank:
			fmt.Fprintf(out, "left     %s: %s\n", path, refusal.Why)
			err = nil
		case allBlank && ashlar.Is(err, ashlar.Busy):
			fmt.Fprintf(out, "left     %s: it is in use\n", path)
			err = nil
		case errors.As(err, &refusal), ashlar.Is(err, ashlar.Denied):
			fmt.Fprintf(out, "rejected %s: %v\n", path, err)
			refused++
			err = nil
		}
		if err != nil {
			return err
		}
	}
	if refused > 0 {
		return withCode(exitRefused, fmt.Errorf("%d of %d devices were rejected; nothing was written to them", refused, len(paths)))
	}
	fmt.Fprintln(out, "A running daemon starts using them within seconds.\nNext:  ashlar plan")
	return nil
}

func diskUdevCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "udev DEVICE",
		Short:  "Print what udev should know of a device (called by the udev rule)",
		Hidden: true,
		Args:   exactArgs(1, "a device"),
		RunE: func(cmd *cobra.Command, args []string) error {
			lines, err := diskmgr.UdevProperties(args[0])
			if err != nil {
				return err
			}
			for _, line := range lines {
				if _, err := fmt.Fprintln(cmd.OutOrStdout(), line); err != nil {
					return err
				}
			}
			return nil
		},
	}
}
