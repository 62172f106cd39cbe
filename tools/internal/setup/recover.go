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
	"ashlar/s3gw/textfile"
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
func (r *Installer) heldDir() string { return r.TLSDir(DaemonService) + ".held" }

// replaceSaved sets the restored files aside that WriteFiles has to write again.
func (r *Installer) replaceSaved(ctx context.Context) error {
	rec := r.Record
	if rec.Recovery == nil || rec.Unwritten == nil {
		return nil
	}
	if err := r.stopServices(ctx); err != nil { // after a reboot, they try to start
		return err
	}
	member, err := r.RenderConfig(PlacementService)
	if err != nil {
		return err
	}
	keys := rec.Unwritten.Secrets
	files := map[string][]byte{KeyringFile: keys.Keyring, SecretFile: []byte(keys.RootSecret + "\n"), "placement.toml": member}
	if own, err := os.ReadFile(r.ConfigPath(KeyringFile)); err == nil && IsOlderKeyring(keys.Keyring, own) {
		r.Say("%s stays, because it has a later key than the keyring that this recovery was given. Copy it to the other gateways.", r.ConfigPath(KeyringFile))
		delete(files, KeyringFile)
	}
	for name, text := range files {
		if err := r.SetAside(r.ConfigPath(name), text); err != nil {
			return err
		}
	}
	for s, own := range map[Service]map[string]string{
		DaemonService:  {"zone": rec.Zone, "listen": r.at(r.Ports.Data), "listen-rpc": r.at(r.Ports.Daemon)},
		GatewayService: {"root-access-key": rec.RootAccessKey, "root-secret-file": r.ConfigPath(SecretFile), "keyring-file": r.ConfigPath(KeyringFile)},
	} {
		if !Exists(r.ConfigPath(s.Name + ".toml")) {
			continue
		}
		err := r.EditConfig(s, func(text []byte) []byte {
			own["tls-dir"] = r.TLSDir(s)
			text = setKeys(tlsOff.ReplaceAll(text, nil), own)
			if s == DaemonService {
				text = SetValue(setKey(text, "name", rec.Name), "disks", quoteAll(r.configuredDisks(linkDir)))
			} else {
				text = rec.Listeners.edit(text)
			}
			return SetValue(text, "placement", quoteAll(r.MemberAddresses()))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *Installer) newRebuild(ring *keyring.Ring, secret string, devices []string) *recovery.Run {
	return &recovery.Run{
		Devices: devices, Cluster: r.Record.Plan.ID.String(), Keyring: ring, Secret: secret, WorkDir: r.StatePath(workDir), Out: r.Out,
		AcceptDataLoss: r.Options.AcceptDataLoss, AcceptMissingKeys: r.Options.AcceptMissingKeys, CheckMap: checkStopped,
	}
}

// recoverData returns when the daemon serves its previous disks.
func (r *Installer) recoverData(ctx context.Context) error {
	rec := r.Record
	if rec.Recovery == nil {
		return nil
	}
	var cfg daemon.Config
	if _, err := settings.Read(r.ConfigPath("daemon.toml"), &cfg); err != nil {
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
	if err := InTurn(ctx, r.awaitDaemon, r.RememberCluster); err != nil {
		return err
	}
	rec.Recovery, rec.Plan.Recovering, rec.Recovered = nil, false, true
	if err := r.SaveRecord(); err != nil {
		return err
	}
	return os.RemoveAll(r.StatePath(workDir))
}

func (r *Installer) awaitDaemon(ctx context.Context) error {
	return Await(ctx, recoveryTimeout, "ashlar-daemon", func() error { return r.Ready(ctx, DaemonService.Name) })
}

// takeDisksBack starts the daemon in its previous zone and rack, once the quorum has its cluster.
func (r *Installer) takeDisksBack(ctx context.Context, cfg *daemon.Config) error {
	rec := r.Record
	var m *topology.Map
	err := Await(ctx, StartTimeout, "the cluster map", func() (err error) {
		if m, err = r.ClusterMap(ctx); err == nil && m.Cluster != rec.Plan.ID {
			err = errors.New("the placement quorum has that of another cluster")
		}
		return err
	})
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(m.Hosts, func(h topology.Host) bool { return h.Name == rec.Name }); i >= 0 && !rec.Recovery.ZoneGiven {
		h := m.Hosts[i]
		rec.Zone = h.Zone
		if rec.First {
			rec.Plan.Zone = h.Zone
		}
		err := r.EditConfig(DaemonService, func(text []byte) []byte {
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
	if Exists(r.heldDir()) {
		if err := ashlar.RenameFile(r.heldDir(), r.TLSDir(DaemonService)); err != nil {
			return err
		}
	}
	if err := SyncDir(r.StatePath(DaemonService.Name)); err != nil {
		return err
	}
	r.Say("Starting the daemon. It indexes its disks, which can take half an hour.")
	return r.Start(ctx, DaemonService.Name)
}

// following calls f with a client that follows the quorum.
func (r *Installer) following(ctx context.Context, f func(context.Context, *client.Client) error) error {
	return r.WithQuorum(func(c *client.Client) error {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		go c.Run(ctx)
		return f(ctx, c)
	})
}

// offerDisks is the part of a server that joins a recovery of all servers.
func (r *Installer) offerDisks(ctx context.Context, cfg *daemon.Config) error {
	if Exists(r.heldDir()) {
		held := *cfg
		held.TLSDir = r.heldDir()
		err := recovery.Offer(ctx, &held, r.Out, func(disks int) {
			r.Say("The first server reads the %s when all servers have joined. Leave this command running.", ui.Count(disks, "disk"))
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
func (r *Installer) rebuildMetadata(parent context.Context, cfg *daemon.Config) error {
	ctx, fail := context.WithCancelCause(parent)
	defer fail(nil)
	m, err := r.ClusterMap(ctx)
	if err != nil {
		return err
	}
	if m.Cluster != r.Record.Plan.ID {
		if err := r.awaitServers(ctx); err != nil {
			return err
		}
	}
	b := r.rebuild
	if b == nil {
		ring, err := keyring.Read(r.ConfigPath(KeyringFile))
		if err != nil {
			return err
		}
		secret, _ := textfile.Secret(r.ConfigPath(SecretFile)) // the keyring usually opens the disks
		b = r.newRebuild(ring, secret, cfg.Disks)
	}
	if b.Identity, err = wire.OpenRenewable(r.ConfigPath(OperatorDir), "", wire.RoleOperator, nil); err != nil {
		return err
	}
	b.Servers = r.Record.Recovery.Hosts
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
	return r.result.Recovery.Render(r.Out)
}

// awaitServers invites the other servers, and returns when all offer their disks.
func (r *Installer) awaitServers(ctx context.Context) error {
	rec, state := r.Record, r.Record.Recovery
	others := rec.Plan.Servers - 1
	if err := r.noteJoined(); err != nil {
		return err
	}
	if missing := others - len(state.Hosts); missing > 0 {
		var gateway s3gw.Config
		_, err := settings.Read(r.ConfigPath("gateway.toml"), &gateway)
		if err == nil { // an invitation that is used up would be removed with its list of servers
			state.Token, err = r.invite(rec.Plan, gateway, missing+1)
		}
		if err := errors.Join(err, r.SaveRecord()); err != nil {
			return err
		}
		r.Say("\nWaiting for %s. On each, run `ashlar setup --recover --join-file -` within an hour, and paste this token:\n\n  %s\n", ui.Count(missing, "more server"), state.Token)
	}
	err := Await(ctx, recoveryTimeout, "the other servers", func() error {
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
	return errors.Join(new(pki.Invitation).Save(r.TLSDir(PlacementService), key), r.SaveRecord())
}

// noteJoined records the servers that have used the token, also if it has expired since.
func (r *Installer) noteJoined() error {
	state := r.Record.Recovery
	if state.Token == "" {
		return nil
	}
	key, err := tokenKey(state.Token)
	if err != nil {
		return err
	}
	invitation, err := pki.Invited(r.TLSDir(PlacementService), key, time.Time{})
	if ashlar.Is(err, ashlar.Denied) {
		return nil
	} else if err != nil {
		return err
	}
	for _, s := range invitation.Joined {
		host, _, _ := net.SplitHostPort(s.Address)
		if address := net.JoinHostPort(host, strconv.Itoa(r.Ports.Data)); !slices.Contains(state.Hosts, address) {
			state.Hosts = append(state.Hosts, address)
			r.Say("%s has joined.", s.Name)
			if err := r.SaveRecord(); err != nil {
				return err
			}
		}
	}
	return nil
}
