package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"

	"ashlar/daemon"
	placement "ashlar/placement/client"
	"ashlar/placement/topology"
	secure "ashlar/placement/wire"
)

// Offer serves the disks of a daemon that is not running, at its address and with its certificate,
// until the quorum has their cluster's map. It calls ready when they have been read.
func Offer(parent context.Context, cfg *daemon.Config, out io.Writer, ready func(disks int)) error {
	ctx, stop := context.WithCancel(parent)
	defer stop()
	id, err := secure.OpenIdentity(cfg.TLSDir, cfg.TLSMode, secure.RoleStorage, nil)
	if err != nil {
		return err
	}
	place, err := placement.New(placement.Config{Members: cfg.Placement, Identity: id})
	if err != nil {
		return err
	}
	defer place.Close()
	ln, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return fmt.Errorf("%w: stop ashlar-daemon on this server first", err)
	}
	defer ln.Close()
	disks, err := Local(ctx, cfg.Disks, func(done, all int) { fmt.Fprintf(out, "  %d of %d devices read\n", done, all) })
	if err != nil {
		return err
	}
	ready(len(disks))
	go place.Run(ctx)
	go func() {
		defer stop()
		_, _ = place.Wait(ctx, func(m *topology.Map) bool { // fails only when ctx ends
			return m != nil && slices.ContainsFunc(disks, func(d Disk) bool { return d.Cluster == m.Cluster })
		})
	}()
	return errors.Join(Serve(ctx, ln, id, disks), parent.Err())
}
