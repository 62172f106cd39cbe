package main

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ashlar"
	"ashlar/daemon"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/container"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/recovery/local"
	"ashlar/tools/settings"
)

func addRecoverFlags(cmd *cobra.Command, r *local.Recovery) {
	addQuorumFlags(cmd)
	flags := cmd.Flags()
	flags.StringVar(&r.WorkDir, "work-dir", "", "directory for a temporary copy of the metadata (default "+local.WorkDirDefault+")")
	flags.BoolVar(&r.DryRun, "dry-run", false, "show the findings and the plan, and change nothing")
	flags.BoolVar(&r.AcceptDataLoss, "accept-data-loss", false, "continue despite the losses that the findings list")
	flags.Bool("json", false, "print the report as one line of JSON; progress goes to standard error")
}

func addDiskSources(cmd *cobra.Command, run *recovery.Run, hosts string) {
	cmd.Flags().StringSliceVar(&run.Devices, "devices", nil, "`devices` on this server (default: disks of daemon.toml)")
	cmd.Flags().StringSliceVar(&run.Servers, "host-addresses", nil, hosts)
	cmd.Flags().StringVar(&run.Cluster, "cluster-id", "", "`id` of the cluster, if the disks belong to several")
}

func recoverCommand() *cobra.Command {
	var r local.Recovery
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Find out what was lost or restored, and recover it",
		Long: `Find out what was lost or restored, and recover it: on a server, in a container or in a pod.

It says what has happened and what would be lost. Then it runs the next step, or names it in
its last line. It rebuilds lost metadata from the data disks, and compares all objects with the
disks. If an object's newest content is lost, it offers earlier content that the disks have.
Every loss needs --accept-data-loss. If the command is interrupted, run it again.

Leave the services running. If a single container does not start, run this in place of its
command. With --dir it starts the services of a stopped dev cluster.

If everything but the disks is lost: start an empty placement quorum, run "ashlar recover serve"
on the other servers with disks, and name their addresses or their network with --host-addresses.
The cluster map on the disks supplies the rest. Start the daemons when the command says so.

Exit code 3 means that it needs your consent or another step, and 11 that objects cannot be read.
It is also 11 if the run needs your consent after it has already changed something.
A dry run can exit with 0 although there is something to recover.

--work-dir needs space for about twice the metadata. A repeated run reuses what is there: leave
"ashlar recover serve" running for it. A network in --host-addresses can have up to 4,096 addresses.`,
		Example: "  ashlar recover\n  ashlar recover --dry-run --json\n  ashlar recover --host-addresses 10.0.0.2:7201,10.0.0.3:7201 --keyring /root/keyring",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			target := targetOf(cmd)
			return leadRecovery(cmd, &r, container.Inside() && !target.IsDev() && len(target.Members) == 0)
		},
	}
	addRecoverFlags(cmd, &r)
	addDiskSources(cmd, &r.Run, "`addresses` that ashlar recover serve prints on the other servers, or networks such as 10.0.0.0/23:7201")
	cmd.Flags().StringVar(&r.KeyringFile, "keyring", "", "`file` of encryption keys to check (default: keyring-file of gateway.toml)")
	cmd.Flags().BoolVar(&r.AcceptMissingKeys, "accept-missing-keys", false, "continue although the keyring does not open everything")
	cmd.Flags().BoolVar(&r.AcceptIncompleteCopy, "accept-incomplete-copy", false, "use a copy of a running store whose missing objects cannot be named")
	cmd.Flags().StringArrayVar(&r.Backups, "backup", nil, "metadata backup `file` that may describe earlier content (default: the daily ones)")
	cmd.Flags().StringArrayVar(&r.StateDirs, "state-dir", nil, "`directory` of a service that a backup was restored over (default: those in /etc/ashlar)")
	cmd.AddCommand(recoverShardCommand(), recoverQuorumCommand(), recoverServeCommand())
	return cmd
}

func recoverShardCommand() *cobra.Command {
	var r local.Recovery
	cmd := &cobra.Command{
		Use:   "shard SHARD...",
		Short: "Recover a metadata shard from a surviving replica or from the data disks",
		Long: `Recover a metadata shard that has lost the majority of its replicas.

The shard continues from the replica that is left, or from its journal on the data disks if that
is newer or no replica is left. Writes that only the lost replicas had are lost; their pieces
are kept until "ashlar gc release". The other replicas are dropped permanently. If one is on an
offline host, it may have newer writes, so the command needs --accept-data-loss. The other shards
keep serving.`,
		Example: "  ashlar recover shard 3",
		RunE: func(cmd *cobra.Command, args []string) error {
			var shards []ashlar.ShardID
			for _, arg := range args {
				n, err := parseShard(arg)
				if err != nil {
					return err
				}
				shards = append(shards, n)
			}
			if len(shards) == 0 {
				return exit.Errorf(exit.Usage, "name a shard, for example 3: see `ashlar shard list`")
			}
			prepareRecovery(cmd, &r)
			report, err := r.Shards(cmd.Context(), shards)
			if err != nil {
				return recoveryError(cmd, err)
			}
			return cmp.Or(printRecovery(cmd, report), unreadable(report))
		},
	}
	addRecoverFlags(cmd, &r)
	return cmd
}

func prepareRecovery(cmd *cobra.Command, r *local.Recovery) {
	r.Out, r.Target, r.Version, r.InContainer = cmd.OutOrStdout(), targetOf(cmd), version, container.Inside()
	r.Fatal = fatal
	if wantsJSON(cmd) {
		r.Out = cmd.ErrOrStderr()
	}
	r.Command = "ashlar recover"
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Changed || f.Name == "dry-run" || f.Name == "json" || f.Name == "accept-data-loss" {
			return
		}
		values := []string{flagValue(cmd, f.Name)}
		if f.Value.Type() == "stringArray" {
			values = f.Value.(pflag.SliceValue).GetSlice()
		}
		for _, value := range values {
			r.Command += " --" + f.Name + "=" + ui.ShellWord(value)
		}
	})
}

// leadRecovery prints a report however the recovery ends.
func leadRecovery(cmd *cobra.Command, r *local.Recovery, ofContainer bool) (err error) {
	prepareRecovery(cmd, r)
	var report *recovery.Report
	err = r.CheckPaths()
	switch {
	case err != nil:
	case ofContainer:
		report, err = r.OfContainer(cmd.Context(), thisContainer(cmd))
		err = exit.ByKind(err)
	default:
		report, err = r.OfServer(cmd.Context())
	}
	if err != nil && cmd.Context().Err() != nil {
		return err
	}
	if err != nil {
		report = r.Explain(err)
		err = recoveryError(cmd, err)
		if code := exitCode(err); code != 0 { // it prints the error, which belongs before the next step
			err = exit.Silently(code)
		}
	} else if code := report.ExitCode(); code != 0 {
		err = exit.Silently(code)
	}
	report.Next = forThisMachine(report.Next)
	return cmp.Or(printRecovery(cmd, report), err)
}

func printRecovery(cmd *cobra.Command, report *recovery.Report) error {
	if err := render(cmd, report); err != nil || wantsJSON(cmd) {
		return err
	}
	return say(cmd, "Next:  %s\n", report.Next)
}

// unreadable is an error if a recovery, which may be nil, has left objects that cannot be read.
func unreadable(report *recovery.Report) error {
	if report != nil && report.Check.Lost+report.Check.Unknown > 0 {
		return exit.Errorf(exit.AtRisk, "some objects cannot be read: `ashlar recover` lists them, and offers their earlier content")
	}
	return nil
}

func recoveryError(cmd *cobra.Command, err error) error {
	switch rejection := recovery.Refusal(""); {
	case errors.Is(err, recovery.ErrDryRun):
		_, err = fmt.Fprintln(cmd.ErrOrStderr(), "Dry run: nothing was changed.")
	case errors.As(err, &rejection):
		return exit.With(exit.Rejected, err)
	}
	return err
}

func recoverQuorumCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "quorum",
		Short: "Recover the placement quorum from one member, or from the hosts",
		Long: `Recover the placement quorum from one member, or from the hosts. The metadata is not changed.

If one member still has its directory: stop ashlar-placement on all members and run this on that
one. It becomes a quorum by itself. Start it, then start the others, which join it.

If no member is left: leave the daemons running, start the members with empty directories, and
run this on a server with a daemon. The quorum takes the newest cluster map that any daemon has.
If the daemons have stopped too, --from-disks reads the map as "ashlar recover" does.

Changes to the cluster map that this member, or the daemons or disks, had not received are lost.

If the map lacks shards, moves or settings, the status shows QUORUM_OUTDATED. The cluster then
starts no rebalance, and no rebuild on other disks, until "ashlar recover" has given the quorum the
newest map from the data disks.`,
		Args: cobra.NoArgs,
	}
	var r local.Recovery
	addQuorumFlags(cmd)
	addDiskSources(cmd, &r.Run, "listen-rpc `addresses` of daemons (default: this server's); with --from-disks, those of ashlar recover serve")
	config := cmd.Flags().String("config", filepath.Join(connect.ConfigDir, "placement.toml"), "configuration `file` of the member that is left")
	fromDisks := cmd.Flags().Bool("from-disks", false, "read the cluster map from the data disks")
	cmd.Flags().StringVar(&r.KeyringFile, "keyring", "", "with --from-disks: `file` of encryption keys that opens the map (default: keyring-file of gateway.toml)")
	cmd.Flags().BoolVar(&r.DryRun, "dry-run", false, "say what would be done, and change nothing")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if !cmd.Flags().Changed("config") {
			config = nil
		}
		r.Out, r.Target, r.InContainer = cmd.OutOrStdout(), targetOf(cmd), container.Inside()
		return recoveryError(cmd, r.PlacementQuorum(cmd.Context(), config, *fromDisks))
	}
	return cmd
}

func recoverServeCommand() *cobra.Command {
	var config string
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Offer this server's disks, read-only, to ashlar recover on another server",
		Long: `Offer this server's disks, read-only, to "ashlar recover" on another server.

It uses the disks, the listen address and the certificate of daemon.toml, and serves only the
metadata journal. It ends when the placement quorum has the cluster map.`,
		Example: "  ashlar recover serve && systemctl start ashlar-daemon",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var cfg daemon.Config
			file, err := settings.Read(config, &cfg)
			if err != nil {
				return exit.With(exit.Usage, err)
			}
			if err := checkProtected(file, &cfg); err != nil {
				return err
			}
			out := cmd.OutOrStdout()
			err = recovery.Offer(cmd.Context(), &cfg, out, func(disks int) {
				fmt.Fprintf(out, "Offering %d disks at %s. Name this address in `ashlar recover --host-addresses`.\n", disks, cfg.Listen)
			})
			if err == nil {
				_, err = fmt.Fprintln(out, forThisMachine("The quorum has the cluster map.\nNext:  systemctl start ashlar-daemon"))
			}
			return err
		},
	}
	cmd.Flags().StringVar(&config, "config", filepath.Join(connect.ConfigDir, "daemon.toml"), "configuration `file` of the daemon")
	return cmd
}
