package setup

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strconv"
	"time"

	"ashlar"
	"ashlar/daemon"
	hosts "ashlar/daemon/client"
	"ashlar/placement/client"
	"ashlar/placement/pki"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/settings"
)

const (
	// workDir, in the state directory, has the metadata that was read from the journal.
	workDir = "setup-recovery"
	// recoveryTimeout bounds the waits for the operator, and for a daemon that indexes its disks.
	recoveryTimeout = 24 * time.Hour
)

// recoveryState is the part of the record that an unfinished --recover has.
type recoveryState struct {
	// ZoneGiven is false if the zone comes from the cluster map.
	ZoneGiven bool `json:"zone_given,omitempty"`
	// Metrics is from a restored placement.toml.
	Metrics string `json:"metrics,omitempty"`
	// Token invites the other servers, if all are recovered. Hosts are the addresses of those that used it.
	Token string   `json:"token,omitempty"`
	Hosts []string `json:"hosts,omitempty"`
}

// heldDir keeps the daemon's certificate until the quorum has the recovered map. Without it, a
// reboot cannot make the daemon join an empty cluster.
func (r *run) heldDir() string { return r.tlsDir(daemonService) + ".held" }

// replaceSaved sets the restored files aside that writeFiles has to write again.
func (r *run) replaceSaved(ctx context.Context) error {
	rec := r.record
	if rec.Recovery == nil || rec.Unwritten == nil {
		return nil
	}
	if err := r.stopServices(ctx); err != nil { // after a reboot, they try to start
		return err
	}
	member, err := r.render(placementService)
	if err != nil {
		return err
	}
	keys := rec.Unwritten.Secrets
	files := map[string][]byte{keyringFile: keys.Keyring, secretFile: []byte(keys.RootSecret + "\n"), "placement.toml": member}
	if own, err := os.ReadFile(r.config(keyringFile)); err == nil && isOlderKeyring(keys.Keyring, own) {
		r.say("%s stays, because it has a later key than the keyring that this recovery was given. Copy it to the other gateways.", r.config(keyringFile))
		delete(files, keyringFile)
	}
	for name, text := range files {
		if err := r.setAside(r.config(name), text); err != nil {
			return err
		}
	}
	for s, own := range map[service]map[string]string{
		daemonService:  {"zone": rec.Zone, "listen": r.at(r.Ports.Data), "listen-rpc": r.at(r.Ports.Daemon)},
		gatewayService: {"listen": rec.Listen, "tls-listen": rec.TLSListen, "tls-cert-file": rec.TLSCertFile, "tls-key-file": rec.TLSKeyFile, "root-access-key": rec.RootAccessKey, "root-secret-file": r.config(secretFile), "keyring-file": r.config(keyringFile)},
	} {
		if !exists(r.config(s.name + ".toml")) {
			continue
		}
		err := r.edit(s, func(text []byte) []byte {
			own["tls-dir"] = r.tlsDir(s)
			text = setKeys(text, own)
			if s == daemonService {
				text = setValue(setKey(text, "name", rec.Name), "disks", quoteAll(r.configuredDisks(linkDir)))
			}
			return setValue(text, "placement", quoteAll(r.memberAddresses()))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *run) newRebuild(ring *keyring.Ring, devices []string) *recovery.Run {
	return &recovery.Run{
		Devices: devices, Cluster: r.record.Plan.ID.String(), Keyring: ring, WorkDir: r.state(workDir), Out: r.out,
		AcceptDataLoss: r.opt.AcceptDataLoss, AcceptMissingKeys: r.opt.AcceptMissingKeys, CheckMap: checkStopped,
	}
}

// recoverData returns when the daemon serves its previous disks.
func (r *run) recoverData(ctx context.Context) error {
	rec := r.record
	if rec.Recovery == nil {
		return nil
	}
	var cfg daemon.Config
	if _, err := settings.Read(r.config("daemon.toml"), &cfg); err != nil {
		return err
	}
	step := r.takeDisksBack
	if rec.First {
		step = r.rebuildMetadata
	} else if rec.Plan.Recovering {
		step = r.offerDisks
	}
	if err := step(ctx, &cfg); err != nil {
		return err
	}
	if err := inTurn(ctx, r.awaitDaemon, r.rememberCluster); err != nil {
		return err
	}
	rec.Recovery, rec.Plan.Recovering, rec.Recovered = nil, false, true
	if err := r.save(); err != nil {
		return err
	}
	return os.RemoveAll(r.state(workDir))
}

func (r *run) awaitDaemon(ctx context.Context) error {
	return await(ctx, recoveryTimeout, "ashlar-daemon", func() error { return r.Ready(ctx, daemonService.name) })
}

// takeDisksBack starts the daemon in its previous zone and rack, once the quorum has its cluster.
func (r *run) takeDisksBack(ctx context.Context, cfg *daemon.Config) error {
	rec := r.record
	var m *topology.Map
	err := await(ctx, startTimeout, "the cluster map", func() (err error) {
		if m, err = r.clusterMap(ctx); err == nil && m.Cluster != rec.Plan.ID {
			err = errors.New("the placement quorum has that of another cluster")
		}
		return err
	})
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(m.Hosts, func(h topology.Host) bool { return h.Name == rec.Name }); i >= 0 && !rec.Recovery.ZoneGiven {
		h := m.Hosts[i]
		if rec.Zone = h.Zone; rec.First {
			rec.Plan.Zone = h.Zone
		}
		err := r.edit(daemonService, func(text []byte) []byte {
			if h.Rack != "" && h.Rack != h.Name {
				text = setKey(text, "rack", h.Rack)
			}
			return setKey(text, "zone", h.Zone)
		})
		if err != nil {
			return err
		}
	}
	disks, err := r.labelledDisks(ctx, cfg.Disks, m.Cluster)
	if err != nil {
		return err
	}
	for _, f := range disks { // udev has seen them before the package was installed
		if err := r.giveDisk(ctx, f.Device.Path); err != nil {
			return err
		}
	}
	if exists(r.heldDir()) {
		if err := ashlar.RenameFile(r.heldDir(), r.tlsDir(daemonService)); err != nil {
			return err
		}
	}
	if err := syncDir(r.state(daemonService.name)); err != nil {
		return err
	}
	r.say("Starting the daemon. It indexes its disks, which can take half an hour.")
	return r.Start(ctx, daemonService.name)
}

// following calls f with a client that follows the quorum.
func (r *run) following(ctx context.Context, f func(context.Context, *client.Client) error) error {
	return r.withQuorum(func(c *client.Client) error {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		go c.Run(ctx)
		return f(ctx, c)
	})
}

// offerDisks is the part of a server that joins a recovery of all servers.
func (r *run) offerDisks(ctx context.Context, cfg *daemon.Config) error {
	if exists(r.heldDir()) {
		held := *cfg
		held.TLSDir = r.heldDir()
		err := recovery.Offer(ctx, &held, r.out, func(disks int) {
			r.say("The first server reads the %s when all servers have joined. Leave this command running.", ui.Count(disks, "disk"))
		})
		if err != nil {
			return err
		}
	}
	if err := r.takeDisksBack(ctx, cfg); err != nil {
		return err
	}
	if err := r.awaitDaemon(ctx); err != nil {
		return err
	}
	return r.following(ctx, func(ctx context.Context, c *client.Client) error {
		_, err := c.Wait(ctx, func(m *topology.Map) bool { return m != nil && m.Formed() })
		return err
	})
}

// rebuildMetadata is `ashlar recover` on the first server.
func (r *run) rebuildMetadata(parent context.Context, cfg *daemon.Config) error {
	ctx, fail := context.WithCancelCause(parent)
	defer fail(nil)
	m, err := r.clusterMap(ctx)
	if err != nil {
		return err
	}
	if m.Cluster != r.record.Plan.ID {
		if err := r.awaitServers(ctx); err != nil {
			return err
		}
	}
	b := r.rebuild
	if b == nil {
		ring, err := keyring.Read(r.config(keyringFile))
		if err != nil {
			return err
		}
		b = r.newRebuild(ring, cfg.Disks)
	}
	if b.Identity, err = wire.OpenRenewable(r.config(operatorDir), "", wire.RoleOperator, nil); err != nil {
		return err
	}
	b.Servers = r.record.Recovery.Hosts
	b.StartHosts = func() error {
		if err := r.takeDisksBack(ctx, cfg); err != nil {
			return err
		}
		if m.Formed() { // the shards of a daemon that is starting are not lost
			return r.awaitDaemon(ctx)
		}
		go func() { // ends with ctx
			if err := r.awaitDaemon(ctx); err != nil {
				fail(err)
			}
		}()
		return nil
	}
	err = r.following(ctx, func(ctx context.Context, c *client.Client) (err error) {
		b.Place, b.Hosts = c, hosts.NewHosts(c.Map).Secure(b.Identity)
		defer b.Hosts.Close()
		r.result.Recovery, err = b.Recover(ctx, nil)
		return err
	})
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	} else if err != nil {
		return err
	}
	return r.result.Recovery.Render(r.out)
}

// awaitServers invites the other servers, and returns when all offer their disks.
func (r *run) awaitServers(ctx context.Context) error {
	rec, state := r.record, r.record.Recovery
	others := rec.Plan.Servers - 1
	if err := r.noteJoined(); err != nil {
		return err
	}
	if missing := others - len(state.Hosts); missing > 0 {
		var gateway s3gw.Config
		_, err := settings.Read(r.config("gateway.toml"), &gateway)
		if err == nil { // an invitation that is used up would be removed with its list of servers
			state.Token, err = r.invite(rec.Plan, gateway, missing+1)
		}
		if err := errors.Join(err, r.save()); err != nil {
			return err
		}
		r.say("\nWaiting for %s. On each, run `ashlar setup --recover --join-file -` within an hour, and paste this token:\n\n  %s\n", ui.Count(missing, "more server"), state.Token)
	}
	err := await(ctx, recoveryTimeout, "the other servers", func() error {
		if err := r.noteJoined(); err != nil {
			return denied("%w", err)
		}
		if len(state.Hosts) < others {
			return errors.New("not all have joined")
		}
		for _, address := range state.Hosts {
			conn, err := net.DialTimeout("tcp", address, 3*time.Second)
			if err != nil {
				return err
			}
			conn.Close()
		}
		return nil
	})
	if err != nil || state.Token == "" {
		return err
	}
	key, err := tokenKey(state.Token)
	if err != nil {
		return err
	}
	state.Token = ""
	return errors.Join(new(pki.Invitation).Save(r.tlsDir(placementService), key), r.save())
}

// noteJoined records the servers that have used the token, also if it has expired since.
func (r *run) noteJoined() error {
	state := r.record.Recovery
	if state.Token == "" {
		return nil
	}
	key, err := tokenKey(state.Token)
	if err != nil {
		return err
	}
	invitation, err := pki.Invited(r.tlsDir(placementService), key, time.Time{})
	if ashlar.Is(err, ashlar.Denied) {
		return nil
	} else if err != nil {
		return err
	}
	for _, s := range invitation.Joined {
		host, _, _ := net.SplitHostPort(s.Address)
		if address := net.JoinHostPort(host, strconv.Itoa(r.Ports.Data)); !slices.Contains(state.Hosts, address) {
			state.Hosts = append(state.Hosts, address)
			r.say("%s has joined.", s.Name)
			if err := r.save(); err != nil {
				return err
			}
		}
	}
	return nil
}
