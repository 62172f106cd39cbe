package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/internal/units"
)

func classCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "class", Short: "List, create and change storage classes"}
	cmd.AddCommand(classListCommand(), classChangeCommand(true, &cobra.Command{
		Use:   "create NAME",
		Short: "Create a storage class",
		Long: `Create a storage class, with its own placement groups on the disks of its medium.

Codes and sizes that are not given are those of STANDARD. A class cannot be deleted, and versions 1
and 2 cannot run a cluster that has one.`,
		Example: "  ashlar class create COLD --medium hdd --code 8+4 --small-medium ssd",
	}), classChangeCommand(false, &cobra.Command{
		Use:   "set NAME",
		Short: "Change the erasure codes, sizes or medium of a storage class",
		Long: `Change a storage class while the cluster runs.

New objects get the new codes and sizes. Stored objects stay readable and are repaired as before;
"ashlar plan" shows what it takes to rewrite them, or to move them to a new medium.
The change is rejected with exit code 3 if the disks do not allow it, and without
--accept-less-redundancy also if the new code or medium tolerates fewer failures.`,
		Example: "  ashlar class set STANDARD --code 8+4",
	}))
	return cmd
}

func classListCommand() *cobra.Command {
	var quorum quorumFlags
	cmd := &cobra.Command{Use: "list", Short: "List the storage classes, with their capacity and what they survive", Args: cobra.NoArgs}
	quorum.add(cmd)
	asJSON := cmd.Flags().Bool("json", false, "print one line of JSON")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, _, err := quorum.formed(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		st, err := c.Status(cmd.Context())
		switch {
		case err != nil:
			return err
		case len(st.Classes) == 0:
			return withCode(exitRefused, fmt.Errorf("the placement quorum reports no classes: upgrade it first"))
		case *asJSON:
			return json.NewEncoder(cmd.OutOrStdout()).Encode(st.Classes)
		}
		return renderClasses(cmd.OutOrStdout(), st.Classes)
	}
	return cmd
}

func renderClasses(out io.Writer, classes []health.ClassStatus) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "CLASS\tMEDIUM\tCODE\tSTRIPE\tSMALL OBJECTS\tSTORED\tFREE\tSURVIVES DISKS/HOSTS/ZONES")
	var notes strings.Builder
	for _, c := range classes {
		stored, free := "-", "-"
		if !c.Counted.IsZero() {
			stored = health.Size(c.StoredBytes())
		}
		if c.Room != nil {
			free = health.Size(c.Room.WritableBytes)
		}
		fmt.Fprintf(w, "%s\t%v\t%v\t%s\t%v on %v, up to %s\t%s\t%s\t%d/%d/%d\n", c.Name, c.Medium, c.Large, units.FormatSize(int64(c.StripeBytes)),
			c.Small, c.SmallMedium, units.FormatSize(int64(c.SmallMax)), stored, free, c.Reads.Disks, c.Reads.Hosts, c.Reads.Zones)
		if former := c.FormerCodes(); former != "" {
			fmt.Fprintf(&notes, "%s may still have stripes of %s: `ashlar plan` shows what is left to rewrite.\n", c.Name, former)
		}
	}
	if at := classes[0].Counted; !at.IsZero() {
		fmt.Fprintf(&notes, "STORED is from the data check of %s.\n", at.UTC().Format("2006-01-02 15:04 UTC"))
	}
	fmt.Fprint(w, &notes)
	return w.Flush()
}

func classChangeCommand(create bool, cmd *cobra.Command) *cobra.Command {
	var (
		quorum              quorumFlags
		change              = placement.ClassChange{Create: create}
		medium, smallMedium topology.Medium
		stripe, smallMax    int64
		asJSON              bool
	)
	quorum.add(cmd)
	f := cmd.Flags()
	f.Var(textFlag{&medium}, "medium", "kind of disks: ssd, hdd or any")
	f.Var(textFlag{&smallMedium}, "small-medium", "kind of disks for small objects, if that is another one")
	f.Var(textFlag{&change.Large}, "code", "erasure code of large objects, k+m")
	f.Var(textFlag{&change.Small}, "small-code", "erasure code of small objects; 1+2 is three copies")
	f.Var(sizeFlag{&stripe}, "stripe-size", "most bytes of an object in one stripe")
	f.Var(sizeFlag{&smallMax}, "small-max", "size of the largest small object")
	settings := []string{"medium", "small-medium", "code", "small-code", "stripe-size", "small-max"}
	for _, name := range settings {
		f.Lookup(name).DefValue = ""
	}
	f.BoolVar(&change.AcceptLess, "accept-less-redundancy", false, "proceed even if a code or medium tolerates fewer failures than before, or none")
	f.BoolVar(&asJSON, "json", false, "print one line of JSON")
	cmd.Args = exactArgs(1, "the name of a class, for example STANDARD")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		change.Name = strings.ToUpper(args[0])
		if f.Changed("medium") {
			change.Medium = &medium
		}
		if f.Changed("small-medium") {
			change.SmallMedium = &smallMedium
		}
		if f.Changed("stripe-size") {
			change.StripeBytes, err = classSize("--stripe-size", stripe)
		}
		if f.Changed("small-max") && err == nil {
			change.SmallMax, err = classSize("--small-max", smallMax)
		}
		if err != nil {
			return err
		}
		if !create && change == (placement.ClassChange{Name: change.Name, AcceptLess: change.AcceptLess}) {
			return withCode(exitUsage, fmt.Errorf("nothing to change: pass one of --%s", strings.Join(settings, ", --")))
		}
		c, m, err := quorum.formed(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		class, text, err := setClass(cmd, c, m, change)
		if err != nil {
			return err
		}
		return printResult(cmd, asJSON, class, text)
	}
	return cmd
}

func classSize(name string, bytes int64) (uint32, error) {
	if bytes < 1 || bytes > math.MaxInt32 {
		return 0, withCode(exitUsage, fmt.Errorf("%s of %d bytes is out of range: want a size such as 1MiB", name, bytes))
	}
	return uint32(bytes), nil
}

// setClass carries a change out under a map, and says what holds now.
func setClass(cmd *cobra.Command, c *placement.Client, m *topology.Map, change placement.ClassChange) (topology.Class, string, error) {
	was, existed := m.Class(change.Name)
	epoch, err := c.SetClass(cmd.Context(), change)
	if err == nil {
		m, err = mapSince(cmd.Context(), c, epoch)
	}
	if err != nil {
		return was, "", withOrderCode(err)
	}
	is, _ := m.Class(change.Name)
	text := fmt.Sprintf("New objects of %s get %v on %s in stripes of %s, and %v on %s up to %s.\n", is.Name, is.Large, disksOf(is.Medium),
		units.FormatSize(int64(is.StripeBytes)), is.Small, disksOf(is.SmallMedium), units.FormatSize(int64(is.SmallMax)))
	was.StripeBytes, was.SmallMax = is.StripeBytes, is.SmallMax
	if existed && was != is {
		text += "Stored objects stay as they are until a plan is applied.\nNext:  ashlar plan\n"
	}
	return is, text, nil
}

func disksOf(m topology.Medium) string {
	return map[topology.Medium]string{topology.MediumAny: "any disks", topology.MediumSSD: "SSDs", topology.MediumHDD: "hard disks"}[m]
}
