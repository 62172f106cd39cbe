// Package drives does what an operator does with the drives of this host: test, claim, replace, grow,
// release and locate them.
//
// It chooses the device and the disk's name from the daemon's configuration and the cluster map.
// Package diskmgr decides whether a device may be overwritten, and writes its label. The running
// daemon finds a claimed disk by itself, and lends one through package diskloan.
// The disk commands call this package.
package drives

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/label"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/exit"
)

// Claim says how devices of this host are added to its cluster.
type Claim struct {
	Host
	// Erase is the serial number of a device whose content may be destroyed.
	Erase string
	// Measure is the duration of each disk's baseline benchmark.
	Measure   time.Duration
	Directory DirectoryOptions

	restart bool // the running daemon cannot write to a new directory
}

// claim makes a device a disk that the daemon finds and may open.
func (c *Claim) claim(ctx context.Context, q Cluster, path, name string) (id ashlar.DiskID, err error) {
	if err := c.checkConfigurable(path); err != nil {
		return id, err
	}
	if err := c.checkContent(examine(ctx, path, q.Map().Cluster)); err != nil {
		return id, err
	}
	file, err := c.prepare(ctx, q.Map().Cluster, path)
	if err != nil {
		return id, err
	}
	restart, err := OpenSandbox(ctx, file)
	c.restart = c.restart || restart
	if err != nil {
		return id, err
	}
	l, err := c.writeLabel(ctx, q.Map(), file, name)
	if ashlar.Is(err, ashlar.Busy) && c.Erase != "" {
		if err = c.takeFromDaemon(ctx, q, file, err); err == nil {
			l, err = c.writeLabel(ctx, q.Map(), file, name)
		}
	}
	if err != nil {
		return id, err
	}
	fmt.Fprintf(c.Out, "claimed  %s as %s\n", path, name)
	if !l.Baseline.Measured.IsZero() {
		fmt.Fprintf(c.Out, "  measured   %s\n", DescribeBaseline(l.Baseline))
	}
	return l.Disk, errors.Join(giveDevice(file), c.configure(path))
}

func (c *Claim) writeLabel(ctx context.Context, m *topology.Map, path, name string) (l label.Label, err error) {
	if c.Erase != "" { // otherwise only a blank device is written to
		others, err := c.holdOtherPaths(path)
		if err != nil {
			return l, err
		}
		defer others.Close()
	}
	began := time.Now()
	err = c.Progress.During(func() error {
		disk, err := diskmgr.Claim(ctx, path, diskmgr.ClaimOptions{
			OpenOptions: diskmgr.OpenOptions{Cluster: m.Cluster}, ClusterName: m.Name, Name: name,
			AcceptDataLoss: c.Erase, Measure: c.Measure,
		})
		if err != nil {
			return err
		}
		l = disk.Label()
		return disk.Close()
	}, func() { c.Progress.Set(uint64(time.Since(began)), uint64(c.Measure), "measuring %s", path) })
	return l, err
}

// takeFromDaemon releases the disk that --accept-erasure names, if the cluster can spare it. It returns busy for any
// other device.
func (c *Claim) takeFromDaemon(ctx context.Context, q Cluster, path string, busy error) error {
	f := examine(ctx, path, q.Map().Cluster)
	if f.State != diskmgr.Ours {
		return busy
	}
	if err := checkConsent(f, c.Erase); err != nil {
		return err
	}
	dev, err := c.GiveUp(ctx, q, f.Label.Disk, path)
	if err != nil {
		return err
	}
	return dev.Close()
}

// DescribeBaseline returns the result of a claim's benchmark in one line.
func DescribeBaseline(b label.Baseline) string {
	return fmt.Sprintf("writes %s/s, reads %s/s; random read %.2f ms, flush %.2f ms",
		ashlar.FormatSize(b.WriteRate), ashlar.FormatSize(b.ReadRate), b.ReadMedian.Seconds()*1000, b.FlushMedian.Seconds()*1000)
}

// All claims one device after the other and says how each went. With allBlank, devices that are
// not blank, or may hold data, are skipped.
func (c *Claim) All(ctx context.Context, paths []string, allBlank bool) error {
	q, err := c.dial(ctx)
	if err != nil {
		return err
	}
	defer q.Close()
	if _, err := q.Await(ctx, func(m *topology.Map) bool { return m != nil }); err != nil {
		return err
	}
	return c.claimAll(ctx, q, paths, allBlank)
}

func (c *Claim) claimAll(ctx context.Context, q Cluster, paths []string, allBlank bool) error {
	if err := CheckResponding(paths...); err != nil {
		return err
	}
	places, _, err := Places(c.Config.Disks)
	if err != nil { // a label there may have the next name
		return err
	}
	m, claimed, rejected := q.Map(), 0, 0
	last := LastNumber(c.Config.Name, m, diskmgr.Names(ctx, places, m.Cluster))
	for _, path := range paths {
		if allBlank && diskmgr.InDirectory(path) { // its file system may not be mounted
			fmt.Fprintf(c.Out, "left     %s: a directory is claimed only by name\n", path)
			continue
		}
		if allBlank {
			if why := c.cautionUnlessListed(examine(ctx, path, m.Cluster)); why != "" {
				fmt.Fprintf(c.Out, "left     %s: it %s, and is claimed only by name\n", path, why)
				continue
			}
		}
		name := fmt.Sprintf("%s/d%02d", c.Config.Name, last+claimed+1)
		_, err := c.claim(ctx, q, path, name)
		var rejection *diskmgr.Refusal
		switch {
		case err == nil:
			claimed++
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
		if ashlar.Is(err, ashlar.Invalid) || ashlar.Is(err, ashlar.NotFound) && !among(places, path) {
			return exit.With(exit.Usage, err)
		} else if err != nil {
			return err
		}
	}
	if rejected > 0 {
		return exit.Errorf(exit.Rejected, "%d of %d devices were rejected; nothing was written to them", rejected, len(paths))
	}
	if claimed == 0 {
		fmt.Fprintln(c.Out, "No device was claimed.\nNext:  ashlar disk list --all")
		return nil
	}
	if c.restart {
		fmt.Fprintf(c.Out, "Next:  %s && ashlar plan\n", restartDaemon)
		return nil
	}
	fmt.Fprintln(c.Out, "A running daemon starts using them within seconds.\nNext:  ashlar plan")
	return nil
}
