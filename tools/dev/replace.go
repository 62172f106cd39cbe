package dev

import (
	"context"
	"errors"
	"fmt"
	"os"

	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	placeclient "ashlar/placement/client"
	"ashlar/placement/topology"
)

// replaceDisk pulls a dead disk, puts a new file in its place and does what `ashlar disk
// replace` does on a server. It returns when the new disk serves and has its positions in the placement
// groups.
func replaceDisk(ctx context.Context, cfg *Config, place *placeclient.Client, specs []hostSpec, name string) error {
	_, spec, err := findDisk(specs, name)
	if err != nil {
		return err
	}
	fault := daemon.FaultSwitch(cfg.faultDir(), name)
	if _, err := os.Stat(fault); err != nil {
		return fmt.Errorf("%s is not dead: `ashlar dev kill-disk %s` kills it", name, name)
	}
	if len(cfg.Devices) > 0 {
		return errors.New("the disks of this cluster are devices: exchange the device, and use `ashlar disk replace`")
	}
	if err := os.Remove(spec.Path); err != nil {
		return err
	}
	if err := blockdev.Create(spec.Path, cfg.DiskBytes, true); err != nil {
		return err
	}
	m := place.Map()
	disk, err := diskmgr.Claim(ctx, spec.Path, diskmgr.ClaimOptions{
		OpenOptions: diskmgr.OpenOptions{Cluster: m.Cluster}, ClusterName: m.Name, Name: name,
	})
	if err != nil {
		return err
	}
	id := disk.Label().Disk
	if err := errors.Join(disk.Close(), os.Remove(fault)); err != nil {
		return err
	}
	if _, err := place.Wait(ctx, func(m *topology.Map) bool {
		d, n := m.DiskByID(id)
		return d != nil && m.Live(n)
	}); err != nil {
		return fmt.Errorf("the host of %s has not started using the new disk yet: %w", name, err)
	}
	if _, err := place.Spread(ctx); err != nil {
		return err
	}
	moves, err := place.Moves(ctx) // it has the leader's epoch, which the watch may not have delivered yet
	if err != nil {
		return err
	}
	_, err = place.Wait(ctx, func(m *topology.Map) bool { return m.Epoch >= moves.Epoch })
	return err
}
