package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar/daemon"
	"ashlar/placement"
	"ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/tools/settings"
)

// StartTimeout bounds each wait for a service.
const StartTimeout = 3 * time.Minute

// Service is one of the three services of a server.
type Service struct {
	Name, user string
	Role       wire.Role
}

// The services, in the order of their start.
var (
	PlacementService = Service{"placement", "ashlar-placement", wire.RolePlacement}
	DaemonService    = Service{"daemon", "ashlar", wire.RoleStorage}
	GatewayService   = Service{"gateway", "ashlar-gateway", wire.RoleGateway}
	Services         = []Service{PlacementService, DaemonService, GatewayService}
)

func (r *Installer) ownServices() []Service {
	if r.Record.Member && (r.Record.Unwritten != nil || Exists(r.ConfigPath("placement.toml"))) {
		return Services
	}
	return Services[1:]
}

// WithQuorum calls f with a client that has the operator's certificate.
func (r *Installer) WithQuorum(f func(*client.Client) error) error {
	var cfg daemon.Config
	if _, err := settings.Read(r.ConfigPath("daemon.toml"), &cfg); err != nil {
		return err
	}
	id, err := wire.OpenRenewable(r.ConfigPath(OperatorDir), "", wire.RoleOperator, nil)
	if err != nil {
		return err
	}
	c, err := client.New(client.Config{Members: append(cfg.Placement, client.Announced(cfg.TLSDir)...), Identity: id})
	if err != nil {
		return err
	}
	defer c.Close()
	return f(c)
}

// awaitQuorum is await for a check that asks the quorum.
func (r *Installer) awaitQuorum(ctx context.Context, what string, check func(*client.Client) error) error {
	return r.WithQuorum(func(c *client.Client) error {
		return Await(ctx, StartTimeout, what, func() error { return check(c) })
	})
}

// ClusterMap waits until the placement quorum has a map, and returns it.
func (r *Installer) ClusterMap(ctx context.Context) (m *topology.Map, err error) {
	err = r.awaitQuorum(ctx, "the placement quorum", func(c *client.Client) error {
		err := c.Refresh(ctx)
		if m = c.Map(); m == nil {
			return errors.Join(errors.New("it has no cluster map"), err)
		}
		return nil
	})
	return m, err
}

func (r *Installer) status(ctx context.Context) (st health.Status, err error) {
	err = r.awaitQuorum(ctx, "the placement quorum", func(c *client.Client) (err error) {
		st, err = c.Status(ctx)
		return err
	})
	return st, err
}

func (r *Installer) awaitService(ctx context.Context, s Service) error {
	return Await(ctx, StartTimeout, "ashlar-"+s.Name, func() error { return r.Ready(ctx, s.Name) })
}

// replaceMember lets a reinstalled server's member rejoin: the quorum rejects one that has
// forgotten its votes.
func (r *Installer) replaceMember(ctx context.Context) error {
	rec := r.Record
	if rec.First || rec.Done || (placement.Config{Dir: r.StatePath(PlacementService.Name)}).HasState() {
		return nil
	}
	return r.awaitQuorum(ctx, "the placement quorum", func(c *client.Client) error {
		all, err := c.Members(ctx)
		if err != nil || !slices.ContainsFunc(all, func(m client.Member) bool { return m.Name == rec.Name && m.State == client.MemberOffline }) {
			return err
		}
		return c.ReplaceMember(ctx, rec.Name)
	})
}

// StartMember returns when this server's member votes, so that the next server finds a majority.
func (r *Installer) StartMember(ctx context.Context) error {
	if !slices.Contains(r.ownServices(), PlacementService) {
		return nil
	}
	if err := r.replaceMember(ctx); err != nil {
		return err
	}
	if err := r.Start(ctx, PlacementService.Name); err != nil {
		return err
	}
	err := r.awaitQuorum(ctx, "ashlar-placement", func(c *client.Client) error {
		if err := r.Ready(ctx, PlacementService.Name); err != nil || r.Record.Done {
			return err
		}
		all, err := c.Members(ctx)
		if err != nil || slices.ContainsFunc(all, func(m client.Member) bool {
			return m.Name == r.Record.Name && (m.State == client.MemberVoting || m.State == client.MemberLeader)
		}) {
			return err
		}
		return fmt.Errorf("it does not vote. The servers must reach each other on the ports %d and %d", r.Ports.Peer, r.Ports.Placement)
	})
	if err != nil || !r.Record.First || r.Record.Done {
		return err
	}
	if _, err := r.ClusterMap(ctx); err != nil {
		return err
	}
	return r.ForbidNewQuorum()
}

// StartServices waits for the gateway only if this server completes the cluster.
func (r *Installer) StartServices(ctx context.Context) error {
	if err := r.Start(ctx, DaemonService.Name); err != nil {
		return err
	}
	if err := r.awaitService(ctx, DaemonService); err != nil {
		return err
	}
	if err := r.Start(ctx, GatewayService.Name); err != nil {
		return err
	}
	var st health.Status
	err := Await(ctx, StartTimeout, "the cluster to form", func() (err error) {
		if st, err = r.status(ctx); err != nil {
			return err
		}
		m, err := r.ClusterMap(ctx)
		switch {
		case err != nil:
			return err
		case st.Hosts.Total < len(m.Hosts):
			return errors.New("the status is older than the cluster map")
		case !st.Formed && st.Hosts.Total >= r.expectedHosts():
			return errors.New("`ashlar status` shows what it waits for")
		}
		return nil
	})
	if err != nil {
		return err
	}
	if st.Formed {
		err = r.awaitService(ctx, GatewayService)
	}
	if err != nil || r.Record.Done {
		return err
	}
	if r.Record.Container == nil {
		r.Say("The services are running, and start with every boot.")
	}
	r.Record.Done = true
	return r.SaveRecord()
}

// RememberCluster lets later starts tell their own disks from those of another cluster.
func (r *Installer) RememberCluster(ctx context.Context) error {
	m, err := r.ClusterMap(ctx)
	if err == nil {
		r.Record.Plan.ID = m.Cluster
	}
	if err == nil && m.Formed() {
		r.Record.Plan.Large, r.Record.Plan.Small = m.Settings.Large, m.Settings.Small
	}
	return err
}
