package main

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"ashlar/placement/topology"
)

// diskMedium is an entry of `ashlar disk medium --json`.
type diskMedium struct {
	Disk string `json:"disk"`
	// Medium is ssd, hdd or unknown.
	Medium string `json:"medium"`
	Set    bool   `json:"set_by_operator"`
}

func diskMediumCommand() *cobra.Command {
	var quorum quorumFlags
	cmd := &cobra.Command{
		Use:   "medium [DISK|HOST...]",
		Short: "Show or correct whether disks count as SSDs or hard disks",
		Long: `Show or correct whether disks count as SSDs or hard disks for storage classes.

A disk has the medium that the kernel reported when it was claimed. That is often wrong behind a
RAID controller and in a virtual machine. --set overrules it, and --set auto ends that.`,
		Example: "  ashlar disk medium\n  ashlar disk medium a1/d01 a1/d02 --set ssd",
	}
	quorum.add(cmd)
	set := cmd.Flags().String("set", "", "the `MEDIUM` of the named disks: ssd, hdd or auto")
	acceptLess := cmd.Flags().Bool("accept-less-redundancy", false, "proceed even if a class tolerates fewer failures on the disks that are left")
	asJSON := cmd.Flags().Bool("json", false, "print one line of JSON")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		medium, known := map[string]topology.Medium{"ssd": topology.MediumSSD, "hdd": topology.MediumHDD, "auto": topology.MediumAny}[strings.ToLower(*set)]
		if cmd.Flags().Changed("set") && (!known || len(args) == 0) {
			return withCode(exitUsage, fmt.Errorf("--set wants ssd, hdd or auto, and the names of disks or hosts"))
		}
		c, m, err := quorum.formed(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		var disks []topology.DiskNum
		for _, name := range args {
			find := hostDisks
			if strings.Contains(name, "/") {
				find = diskNamed
			}
			some, err := find(m, name)
			if err != nil {
				return withCode(exitUsage, err)
			}
			disks = append(disks, some...)
		}
		if known {
			epoch, err := c.SetMedium(cmd.Context(), disks, medium, *acceptLess)
			if err == nil {
				m, err = mapSince(cmd.Context(), c, epoch)
			}
			if err != nil {
				return withOrderCode(err)
			}
		}
		all, text := media(m, disks)
		return printResult(cmd, *asJSON, all, text)
	}
	return cmd
}

// media lists some disks, or all.
func media(m *topology.Map, disks []topology.DiskNum) ([]diskMedium, string) {
	var all []diskMedium
	for n, d := range m.Disks {
		if m.Host(d.Host) != nil && (len(disks) == 0 || slices.Contains(disks, topology.DiskNum(n))) {
			all = append(all, diskMedium{d.Name, strings.Replace(d.Medium.String(), "any", "unknown", 1), d.MediumSet})
		}
	}
	slices.SortFunc(all, func(a, b diskMedium) int { return strings.Compare(a.Disk, b.Disk) })
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "DISK\tMEDIUM\tSOURCE")
	for _, d := range all {
		fmt.Fprintf(w, "%s\t%s\t%s\n", d.Disk, d.Medium, map[bool]string{false: "host", true: "operator"}[d.Set])
	}
	w.Flush()
	return all, text.String()
}
