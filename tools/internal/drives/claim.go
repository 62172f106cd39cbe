// Package drives does what an operator does with the drives of this host: claim, replace and locate them.
//
// It chooses the device and the disk's name from the daemon's configuration and the cluster map.
// Package diskmgr decides whether a device may be overwritten, and writes its label. The running
// daemon finds a claimed disk by itself. The disk commands call this package.
package drives

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	placement "ashlar/placement/client"
	"ashlar/placement/topology"
	"ashlar/tools/internal/connect"
	"ashlar/tools/internal/exit"
	"ashlar/tools/internal/ui"
)

// Claim says how devices of this host are added to its cluster.
type Claim struct {
	Config daemon.Config
	// Erase is the serial number of a device whose content may be destroyed.
	Erase string
	// Measure is the duration of each disk's baseline benchmark.
	Measure   time.Duration
	Out       io.Writer
	Progress  *ui.Progress
	Directory DirectoryOptions

	restart bool // the running daemon cannot write to a new directory
}

func (c *Claim) claim(ctx context.Context, m *topology.Map, path, name string) (disk *diskmgr.Disk, err error) {
	if path, err = c.prepare(path); err != nil {
		return nil, err
	}
	restart, err := OpenSandbox(ctx, path)
	if c.restart = c.restart || restart; err != nil {
		return nil, err
	}
	began := time.Now()
	err = c.Progress.During(func() (err error) {
		disk, err = diskmgr.Claim(ctx, path, diskmgr.ClaimOptions{
			OpenOptions: diskmgr.OpenOptions{Cluster: m.Cluster}, ClusterName: m.Name, Name: name,
			AcceptDataLoss: c.Erase, Measure: c.Measure,
		})
		return err
	}, func() { c.Progress.Set(uint64(time.Since(began)), uint64(c.Measure), "measuring %s", path) })
	return disk, err
}

// All claims one device after the other and says how each went. With allBlank, devices that are
// not blank are skipped.
func (c *Claim) All(ctx context.Context, paths []string, allBlank bool) error {
	q, err := connect.Target{Members: append(c.Config.Placement, placement.Announced(c.Config.TLSDir)...)}.Dial(ctx)
	if err != nil {
		return err
	}
	m, err := q.Await(ctx, func(m *topology.Map) bool { return m != nil })
	if q.Close(); err != nil {
		return err
	}
	rejected := 0
	places, _ := diskmgr.Places(c.Config.Disks)
	last := LastNumber(c.Config.Name, m, diskmgr.Names(ctx, places, m.Cluster))
	for _, path := range paths {
		if !among(places, path) {
			return exit.Errorf(exit.Usage, "%s is not in \"disks\" of the configuration: add it there first", path)
		}
		if allBlank && diskmgr.InDirectory(path) { // its file system may not be mounted
			fmt.Fprintf(c.Out, "left     %s: a directory is claimed only by name\n", path)
			continue
		}
		name := fmt.Sprintf("%s/d%02d", c.Config.Name, last+1)
		disk, err := c.claim(ctx, m, path, name)
		var rejection *diskmgr.Refusal
		switch {
		case err == nil:
			last++
			fmt.Fprintf(c.Out, "claimed  %s as %s\n", path, name)
			err = disk.Close()
		case errors.As(err, &rejection) && allBlank:
			fmt.Fprintf(c.Out, "left     %s: %s\n", path, rejection.Why)
			err = nil
		case allBlank && ashlar.Is(err, ashlar.Busy):
			fmt.Fprintf(c.Out, "left     %s: it is in use\n", path)
			err = nil
		case errors.As(err, &rejection), ashlar.Is(err, ashlar.Denied):
			fmt.Fprintf(c.Out, "rejected %s: %v\n", path, err)
			rejected++
			err = nil
		}
		if ashlar.Is(err, ashlar.Invalid) {
			return exit.With(exit.Usage, err)
		} else if err != nil {
			return err
		}
	}
	if rejected > 0 {
		return exit.Errorf(exit.Rejected, "%d of %d devices were rejected; nothing was written to them", rejected, len(paths))
	}
	if c.restart {
		fmt.Fprintf(c.Out, "Next:  %s && ashlar plan\n", restartDaemon)
		return nil
	}
	fmt.Fprintln(c.Out, "A running daemon starts using them within seconds.\nNext:  ashlar plan")
	return nil
}
