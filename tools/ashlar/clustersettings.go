package main

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/tools/internal/units"
)

// clusterSetting is a key of [new-cluster] in a formed cluster.
type clusterSetting struct {
	Key   string `json:"key"`
	Value string `json:"value"`
	// Effect says what a change does, or why none is possible.
	Effect   string `json:"effect"`
	Settable bool   `json:"settable"`
}

func clusterSettings(m *topology.Map) []clusterSetting {
	const (
		recode = "new objects of STANDARD; `ashlar plan` rewrites stored ones"
		resize = "new objects of STANDARD"
		formed = "none: it only says when to form the cluster; add hosts and disks at any time"
	)
	s := m.Settings
	return []clusterSetting{
		{"large", s.Large.String(), recode, true},
		{"small", s.Small.String(), recode, true},
		{"small-max-bytes", units.FormatSize(int64(s.SmallMax)), resize, true},
		{"stripe-bytes", units.FormatSize(int64(s.StripeBytes)), resize, true},
		{"groups", fmt.Sprint(m.TableLen()), "every class; it can only grow, and no data moves", true},
		{"shards", fmt.Sprint(len(m.Shards)), "new partitions; it can only grow", true},
		{"bucket-shards", fmt.Sprint(s.BucketShards), "new buckets", true},
		{"expect-hosts", "-", formed, false},
		{"expect-disks", "-", formed, false},
		{"down-after", s.DownAfter.String(), "immediate", true},
		{"out-after", s.OutAfter.String(), "immediate", true},
	}
}

func settingsCommand() *cobra.Command {
	var quorum quorumFlags
	cmd := &cobra.Command{
		Use:   "settings",
		Short: "Show or change the settings that the cluster was formed with",
		Long: `Show the settings of the cluster. They have the names of the keys in [new-cluster] of placement.toml,
which has no effect once the cluster is formed.`,
		Args: cobra.NoArgs,
	}
	quorum.add(cmd)
	asJSON := cmd.Flags().Bool("json", false, "print one line of JSON")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, m, err := quorum.formed(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		var text strings.Builder
		w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "KEY\tVALUE\tEFFECT OF A CHANGE")
		for _, s := range clusterSettings(m) {
			fmt.Fprintf(w, "%s\t%s\t%s\n", s.Key, s.Value, s.Effect)
		}
		w.Flush()
		return printResult(cmd, *asJSON, clusterSettings(m), text.String())
	}
	cmd.AddCommand(settingsSetCommand())
	return cmd
}

func settingsSetCommand() *cobra.Command {
	var quorum quorumFlags
	cmd := &cobra.Command{
		Use:     "set KEY VALUE",
		Short:   "Change a setting while the cluster runs",
		Example: "  ashlar settings set down-after 10s\n  ashlar settings set large 8+4",
		Args:    exactArgs(2, "a key and a value; `ashlar settings` lists the keys"),
	}
	quorum.add(cmd)
	acceptLess := cmd.Flags().Bool("accept-less-redundancy", false, "proceed even if a code tolerates fewer failures than before, or none")
	asJSON := cmd.Flags().Bool("json", false, "print one line of JSON")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, m, err := quorum.formed(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		key, all := args[0], clusterSettings(m)
		i := slices.IndexFunc(all, func(s clusterSetting) bool { return s.Key == key })
		if i < 0 {
			return withCode(exitUsage, fmt.Errorf("there is no setting %q: `ashlar settings` lists them", key))
		}
		if !all[i].Settable {
			return withCode(exitRefused, fmt.Errorf("%s cannot be changed: %s", key, strings.TrimPrefix(all[i].Effect, "none: ")))
		}
		epoch, err := changeSetting(cmd.Context(), c, m, key, args[1], *acceptLess)
		if err == nil {
			m, err = mapSince(cmd.Context(), c, epoch)
		}
		if err != nil {
			return withOrderCode(err)
		}
		s := clusterSettings(m)[i]
		return printResult(cmd, *asJSON, s, fmt.Sprintf("%s is %s now. Effect: %s.\n", s.Key, s.Value, s.Effect))
	}
	return cmd
}

// changeSetting returns the epoch of a map that has the value.
func changeSetting(ctx context.Context, c *placement.Client, m *topology.Map, key, value string, acceptLess bool) (ashlar.Epoch, error) {
	var (
		class    = placement.ClassChange{Name: topology.Standard, AcceptLess: acceptLess}
		settings state.SettingsChange
		groups   int
		err      error
	)
	switch key {
	case "large":
		class.Large, err = ashlar.ParseCode(value)
	case "small":
		class.Small, err = ashlar.ParseCode(value)
	case "small-max-bytes":
		class.SmallMax, err = parseClassSize(key, value)
	case "stripe-bytes":
		class.StripeBytes, err = parseClassSize(key, value)
	case "groups":
		if groups, err = parseCount(value); err == nil && (groups < m.TableLen() || bits.OnesCount(uint(groups)) != 1) {
			err = fmt.Errorf("want a power of two from %d: groups can be doubled, but not merged", m.TableLen())
		}
	case "shards":
		var total int
		if total, err = parseCount(value); err == nil {
			return c.AddShards(ctx, total)
		}
	case "bucket-shards":
		settings.BucketShards, err = parseCount(value)
	case "down-after":
		settings.DownAfter, err = parseHold(value)
	case "out-after":
		settings.OutAfter, err = parseHold(value)
	}
	switch {
	case err != nil:
		return 0, withCode(exitUsage, fmt.Errorf("%s: %w", key, err))
	case groups > 0:
		epoch := m.Epoch
		for n := 2 * m.TableLen(); n <= groups && err == nil; n *= 2 {
			epoch, err = c.DoubleGroups(ctx, n*m.TableCount())
		}
		return epoch, err
	case settings != state.SettingsChange{}:
		return c.SetSettings(ctx, settings)
	}
	return c.SetClass(ctx, class)
}

func parseCount(value string) (int, error) {
	n, err := strconv.ParseUint(value, 10, 20)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("%q: want a number from 1 to %d", value, 1<<20-1)
	}
	return int(n), nil
}

func parseClassSize(name, value string) (uint32, error) {
	n, err := units.ParseSize(value)
	if err != nil {
		return 0, err
	}
	return classSize(name, n)
}

// mapSince returns a map of an epoch or a later one. A member may get it a moment after the leader.
func mapSince(ctx context.Context, c *placement.Client, epoch ashlar.Epoch) (*topology.Map, error) {
	for range 100 {
		if err := c.Refresh(ctx); err != nil || c.Map().Epoch >= epoch {
			return c.Map(), err
		}
		time.Sleep(50 * time.Millisecond)
	}
	return nil, errors.New("the change was made, but the placement members do not show it yet")
}
