package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	placement "ashlar/placement/client"
	"ashlar/placement/wire"
	"ashlar/tools/dev"
)

const (
	// selectsCluster annotates the --dir flags that name a dev cluster.
	selectsCluster = "ashlar-selects-cluster"
	// nameTimeout bounds the wait for a cluster's name. Some commands work without a quorum.
	nameTimeout = 2 * time.Second
)

// readOnly are the names of commands that change no cluster. Any other counts as one that does.
var readOnly = []string{"capacity", "changes", "durability", "events", "explain", "find", "groups", "list", "locate", "moves",
	"ok-to-stop", "plan", "report", "settings", "show", "status", "trace", "verify"}

func changesCluster(cmd *cobra.Command) bool {
	return !slices.Contains(readOnly, cmd.Name()) && cmd.CommandPath() != "ashlar backup create"
}

// addDirFlag adds --dir. When the command runs, dir is empty unless it names the dev cluster to use.
func addDirFlag(cmd *cobra.Command, dir *string) {
	cmd.Flags().StringVar(dir, "dir", dev.Defaults().Dir, "directory of a dev cluster")
	cmd.Flags().Lookup("dir").Annotations = map[string][]string{selectsCluster: nil}
}

// resolveClusters makes each command with such a flag choose its cluster before it runs.
func resolveClusters(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		resolveClusters(c)
	}
	dir, run := cmd.Flags().Lookup("dir"), cmd.RunE
	if dir == nil {
		return
	}
	if _, ok := dir.Annotations[selectsCluster]; !ok {
		return
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := resolveCluster(cmd, args, configured); err != nil {
			return err
		}
		if changesCluster(cmd) {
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
func resolveCluster(cmd *cobra.Command, args []string, installed func() (*serviceFiles, error)) error {
	flags, dir := cmd.Flags(), flagValue(cmd, "dir")
	for _, name := range []string{"dir", "placement", "admin", "gateway"} {
		if flags.Changed(name) && flagValue(cmd, name) == "" && (name == "dir" || name == "placement" || !flags.Changed("dir")) {
			return withCode(exitUsage, fmt.Errorf("--%s is empty: name the cluster, or leave the flag out", name))
		}
	}
	_, notDev := dev.MembersOf(dir)
	switch {
	case flags.Changed("dir") && notDev != nil && strings.HasPrefix(cmd.CommandPath(), "ashlar recover"):
		return withCode(exitUsage, notDev)
	case flags.Changed("dir") && notDev != nil:
		return fmt.Errorf("%w: check --dir, or leave it out for the cluster of %s", notDev, configDir)
	case flags.Changed("dir"):
		for _, name := range []string{"admin", "gateway"} { // their defaults are from the environment
			if !flags.Changed(name) {
				if err := clearFlag(cmd, name); err != nil {
					return err
				}
			}
		}
		return nil
	case cmd.Parent().Name() == "dev", cmd.Name() == "verify" && len(args) == 0: // only for a dev cluster
		return nil
	case flags.Changed("placement"), flags.Changed("config"), cmd.Name() == "add" && flags.Changed("file"), flagValue(cmd, "gateway") != "":
		return clearFlag(cmd, "dir")
	}
	cfg, err := installed()
	if _, missing := os.Stat(dir); missing != nil || notDev != nil && (cfg != nil || err != nil) {
		return clearFlag(cmd, "dir")
	}
	switch {
	case err != nil:
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: using the dev cluster in ./%s, because %s cannot be read: %v\n", dir, configDir, err)
		return nil
	case cfg == nil, flagValue(cmd, "admin") != "":
		return nil
	case changesCluster(cmd):
		return withCode(exitUsage, fmt.Errorf("there are two clusters, and nothing was changed: pass --dir %s for the dev cluster, "+
			"or run the command in another directory for the cluster of %s", dir, configDir))
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "warning: using the cluster of %s; pass --dir %s for the dev cluster here\n", configDir, dir)
	return clearFlag(cmd, "dir")
}

// nameCluster says on standard error which cluster resolveCluster has left.
func nameCluster(cmd *cobra.Command) {
	where, dir, members := "", flagValue(cmd, "dir"), strings.Split(flagValue(cmd, "placement"), ",")
	open := ownIdentity
	switch {
	case members[0] != "":
		where = "at " + strings.Join(members, ",")
	case flagValue(cmd, "admin") != "":
		where, members = "at "+flagValue(cmd, "admin"), nil
	case cmd.Name() == "add" && cmd.Flags().Changed("file"): // a keyring, of whichever cluster
		return
	case cmd.Flags().Changed("config"):
		where, members = "of "+flagValue(cmd, "config"), nil
	case dir != "":
		if members, _ = dev.MembersOf(dir); members == nil {
			return // the command reports why
		}
		path, _ := filepath.Abs(dir) // it was read through that directory
		where, open = "of ashlar dev in "+path, func() (*wire.Identity, error) { return devIdentity(dir) }
	default:
		if members, _ = configuredMembers(); members == nil {
			return
		}
		where = "of " + configDir
	}
	if id, err := open(); err == nil && members != nil {
		if name := clusterName(cmd.Context(), members, id); name != "" {
			where = fmt.Sprintf("%q %s", name, where)
		}
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "Using the cluster", where)
}

// clusterName is empty if no member responds.
func clusterName(ctx context.Context, members []string, id *wire.Identity) string {
	c, err := placement.New(placement.Config{Members: members, Log: slog.New(slog.DiscardHandler), Identity: id})
	if err != nil {
		return ""
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, nameTimeout)
	defer cancel()
	if c.Refresh(ctx) != nil || c.Map() == nil {
		return ""
	}
	return c.Map().Name
}
