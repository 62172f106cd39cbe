package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	placement "ashlar/placement/client"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/cluster/classes"
)

func classCommand() *cobra.Command {
	return group("class", "List, create and change storage classes", classListCommand(), classChangeCommand(true, &cobra.Command{
		Use:   "create NAME",
		Short: "Create a storage class",
		Long: `Create a storage class, with its own placement groups on the disks of its medium.

The default medium is any. Codes and sizes that are not given are those of STANDARD, except that
--small-max follows the medium: normally 128KiB on SSDs and 1MiB on hard disks. A class cannot be
deleted.

NAME has up to 32 capital letters, digits and underscores, and begins with a letter. Some S3 clients
accept only Amazon's names, such as STANDARD_IA. Each class, and each separate medium for small
objects, adds as many placement groups as STANDARD has. A cluster can have 64 such sets, including
STANDARD's, or fewer if the cluster map would get too large.`,
		Example: "  ashlar class create COLD --medium hdd --code 8+4 --small-medium ssd",
	}), classChangeCommand(false, &cobra.Command{
		Use:   "set NAME",
		Short: "Change the erasure codes, sizes or medium of a storage class",
		Long: `Change a storage class while the cluster runs.

New objects get the new codes and sizes. Stored objects stay readable and are repaired as before;
"ashlar plan" shows what it takes to rewrite them, or to move them to a new medium.
The change is rejected with exit code 3 if the disks do not allow it, and without
--accept-less-redundancy also if some objects would tolerate fewer failures.
A new medium does not change --small-max.`,
		Example: "  ashlar class set STANDARD --code 8+4",
	}))
}

func classListCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the storage classes, with their capacity and what they survive", Args: cobra.NoArgs}
	return onFormed(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, _ []string) error {
		switch st, err := q.Status(ctx); {
		case err != nil:
			return err
		case len(st.Classes) == 0:
			return exit.Errorf(exit.Rejected, "the placement quorum reports no classes: upgrade it first")
		default:
			return printWith(cmd, st.Classes, classes.Render)
		}
	})
}

func classChangeCommand(create bool, cmd *cobra.Command) *cobra.Command {
	var (
		change              = placement.ClassChange{Create: create}
		medium, smallMedium topology.Medium
		stripe, smallMax    int64
	)
	f := cmd.Flags()
	f.Var(textFlag{&medium}, "medium", "kind of disks: ssd, hdd or any")
	f.Var(textFlag{&smallMedium}, "small-medium", "kind of disks for small objects, if it differs from --medium")
	f.Var(textFlag{&change.Large}, "code", "erasure code of large objects, k+m")
	f.Var(textFlag{&change.Small}, "small-code", "erasure code of small objects; 1+2 is three copies")
	f.Var(sizeFlag{&stripe}, "stripe-size", "most bytes of an object in one stripe")
	f.Var(sizeFlag{&smallMax}, "small-max", "size of the largest small object")
	settings := []string{"medium", "small-medium", "code", "small-code", "stripe-size", "small-max"}
	for _, name := range settings {
		f.Lookup(name).DefValue = ""
	}
	f.BoolVar(&change.AcceptLess, "accept-less-redundancy", false, "proceed even if a code or medium tolerates fewer failures than before, or none")
	cmd.Args = exactArgs(1, "the name of a class, for example STANDARD")
	cmd.PreRunE = func(_ *cobra.Command, args []string) (err error) {
		change.Name = strings.ToUpper(args[0])
		if f.Changed("medium") {
			change.Medium = &medium
		}
		if f.Changed("small-medium") {
			change.SmallMedium = &smallMedium
		}
		if f.Changed("stripe-size") {
			change.StripeBytes, err = classes.Size("--stripe-size", stripe)
		}
		if f.Changed("small-max") && err == nil {
			change.SmallMax, err = classes.Size("--small-max", smallMax)
		}
		if err != nil {
			return err
		}
		if !create && change == (placement.ClassChange{Name: change.Name, AcceptLess: change.AcceptLess}) {
			return exit.Errorf(exit.Usage, "nothing to change: pass one of --%s", strings.Join(settings, ", --"))
		}
		return nil
	}
	return onFormed(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, _ []string) error {
		class, text, err := classes.Set(ctx, q, change)
		if err != nil {
			return err
		}
		return printResult(cmd, class, text)
	})
}

func diskMediumCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "medium [DISK|HOST...]",
		Short: "Show or correct whether disks count as SSDs or hard disks",
		Long: `Show or correct whether disks count as SSDs or hard disks for storage classes.

A disk has the medium that the kernel reported when it was claimed. That is often wrong behind a
RAID controller and in a virtual machine. A directory counts as an SSD. --set overrules the medium,
and --set auto returns to the detected one. Stored data moves only when you apply a plan.`,
		Example: "  ashlar disk medium\n  ashlar disk medium a1/d01 a1/d02 --set ssd",
	}
	set := cmd.Flags().String("set", "", "the `MEDIUM` of the named disks: ssd, hdd or auto")
	acceptLess := cmd.Flags().Bool("accept-less-redundancy", false, "proceed even if a class tolerates fewer failures on the disks that are left")
	var medium *topology.Medium
	cmd.PreRunE = func(_ *cobra.Command, args []string) error {
		medium = map[string]*topology.Medium{"ssd": new(topology.MediumSSD), "hdd": new(topology.MediumHDD), "auto": new(topology.MediumAny)}[strings.ToLower(*set)]
		if cmd.Flags().Changed("set") && (medium == nil || len(args) == 0) {
			return exit.Errorf(exit.Usage, "--set wants ssd, hdd or auto, and the names of disks or hosts")
		}
		return nil
	}
	return onFormed(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, args []string) error {
		all, err := classes.DiskMedia(ctx, q, args, medium, *acceptLess)
		if err != nil {
			return err
		}
		return render(cmd, all)
	})
}

func settingsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "settings",
		Short: "Show or change the settings that the cluster was formed with",
		Long: `Show the settings of the cluster. They have the names of the keys in [new-cluster] of placement.toml,
which has no effect once the cluster is formed.`,
		Args: cobra.NoArgs,
	}
	cmd.AddCommand(settingsSetCommand())
	return onFormed(addJSON(cmd), func(_ context.Context, q *connect.Quorum, _ []string) error {
		all := classes.Settings(q.Map())
		if wantsJSON(cmd) {
			return ui.JSON(cmd.OutOrStdout(), all)
		}
		t := ui.NewTable(cmd.OutOrStdout())
		t.Line("KEY\tVALUE\tEFFECT OF A CHANGE")
		for _, s := range all {
			t.Line("%s\t%s\t%s", s.Key, s.Value, s.Effect)
		}
		return t.Flush()
	})
}

func settingsSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set KEY VALUE",
		Short: "Change a setting while the cluster runs",
		Long: `Change a setting while the cluster runs.

"ashlar settings" lists the keys, and the effect of a change. down-after can be 2s to 1m, and
out-after from down-after to 30d.`,
		Example: "  ashlar settings set down-after 10s\n  ashlar settings set large 8+4",
		Args:    exactArgs(2, "a key and a value; `ashlar settings` lists the keys"),
	}
	acceptLess := cmd.Flags().Bool("accept-less-redundancy", false, "proceed even if a code tolerates fewer failures than before, or none")
	return onFormed(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, args []string) error {
		s, err := classes.ChangeSetting(ctx, q, args[0], args[1], *acceptLess)
		if err != nil {
			return err
		}
		return printResult(cmd, s, fmt.Sprintf("%s is %s now. Effect: %s.\n", s.Key, s.Value, s.Effect))
	})
}
