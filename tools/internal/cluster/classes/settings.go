package classes

import (
	"context"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cluster/maintenance"
)

// Setting is a key of [new-cluster] in a formed cluster.
type Setting struct {
	Key   string `json:"key"`
	Value string `json:"value"`
	// Effect says what a change does, or why none is possible.
	Effect   string `json:"effect"`
	Settable bool   `json:"settable"`
}

// Settings lists those of a map.
func Settings(m *topology.Map) []Setting {
	const (
		recode = "new objects of STANDARD; `ashlar plan` rewrites stored ones"
		resize = "new objects of STANDARD"
		formed = "none: it only says when to form the cluster; add hosts and disks at any time"
	)
	s := m.Settings
	return []Setting{
		{"large", s.Large.String(), recode, true},
		{"small", s.Small.String(), recode, true},
		{"small-max-bytes", ashlar.ExactSize(int64(s.SmallMax)), resize, true},
		{"stripe-bytes", ashlar.ExactSize(int64(s.StripeBytes)), resize, true},
		{"groups", fmt.Sprint(m.TableLen()), "every class; it can only grow, and no data moves", true},
		{"shards", fmt.Sprint(len(m.Shards)), "new partitions; it can only grow", true},
		{"bucket-shards", fmt.Sprint(s.BucketShards), "new buckets", true},
		{"expect-hosts", "-", formed, false},
		{"expect-disks", "-", formed, false},
		{"down-after", s.DownAfter.String(), "immediate", true},
		{"out-after", s.OutAfter.String(), "immediate", true},
	}
}

// ChangeSetting returns the setting as it is afterwards. Q has the map of a formed cluster.
func ChangeSetting(ctx context.Context, q *connect.Quorum, key, value string, acceptLess bool) (s Setting, err error) {
	all := Settings(q.Map())
	i := slices.IndexFunc(all, func(s Setting) bool { return s.Key == key })
	if i < 0 {
		return s, exit.Errorf(exit.Usage, "there is no setting %q: `ashlar settings` lists them", key)
	}
	if !all[i].Settable {
		return s, exit.Errorf(exit.Rejected, "%s cannot be changed: %s", key, strings.TrimPrefix(all[i].Effect, "none: "))
	}
	epoch, err := changeSetting(ctx, q.Client, q.Map(), key, value, acceptLess)
	if err == nil {
		err = q.Since(ctx, epoch)
	}
	return Settings(q.Map())[i], exit.ByKind(err)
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
		settings.DownAfter, err = maintenance.ParseHold(value)
	case "out-after":
		settings.OutAfter, err = maintenance.ParseHold(value)
	}
	switch {
	case err != nil:
		return 0, exit.Errorf(exit.Usage, "%s: %w", key, err)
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
	n, err := ashlar.ParseSize(value)
	if err != nil {
		return 0, err
	}
	return Size(name, n)
}
