// Package local runs a recovery from the operator's server or container.
//
// It takes the disks, the keyring and the placement member from the configuration files in /etc/ashlar, or from a
// dev cluster, which it starts if that is stopped. Package recovery does the work, except that PlacementQuorum can
// make this server's placement member a quorum by itself. The recover commands call this package.
package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/daemon/meta/backup"
	"ashlar/placement/health"
	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/tools/dev"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/settings"
)

// WorkDirDefault holds the temporary copy of the metadata on a server.
const WorkDirDefault = "/var/lib/ashlar/recover"

// nextDefault follows a recovery that leaves nothing to do.
const nextDefault = "ashlar status"

// configDir is another directory in tests.
var configDir = connect.ConfigDir

// Recovery is a recovery.Run that completes its inputs from this server or from a dev cluster.
type Recovery struct {
	recovery.Run
	Target connect.Target
	// KeyringFile overrides that of gateway.toml.
	KeyringFile string
	// SecretFile has the root secret for a restore, in place of this server's.
	SecretFile string
	// StateDirs are those of services whose configuration is not in /etc/ashlar.
	StateDirs []string
	// Version is that of the program, for the services of a dev cluster.
	Version string
	// Fatal ends the process for those services; see dev.Options.
	Fatal func(error)
	// InContainer words the next steps for a container.
	InContainer bool

	// backupKey is the last result of BackupKey.
	backupKey []byte
	// startDaemon is nil where the operator starts the daemons.
	startDaemon func() error
	// copies are the state directories that were copied while in use. onDevices says that their disks were not.
	copies    []string
	onDevices bool
}

// advise prints what the operator does next.
func (r *Recovery) advise(text string) error {
	if r.InContainer {
		text = health.ForContainer(text)
	}
	_, err := fmt.Fprintln(r.Out, text)
	return err
}

// Shards recovers some shards, or without any whatever the cluster needs.
func (r *Recovery) Shards(ctx context.Context, shards []ashlar.ShardID) (*recovery.Report, error) {
	do, next := r.inCluster, nextDefault
	if r.Target.IsDev() {
		dir := r.Target.Dir
		r.WorkDir = cmp.Or(r.WorkDir, filepath.Join(dir, "recover"))
		if !r.devRuns(ctx) {
			do, next = r.inStoppedDev, "start the cluster again with ashlar dev --dir "+dir+" and its other flags"
		}
	}
	r.WorkDir = cmp.Or(r.WorkDir, WorkDirDefault)
	report, err := do(ctx, shards)
	if err == nil && report.Next == "" {
		report.Next = next
	}
	return report, err
}

func (r *Recovery) run(ctx context.Context, shards []ashlar.ShardID) (*recovery.Report, error) {
	if len(shards) == 0 {
		return r.Lead(ctx)
	}
	return r.Recover(ctx, shards)
}

func (r *Recovery) devRuns(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_, err := r.Target.Status(ctx)
	return err == nil
}

func (r *Recovery) inCluster(ctx context.Context, shards []ashlar.ShardID) (*recovery.Report, error) {
	q, err := r.Target.Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer q.Close()
	q.Follow(ctx)
	r.Place, r.Hosts, r.Identity = q.Client, q.Hosts, q.Identity
	r.Discover = true
	r.StartHosts = func() error {
		if r.startDaemon != nil {
			return r.startDaemon()
		}
		if m := q.Map(); m.Formed() {
			if connect.CheckListening(m) != nil {
				return &recovery.Advice{Problem: "the hosts of a dev cluster in one process have no listener", Next: "stop `ashlar dev`, and run the command again"}
			}
			return nil
		}
		return r.advise("Run `systemctl start ashlar-daemon` on every server with disks.")
	}
	if len(shards) == 0 {
		if err := r.ownDisks(); err != nil {
			return nil, err
		}
		if err := r.ownKeyring(); err != nil {
			return nil, err
		}
	}
	return r.run(ctx, shards)
}

// Restore is RestoreBackup with the keys of this server.
func (r *Recovery) Restore(ctx context.Context, open func() (io.ReadCloser, error)) (backup.Info, error) {
	if err := r.ReadNamedKeys(); err != nil {
		return backup.Info{}, err
	}
	_ = r.ownKeyring() // most restores need none
	r.UnlockBackup = r.BackupKey(ctx)
	return r.RestoreBackup(ctx, open)
}

// ownKeyring reads the keyring of this server's gateway, unless one was named.
func (r *Recovery) ownKeyring() error {
	var gateway s3gw.Config
	if r.KeyringFile == "" {
		if err := readIfThere("gateway", &gateway); err != nil {
			return err
		}
	}
	if r.Target.IsDev() { // the server's keyring belongs to another cluster
		gateway.KeyringFile = ""
	}
	if err := r.readKeyring(gateway.KeyringFile); err != nil {
		return err
	}
	r.KeyringGuessed = len(r.Target.Members) > 0 && r.KeyringFile == ""
	_, err := os.Stat(gateway.KeyringFile)
	r.KeyringMissing = filepath.IsAbs(gateway.KeyringFile) && errors.Is(err, fs.ErrNotExist) // a credential of systemd is no path
	return nil
}

// readKeyring reads the file of --keyring, or else the usual one if it is there, and the other secrets.
func (r *Recovery) readKeyring(usual string) (err error) {
	r.findSecrets()
	if _, err := os.Stat(usual); r.KeyringFile != "" || err != nil {
		return r.ReadNamedKeys()
	}
	r.Keyring, err = keyring.Read(usual)
	return err
}

// ownDisks adds the disks of this server's daemon, unless devices were named.
func (r *Recovery) ownDisks() error {
	if len(r.Devices) > 0 {
		return nil
	}
	var cfg daemon.Config
	err := readIfThere("daemon", &cfg)
	r.Devices = cfg.Disks
	return err
}

func readIfThere(service string, into any) error {
	path := filepath.Join(configDir, service+".toml")
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	_, err := settings.Read(path, into)
	return err
}

func (r *Recovery) inStoppedDev(ctx context.Context, shards []ashlar.ShardID) (*recovery.Report, error) {
	c, err := dev.OpenStopped(r.Target.Dir, dev.Options{Version: r.Version, Fatal: r.Fatal})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if r.Devices, err = dev.DisksOf(r.Target.Dir); err != nil {
		return nil, err
	}
	if err := r.readKeyring(c.Keyring()); err != nil {
		return nil, err
	}
	if !c.HasQuorum() && len(shards) == 0 {
		if err := r.Prepare(ctx); err != nil {
			return nil, err
		}
	}
	if r.Place, r.Hosts, err = c.StartQuorum(ctx); err != nil {
		return nil, err
	}
	r.StartHosts, r.Stopped = func() error { return c.StartHosts(ctx) }, true
	return r.run(ctx, shards)
}
