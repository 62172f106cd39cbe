package main

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/daemon"
	"ashlar/placement"
	placeclient "ashlar/placement/client"
	"ashlar/placement/wire"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/settings"
)

func recoverQuorumCommand() *cobra.Command {
	var (
		quorum    quorumFlags
		run       recovery.Run
		config    string
		fromDisks bool
	)
	cmd := &cobra.Command{
		Use:   "quorum",
		Short: "Recover the placement quorum from one member, or from the hosts",
		Long: `Recover the placement quorum from one member, or from the hosts. The metadata is not changed.

If one member still has its directory: stop ashlar-placement on all members and run this on that
one. It becomes a quorum by itself. Start it, then start the others with empty directories.

If no member is left: leave the daemons running, start the members with empty directories, and
run this on a server with a daemon. The quorum takes the newest cluster map that any daemon has.
If the daemons have stopped too, --from-disks reads the map as "ashlar recover" does.

Changes to the cluster map that the source had not learned of are lost.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			run.Out = cmd.OutOrStdout()
			var member placement.Config
			var err error
			if cmd.Flags().Changed("config") {
				_, err = settings.Read(config, &member)
			} else {
				err = readIfThere("placement", &member)
			}
			if err != nil {
				return withCode(exitUsage, err)
			}
			if member.Dir != "" && member.HasState() && !fromDisks && len(run.Servers) == 0 {
				if led, err := checkStopped(cmd.Context(), member); err != nil {
					return err
				} else if !led {
					return recoveryError(cmd, continueAlone(cmd, member, run.DryRun))
				}
			}
			if len(quorum.members) == 0 && cmd.Flags().Changed("config") {
				quorum.members = slices.Collect(maps.Values(member.RPC))
			}
			return recoveryError(cmd, adoptMap(cmd, &quorum, &run, fromDisks))
		},
	}
	quorum.add(cmd)
	addDiskSources(cmd, &run, "listen-rpc `addresses` of daemons (default: this server's); with --from-disks, those of ashlar recover serve")
	cmd.Flags().StringVar(&config, "config", filepath.Join(configDir, "placement.toml"), "configuration `file` of the member that is left")
	cmd.Flags().BoolVar(&fromDisks, "from-disks", false, "read the cluster map from the data disks")
	cmd.Flags().BoolVar(&run.DryRun, "dry-run", false, "say what would be done, and change nothing")
	return cmd
}

// checkStopped fails if a member is running without a leader. It reports whether there is one.
func checkStopped(ctx context.Context, member placement.Config) (led bool, err error) {
	id, err := wire.OpenRenewable(member.TLSDir, member.TLSMode, wire.RolePlacement, nil)
	if err != nil {
		return false, err
	}
	running := ""
	for _, name := range slices.Sorted(maps.Keys(member.RPC)) {
		c, err := placeclient.New(placeclient.Config{Members: []string{member.RPC[name]}, Identity: id})
		if err != nil {
			return false, err
		}
		st, err := c.Status(ctx)
		c.Close()
		if err == nil && st.Placement.Leader != "" {
			return true, nil
		}
		if err == nil {
			running += fmt.Sprintf("\n  %s has epoch %d", name, st.Epoch)
		}
	}
	if running != "" {
		return false, withCode(exitRefused, fmt.Errorf("these members are running:%s\nStop ashlar-placement on all of them, then run this on the one with the highest epoch", running))
	}
	return false, nil
}

func continueAlone(cmd *cobra.Command, member placement.Config, dryRun bool) error {
	out := cmd.OutOrStdout()
	fmt.Fprintf(out, "Member %s becomes a quorum by itself, with its state in %s.\n", member.Name, member.Dir)
	fmt.Fprintln(out, "Risk: changes to the cluster map that it had not learned of are lost. The other members must never start with their old directories: they could form a second quorum.")
	if dryRun {
		return recovery.ErrDryRun
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), 2*time.Minute)
	defer cancel()
	m, err := placement.ContinueAlone(ctx, member)
	if ashlar.Is(err, ashlar.Denied) {
		return withCode(exitRefused, err)
	}
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "%s continues with cluster %q at epoch %d.\nNext:  systemctl start ashlar-placement here; then on the other members rename the directory etcd and start them\n",
		member.Name, m.Name, m.Epoch)
	return err
}

func adoptMap(cmd *cobra.Command, quorum *quorumFlags, run *recovery.Run, fromDisks bool) error {
	place, hosts, err := quorum.connect(cmd)
	if err != nil {
		return err
	}
	defer place.Close()
	defer hosts.Close()
	run.Place, run.Identity = place, quorum.identity
	daemons := run.Servers
	if fromDisks {
		err = ownDisks(run)
	} else if len(daemons) == 0 {
		var cfg daemon.Config
		if err = readIfThere("daemon", &cfg); cfg.ListenRPC != "" {
			daemons = []string{cfg.ListenRPC}
		}
	}
	if err == nil {
		err = run.Quorum(cmd.Context(), daemons, fromDisks)
	}
	if err == nil {
		_, err = fmt.Fprintln(cmd.OutOrStdout(), "The quorum has the cluster map.\nNext:  start the daemons that are not running; ashlar status")
	}
	return err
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
			if _, err := settings.Read(config, &cfg); err != nil {
				return withCode(exitUsage, err)
			}
			out := cmd.OutOrStdout()
			err := recovery.Offer(cmd.Context(), &cfg, out, func(disks int) {
				fmt.Fprintf(out, "Offering %d disks at %s. Name this address in `ashlar recover --hosts`.\n", disks, cfg.Listen)
			})
			if err == nil {
				_, err = fmt.Fprintln(out, "The quorum has the cluster map.\nNext:  systemctl start ashlar-daemon")
			}
			return err
		},
	}
	cmd.Flags().StringVar(&config, "config", filepath.Join(configDir, "daemon.toml"), "configuration `file` of the daemon")
	return cmd
}
