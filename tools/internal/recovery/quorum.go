package recovery

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	secure "ashlar/placement/wire"
)

// Quorum gives an empty quorum the cluster map and leaves the shards as they are. It takes the
// newest map of the running daemons, starting with those at the given listen-rpc addresses, or
// else the newest on the disks.
func (r *Run) Quorum(ctx context.Context, daemons []string, fromDisks bool) error {
	defer r.out().Clear()
	have, err := r.currentMap(ctx)
	if err != nil {
		return err
	}
	if len(have.Hosts) > 0 {
		return reject("the placement quorum has a leader and %d hosts, and needs no recovery", len(have.Hosts))
	}
	var m *topology.Map
	switch {
	case !fromDisks && len(daemons) == 0:
		err = errors.New("no daemon is configured on this server: name the listen-rpc address of one with --host-addresses")
	case !fromDisks:
		m, err = r.newestOfHosts(ctx, daemons)
	default:
		if err := r.unlock(ctx, nil); err != nil {
			return err
		}
		var f *Findings
		if f, _, err = r.gather(ctx); err == nil {
			m = f.Map
			r.list("Warning", f.Warnings)
		}
	}
	if err != nil {
		return err
	}
	r.say("The newest map of cluster %q has epoch %d, %d hosts and %d disks. The empty quorum continues with it.", m.Name, m.Epoch, len(m.Hosts), len(m.Disks))
	r.say("Risk: later changes to the map are lost, as are the event history and any decision that no host had learned of. The metadata is not changed.")
	if r.DryRun {
		return ErrDryRun
	}
	if _, err = r.Place.Adopt(ctx, m); ashlar.Is(err, ashlar.Denied) {
		return Refusal(err.Error())
	}
	return err
}

// newestOfHosts asks the daemons at some addresses, and then all that their newest map names.
func (r *Run) newestOfHosts(ctx context.Context, addrs []string) (newest *topology.Map, err error) {
	var mu sync.Mutex
	var failures []error
	for asked := map[string]bool{}; len(addrs) > 0; {
		var g errgroup.Group
		g.SetLimit(4 * hostsAtOnce)
		for _, addr := range addrs {
			asked[addr] = true
			g.Go(func() error {
				m, err := r.mapOf(ctx, addr)
				mu.Lock()
				defer mu.Unlock()
				switch {
				case err != nil:
					failures = append(failures, fmt.Errorf("%s: %w", addr, err))
				case newest != nil && m.Cluster != newest.Cluster:
					return reject("the daemon at %s belongs to another cluster than the others", addr)
				case newest == nil || m.Epoch > newest.Epoch:
					newest = m
				}
				return nil
			})
		}
		if err := g.Wait(); err != nil {
			return nil, err
		}
		if newest == nil {
			return nil, fmt.Errorf("no daemon has the cluster map: %w\nName the listen-rpc address of a running one with --host-addresses. If none is running, use --from-disks", errors.Join(failures...))
		}
		addrs = nil
		for _, h := range newest.Hosts {
			if !asked[h.RPC] && h.State != topology.HostOut {
				addrs = append(addrs, h.RPC)
			}
		}
	}
	for _, err := range failures {
		r.say("Warning: a daemon did not respond, and may have a newer map: %v", err)
	}
	return newest, nil
}

func (r *Run) mapOf(ctx context.Context, addr string) (*topology.Map, error) {
	conn, err := wire.DialShards(addr, grpc.WithTransportCredentials(r.Identity.Credentials(secure.RoleStorage)))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	reply, err := askHost(ctx, conn, wire.BackupRequest{Step: wire.BackupMap})
	if err != nil {
		return nil, err
	}
	if len(reply.Page.Rows) != 1 {
		return nil, errors.New("it sent no map")
	}
	return secure.Decode(reply.Page.Rows[0].Value)
}
