package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ashlar/tools/dev"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
)

// selectsCluster annotates the --dir flags that name a dev cluster.
const selectsCluster = "ashlar-selects-cluster"

// readOnly are the names of commands that change no cluster. Any other counts as one that does.
var readOnly = []string{"audit", "capacity", "changes", "durability", "events", "explain", "find", "groups", "list", "locate", "moves",
	"ok-to-stop", "placement-groups", "plan", "report", "secret", "settings", "show", "status", "trace", "verify"}

// changingFlags are the flags with which a read-only command changes a cluster.
var changingFlags = map[string][]string{
	"ashlar changes":     {"start", "stop"},
	"ashlar find":        {"start", "stop", "rebuild"},
	"ashlar site verify": {"repair"},
}

func changesCluster(cmd *cobra.Command) bool {
	if slices.ContainsFunc(changingFlags[cmd.CommandPath()], cmd.Flags().Changed) {
		return true
	}
	return !slices.Contains(readOnly, cmd.Name()) && cmd.CommandPath() != "ashlar backup create"
}

// addDirFlag adds --dir. When the command runs, it is empty unless it names the dev cluster to use.
func addDirFlag(cmd *cobra.Command) {
	cmd.Flags().String("dir", dev.Defaults().Dir, "directory of a dev cluster")
	cmd.Flags().Lookup("dir").Annotations = map[string][]string{selectsCluster: {"true"}}
}

// addQuorumFlags is for a command that calls the placement quorum.
func addQuorumFlags(cmd *cobra.Command) {
	addDirFlag(cmd)
	cmd.Flags().StringSlice("placement", nil, "addresses of placement members")
}

func addAdminFlag(cmd *cobra.Command) {
	cmd.Flags().String("admin", os.Getenv("ASHLAR_ADMIN"), "URL of a dev cluster's admin endpoint, with ASHLAR_SECRET_KEY set; instead of --dir")
}

// addTargetFlags is for a command whose work a dev cluster's admin endpoint can do too.
func addTargetFlags(cmd *cobra.Command) {
	addQuorumFlags(cmd)
	addAdminFlag(cmd)
}

// targetOf returns the cluster that resolveCluster has chosen.
func targetOf(cmd *cobra.Command) connect.Target {
	members, _ := cmd.Flags().GetStringSlice("placement") // none without the flag
	return connect.Target{Members: members, Admin: flagValue(cmd, "admin"), Dir: flagValue(cmd, "dir")}
}

// resolveClusters makes each command with such a flag choose its cluster before it runs.
func resolveClusters(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		resolveClusters(c)
	}
	dir, run := cmd.Flags().Lookup("dir"), cmd.RunE
	if dir == nil || dir.Annotations[selectsCluster] == nil {
		return
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := resolveCluster(cmd, args, connect.Configured); err != nil {
			return err
		}
		if changesCluster(cmd) && cmd.Flag("endpoint") == nil { // endpointFlags name theirs
			nameCluster(cmd)
		}
		return run(cmd, args)
	}
}

// flagValue is empty for a flag that the command does not have.
func flagValue(cmd *cobra.Command, name string) string {
	f := cmd.Flags().Lookup(name)
	if f == nil {
		return ""
	}
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return strings.Join(list.GetSlice(), ",")
	}
	return f.Value.String()
}

func clearFlag(cmd *cobra.Command, name string) error {
	f := cmd.Flags().Lookup(name)
	if f == nil {
		return nil
	}
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return list.Replace(nil)
	}
	return f.Value.Set("")
}

// resolveCluster clears the flags that do not apply, so that no command falls from one cluster to
// another. Flags come first, then the environment, then whichever of ./ashlar-dev and /etc/ashlar exists.
func resolveCluster(cmd *cobra.Command, args []string, installed func() (*connect.ServiceFiles, error)) error {
	flags, dir := cmd.Flags(), flagValue(cmd, "dir")
	for _, name := range []string{"dir", "placement", "admin", "endpoint"} {
		if flags.Changed(name) && flagValue(cmd, name) == "" && (name == "dir" || name == "placement" || !flags.Changed("dir")) {
			return exit.Errorf(exit.Usage, "--%s is empty: name the cluster, or leave the flag out", name)
		}
	}
	_, notDev := dev.MembersOf(dir)
	switch {
	case flags.Changed("dir") && notDev != nil && strings.HasPrefix(cmd.CommandPath(), "ashlar recover"):
		return exit.With(exit.Usage, notDev)
	case flags.Changed("dir") && notDev != nil:
		return fmt.Errorf("%w: check --dir, or leave it out for the cluster of %s", notDev, connect.ConfigDir)
	case flags.Changed("dir"):
		for _, name := range []string{"admin", "endpoint"} { // their defaults are from the environment
			if !flags.Changed(name) {
				if err := clearFlag(cmd, name); err != nil {
					return err
				}
			}
		}
		return nil
	case cmd.Parent().Name() == "dev", cmd.CommandPath() == "ashlar inspect verify" && len(args) == 0: // only for a dev cluster
		return nil
	case flags.Changed("placement"), flags.Changed("config"), cmd.Name() == "add" && flags.Changed("keyring"), flagValue(cmd, "endpoint") != "":
		return clearFlag(cmd, "dir")
	}
	cfg, err := installed()
	if _, missing := os.Stat(dir); missing != nil || notDev != nil && (cfg != nil || err != nil) {
		return clearFlag(cmd, "dir")
	}
	// Scripts rely on this: in earlier releases, only trace sent its S3 calls to a dev cluster.
	installedFirst := cmd.Flag("endpoint") != nil && cmd.Name() != "trace"
	switch {
	case installedFirst && (err != nil || notDev != nil):
		return clearFlag(cmd, "dir")
	case err != nil:
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: using the dev cluster in ./%s, because %s cannot be read: %v\n", dir, connect.ConfigDir, err)
		return nil
	case cfg == nil, flagValue(cmd, "admin") != "":
		return nil
	case changesCluster(cmd) && !installedFirst:
		return exit.With(exit.Usage, fmt.Errorf("there are two clusters, and nothing was changed: pass --dir %s for the dev cluster, "+
			"or run the command in another directory for the cluster of %s", dir, connect.ConfigDir))
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "warning: using the cluster of %s; pass --dir %s for the dev cluster here\n", connect.ConfigDir, dir)
	return clearFlag(cmd, "dir")
}

// nameCluster says on standard error which cluster resolveCluster has left.
func nameCluster(cmd *cobra.Command) {
	var where string
	switch target := targetOf(cmd); {
	case len(target.Members) == 0 && cmd.Flags().Changed("config"):
		where = "of " + flagValue(cmd, "config")
	case cmd.Name() != "add" || !cmd.Flags().Changed("keyring"): // a keyring may be of any cluster
		where = target.Describe(cmd.Context())
	}
	if where != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), "Using the cluster", where)
	}
}
