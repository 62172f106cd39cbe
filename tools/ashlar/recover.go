package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/daemon"
	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/tools/dev"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/settings"
)

type recoverFlags struct {
	quorum  quorumFlags
	run     recovery.Run
	keyring string
	asJSON  bool
	// startDaemon is nil where the operator starts the daemons.
	startDaemon func() error
}

func (f *recoverFlags) add(cmd *cobra.Command) {
	f.quorum.add(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.run.WorkDir, "work-dir", "", "directory for a temporary copy of the metadata (default /var/lib/ashlar/recover)")
	flags.BoolVar(&f.run.DryRun, "dry-run", false, "show the findings and the plan, and change nothing")
	flags.BoolVar(&f.run.AcceptDataLoss, "accept-data-loss", false, "continue despite the losses that the findings list")
	flags.BoolVar(&f.asJSON, "json", false, "print the report as one line of JSON; progress goes to standard error")
}

func addDiskSources(cmd *cobra.Command, run *recovery.Run, hosts string) {
	cmd.Flags().StringSliceVar(&run.Devices, "disks", nil, "`devices` on this server (default: disks of daemon.toml)")
	cmd.Flags().StringSliceVar(&run.Servers, "hosts", nil, hosts)
	cmd.Flags().StringVar(&run.Cluster, "cluster", "", "`id` of the cluster, if the disks belong to several")
}

func recoverCommand() *cobra.Command {
	var f recoverFlags
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Rebuild lost metadata and the cluster map from the data disks",
		Long: `Rebuild lost metadata and the cluster map from the data disks.

If everything but the disks is lost: start an empty placement quorum, run "ashlar recover serve"
on the other servers with disks, and name them with --hosts. Start the daemons when the command
says so. If the quorum has its state, the command recovers the shards that are unavailable.
With --dir it does all of this for a stopped dev cluster.

It prints its findings and its plan before it changes anything. It stops with exit code 3 if
the journal is damaged or the keyring does not fit. If it is interrupted, run it again. Exit
code 11 means that the metadata is recovered and some objects cannot be read.`,
		Example: "  ashlar recover --hosts 10.0.0.2:7201,10.0.0.3:7201 --keyring /root/keyring\n  ashlar recover --dir ashlar-dev",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return f.recover(cmd, nil) },
	}
	f.add(cmd)
	addDiskSources(cmd, &f.run, "`addresses` that ashlar recover serve prints on the other servers")
	cmd.Flags().StringVar(&f.keyring, "keyring", "", "`file` of encryption keys to check (default: keyring-file of gateway.toml)")
	cmd.Flags().BoolVar(&f.run.AcceptMissingKeys, "accept-missing-keys", false, "continue although the keyring does not open everything")
	cmd.AddCommand(recoverShardCommand(), recoverQuorumCommand(), recoverServeCommand())
	return cmd
}

func recoverShardCommand() *cobra.Command {
	var f recoverFlags
	cmd := &cobra.Command{
		Use:   "shard SHARD...",
		Short: "Recover a metadata shard from a surviving replica or from the data disks",
		Long: `Recover a metadata shard that has lost the majority of its replicas.

The shard continues from the replica that is left, or from its journal on the data disks if that
is newer or no replica is left. Writes that only the lost replicas had are lost; their pieces
are kept until "ashlar gc release". The other replicas are dropped permanently, so an offline
host that has one needs --accept-data-loss. The other shards keep serving.`,
		Example: "  ashlar recover shard 3",
		RunE: func(cmd *cobra.Command, args []string) error {
			var shards []ashlar.ShardID
			for _, arg := range args {
				n, err := strconv.ParseUint(arg, 10, 32)
				if err != nil {
					return withCode(exitUsage, fmt.Errorf("%q is not the number of a shard: see `ashlar shard list`", arg))
				}
				shards = append(shards, ashlar.ShardID(n))
			}
			if len(shards) == 0 {
				return withCode(exitUsage, errors.New("name a shard, for example 3: see `ashlar shard list`"))
			}
			return f.recover(cmd, shards)
		},
	}
	f.add(cmd)
	return cmd
}

func (f *recoverFlags) recover(cmd *cobra.Command, shards []ashlar.ShardID) error {
	if f.run.Out = cmd.OutOrStdout(); f.asJSON {
		f.run.Out = cmd.ErrOrStderr()
	}
	isDev := f.quorum.dir != "" && len(f.quorum.members) == 0
	if isDev {
		f.run.WorkDir = cmp.Or(f.run.WorkDir, filepath.Join(f.quorum.dir, "recover"))
	}
	f.run.WorkDir = cmp.Or(f.run.WorkDir, "/var/lib/ashlar/recover")
	do, next := f.inCluster, "ashlar status; ashlar plan if disks have changed hosts"
	if isDev && !devRuns(cmd.Context(), f.quorum.dir) {
		do, next = f.inStoppedDev, "start the cluster again with ashlar dev --dir "+f.quorum.dir+" and its other flags"
	}
	report, err := do(cmd, shards)
	if err != nil {
		return recoveryError(cmd, err)
	}
	return f.report(cmd, report, next)
}

func (f *recoverFlags) report(cmd *cobra.Command, report *recovery.Report, next string) (err error) {
	if f.asJSON {
		err = json.NewEncoder(cmd.OutOrStdout()).Encode(report)
	} else if err = report.Render(cmd.OutOrStdout()); err == nil {
		_, err = fmt.Fprintln(cmd.OutOrStdout(), "Next: ", next)
	}
	if err == nil && report.Check.Lost+report.Check.Unknown > 0 {
		err = withCode(exitAtRisk, errors.New("some objects cannot be read: `ashlar repair report` names them"))
	}
	return err
}

func recoveryError(cmd *cobra.Command, err error) error {
	switch refusal := recovery.Refusal(""); {
	case errors.Is(err, recovery.ErrDryRun):
		_, err = fmt.Fprintln(cmd.ErrOrStderr(), "Dry run: nothing was changed.")
	case errors.As(err, &refusal):
		return withCode(exitRefused, err)
	}
	return err
}

func devRuns(ctx context.Context, dir string) bool {
	remote, err := dev.Find(dir)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_, err = remote.Status(ctx)
	return err == nil
}

func (f *recoverFlags) inCluster(cmd *cobra.Command, shards []ashlar.ShardID) (*recovery.Report, error) {
	place, hosts, err := f.quorum.connect(cmd)
	if err != nil {
		return nil, err
	}
	defer place.Close()
	defer hosts.Close()
	r := &f.run
	r.Place, r.Hosts, r.Identity = place, hosts, f.quorum.identity
	r.StartHosts = func() error {
		if f.startDaemon != nil {
			return f.startDaemon()
		}
		if m := place.Map(); m.Formed() {
			return checkListening(m)
		}
		_, err := fmt.Fprintln(r.Out, "Run `systemctl start ashlar-daemon` on every server with disks.")
		return err
	}
	if len(shards) == 0 {
		if err := ownDisks(r); err != nil {
			return nil, err
		}
		var gateway s3gw.Config
		if f.keyring == "" {
			if err := readIfThere("gateway", &gateway); err != nil {
				return nil, err
			}
		}
		if err := f.readKeyring(gateway.KeyringFile); err != nil {
			return nil, err
		}
	}
	return r.Recover(cmd.Context(), shards)
}

// readKeyring reads the file of --keyring, or else the usual one if it is there.
func (f *recoverFlags) readKeyring(usual string) (err error) {
	if _, err := os.Stat(usual); f.keyring == "" && err != nil {
		return nil
	}
	f.run.Keyring, err = keyring.Read(cmp.Or(f.keyring, usual))
	return err
}

// ownDisks adds the disks of this server's daemon, unless devices were named.
func ownDisks(r *recovery.Run) error {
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

func (f *recoverFlags) inStoppedDev(cmd *cobra.Command, shards []ashlar.ShardID) (*recovery.Report, error) {
	ctx, r := cmd.Context(), &f.run
	c, err := dev.OpenStopped(f.quorum.dir, dev.Options{Version: version})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if r.Devices, err = dev.DisksOf(f.quorum.dir); err != nil {
		return nil, err
	}
	if err := f.readKeyring(c.Keyring()); err != nil {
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
	r.StartHosts = func() error { return c.StartHosts(ctx) }
	return r.Recover(ctx, shards)
}
