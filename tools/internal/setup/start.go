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

// startTimeout bounds each wait for a service.
const startTimeout = 3 * time.Minute

type service struct {
	name, user string
	role       wire.Role
}

var (
	placementService = service{"placement", "ashlar-placement", wire.RolePlacement}
	daemonService    = service{"daemon", "ashlar", wire.RoleStorage}
	gatewayService   = service{"gateway", "ashlar-gateway", wire.RoleGateway}
	services         = []service{placementService, daemonService, gatewayService}
)

func (r *run) ownServices() []service {
	if r.record.Member && (r.record.Unwritten != nil || exists(r.config("placement.toml"))) {
		return services
	}
	return services[1:]
}

// withQuorum calls f with a client that has the operator's certificate.
func (r *run) withQuorum(f func(*client.Client) error) error {
	var cfg daemon.Config
	if _, err := settings.Read(r.config("daemon.toml"), &cfg); err != nil {
		return err
	}
	id, err := wire.OpenRenewable(r.config(operatorDir), "", wire.RoleOperator, nil)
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
func (r *run) awaitQuorum(ctx context.Context, what string, check func(*client.Client) error) error {
	return r.withQuorum(func(c *client.Client) error {
		return await(ctx, startTimeout, what, func() error { return check(c) })
	})
}

func (r *run) clusterMap(ctx context.Context) (m *topology.Map, err error) {
	err = r.awaitQuorum(ctx, "the placement quorum", func(c *client.Client) error {
		err := c.Refresh(ctx)
		if m = c.Map(); m == nil {
			return errors.Join(errors.New("it has no cluster map"), err)
		}
		return nil
	})
	return m, err
}

func (r *run) status(ctx context.Context) (st health.Status, err error) {
	err = r.awaitQuorum(ctx, "the placement quorum", func(c *client.Client) (err error) {
		st, err = c.Status(ctx)
		return err
	})
	return st, err
}

func (r *run) awaitService(ctx context.Context, s service) error {
	return await(ctx, startTimeout, "ashlar-"+s.name, func() error { return r.Ready(ctx, s.name) })
}

// replaceMember lets a reinstalled server's member rejoin: the quorum rejects one that has
// forgotten its votes.
func (r *run) replaceMember(ctx context.Context) error {
	rec := r.record
	if rec.First || rec.Done || (placement.Config{Dir: r.state(placementService.name)}).HasState() {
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

// startMember returns when this server's member votes, so that the next server finds a majority.
func (r *run) startMember(ctx context.Context) error {
	if !slices.Contains(r.ownServices(), placementService) {
		return nil
	}
	if err := r.replaceMember(ctx); err != nil {
		return err
	}
	if err := r.Start(ctx, placementService.name); err != nil {
		return err
	}
	err := r.awaitQuorum(ctx, "ashlar-placement", func(c *client.Client) error {
		if err := r.Ready(ctx, placementService.name); err != nil || r.record.Done {
			return err
		}
		all, err := c.Members(ctx)
		if err != nil || slices.ContainsFunc(all, func(m client.Member) bool {
			return m.Name == r.record.Name && (m.State == client.MemberVoting || m.State == client.MemberLeader)
		}) {
			return err
		}
		return fmt.Errorf("it does not vote. The servers must reach each other on the ports %d and %d", r.Ports.Peer, r.Ports.Placement)
	})
	if err != nil || !r.record.First || r.record.Done {
		return err
	}
	if _, err := r.clusterMap(ctx); err != nil {
		return err
	}
	return r.forbidNewQuorum()
}

// startServices waits for the gateway only if this server completes the cluster.
func (r *run) startServices(ctx context.Context) error {
	if err := r.Start(ctx, daemonService.name); err != nil {
		return err
	}
	if err := r.awaitService(ctx, daemonService); err != nil {
		return err
	}
	if err := r.Start(ctx, gatewayService.name); err != nil {
		return err
	}
	var st health.Status
	err := await(ctx, startTimeout, "the cluster to form", func() (err error) {
		if st, err = r.status(ctx); err != nil {
			return err
		}
		m, err := r.clusterMap(ctx)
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
		err = r.awaitService(ctx, gatewayService)
	}
	if err != nil || r.record.Done {
		return err
	}
	if r.record.Container == nil {
		r.say("The services are running, and start with every boot.")
	}
	r.record.Done = true
	return r.save()
}

// rememberCluster lets later starts tell their own disks from those of another cluster.
func (r *run) rememberCluster(ctx context.Context) error {
	m, err := r.clusterMap(ctx)
	if err == nil {
		r.record.Plan.ID = m.Cluster
	}
	if err == nil && m.Formed() {
		r.record.Plan.Large, r.record.Plan.Small = m.Settings.Large, m.Settings.Small
	}
	return err
}
