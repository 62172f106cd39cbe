package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
)

func rackCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "rack", Short: "Maintain or drain the hosts of a rack"}
	cmd.AddCommand(drainCommand(drainKind{noun: "rack", arg: "ZONE/RACK", example: "a/r1", hosts: true, find: rackDisks}), maintenanceCommand("rack", "ZONE/RACK", "a/r1"))
	return cmd
}

func diskDrainCommand() *cobra.Command {
	return drainCommand(drainKind{noun: "disk", arg: "DISK", example: "b1/d02", find: diskNamed})
}

// drainKind is what can be emptied.
type drainKind struct {
	noun, arg, example string
	hosts              bool // whole hosts, which may be switched off
	find               func(*topology.Map, string) ([]topology.DiskNum, error)
}

// drained is the answer of the drain commands with --json.
type drained struct {
	Name string `json:"name"`
	plan.Drain
	// Epoch is 0 if it was refused.
	Epoch ashlar.Epoch `json:"epoch"`
	// Safe: every disk may be pulled now.
	Safe bool `json:"safe_to_pull"`
}

func drainCommand(kind drainKind) *cobra.Command {
	var (
		quorum                           quorumFlags
		wait, cancel, acceptLess, asJSON bool
	)
	cmd := &cobra.Command{
		Use:   "drain " + kind.arg,
		Short: "Give the data of a " + kind.noun + " to other disks, so that it can be removed",
		Long: `Give the data of a ` + kind.noun + ` to other disks, so that it can be removed.

Reads and writes continue. The drain is rejected with exit code 3 if the other disks cannot hold the
data, and without --accept-less-redundancy also if the cluster would tolerate fewer failures.
New data goes elsewhere immediately. It is safe to repeat the command.`,
		Example: "  ashlar " + kind.noun + " drain " + kind.example + " --wait",
		Args:    exactArgs(1, "the name of a "+kind.noun+", for example "+kind.example),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, m, err := quorum.formed(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			disks, err := kind.find(m, args[0])
			if err != nil {
				return withCode(exitUsage, err)
			}
			d := drained{Name: args[0]}
			if cancel {
				if d.Epoch, err = c.CancelDrain(cmd.Context(), disks); err != nil {
					return err
				}
				return d.print(cmd, asJSON, "The drain is stopped: "+d.Name+" keeps the data that it still has. Data that has finished moving stays on the other disks;\n`ashlar plan` spreads it evenly again.\n")
			}
			if d.Drain, d.Epoch, err = c.Drain(cmd.Context(), disks, acceptLess); err != nil {
				return err
			}
			if d.Epoch == 0 {
				return errors.Join(d.print(cmd, asJSON, picture(d.Drain)), withCode(exitRefused, d.refusal()))
			}
			if !asJSON {
				fmt.Fprint(cmd.OutOrStdout(), picture(d.Drain))
			}
			text := "Its data goes to other disks now. Do not pull it yet.\nNext:  ashlar moves\n"
			current := func() ([]topology.DiskNum, error) {
				if err := c.Refresh(cmd.Context()); err != nil {
					return nil, err
				}
				return kind.find(c.Map(), args[0])
			}
			d.Safe, err = awaitEmpty(cmd, c, d.Epoch, disks, wait)
			if err == nil && d.Safe {
				err = sameDisks(disks, current)
			}
			if errors.Is(err, errNotDraining) {
				return withCode(exitRefused, fmt.Errorf("%s is not empty, do not pull it: %w; run the drain again to empty it", d.Name, err))
			}
			if err != nil {
				return err
			}
			if d.Safe {
				text = d.Name + " is empty: safe to pull.\n"
				if kind.hosts {
					text += metadataText(c.Map(), disks)
				}
			}
			return d.print(cmd, asJSON, text)
		},
	}
	quorum.add(cmd)
	f := cmd.Flags()
	f.BoolVar(&wait, "wait", false, "return when it is empty; progress goes to standard error")
	f.BoolVar(&cancel, "cancel", false, "stop the drain: it keeps the data that has not finished moving")
	f.BoolVar(&acceptLess, "accept-less-redundancy", false, "proceed even if the cluster tolerates fewer failures without it")
	f.BoolVar(&asJSON, "json", false, "print one line of JSON")
	return cmd
}

func (d *drained) print(cmd *cobra.Command, asJSON bool, text string) error {
	return printResult(cmd, asJSON, d, text)
}

// refusal says why the order was not carried out, and what helps.
func (d *drained) refusal() error {
	if d.Refused != "" {
		return fmt.Errorf("%s is not drained: %s; add disks or free space first", d.Name, d.Refused)
	}
	return fmt.Errorf("%s is not drained: the cluster would survive less without it; --accept-less-redundancy does it all the same", d.Name)
}

// picture is what it costs and what is left.
func picture(d plan.Drain) string {
	var b strings.Builder
	if d.Seats == 0 {
		return ""
	}
	row := func(what, now, after string) {
		if now != after {
			now += ", then " + after
		}
		fmt.Fprintf(&b, "  %-10s %s\n", what, now)
	}
	row("usable", bytesText(d.UsableBytes.Now), bytesText(d.UsableBytes.After))
	row("survives", survivesText(d.Survives.Now), survivesText(d.Survives.After))
	renderCost(&b, d.Cost)
	fmt.Fprintf(&b, "  fullest    %s will be %d %% full\n", d.Fullest, d.FullestPercent)
	return b.String()
}

var errNotDraining = errors.New("the drain was cancelled, or its disks have changed")

// notEmpty returns the disks that may not be pulled yet. Only a disk that is listed as safe
// is safe: one that is not listed is no longer being drained.
func notEmpty(m plan.Moves, disks []topology.DiskNum) (rest []plan.Rest, err error) {
	for _, n := range disks {
		i := slices.IndexFunc(m.Drained, func(r plan.Rest) bool { return r.Num == n })
		if i < 0 {
			return nil, errNotDraining
		}
		if !m.Drained[i].Safe {
			rest = append(rest, m.Drained[i])
		}
	}
	return rest, nil
}

// sameDisks checks that a name covers no disk that was added during the drain.
func sameDisks(drained []topology.DiskNum, current func() ([]topology.DiskNum, error)) error {
	now, err := current()
	if err == nil && slices.ContainsFunc(now, func(n topology.DiskNum) bool { return !slices.Contains(drained, n) }) {
		return errNotDraining
	}
	return err
}

// awaitEmpty reports whether the disks of the drain that began in an epoch may be pulled; if
// told so it waits until they may.
func awaitEmpty(cmd *cobra.Command, c *placement.Client, began ashlar.Epoch, disks []topology.DiskNum, wait bool) (bool, error) {
	printed := time.Now()
	for {
		m, err := moving(cmd.Context(), c)
		if err == nil && m.Epoch >= began {
			rest, err := notEmpty(m, disks)
			if len(rest) == 0 || !wait {
				return len(rest) == 0 && err == nil, err
			}
			if time.Since(printed) >= followEvery {
				printed = time.Now()
				line := rest[0].Disk + ": " + restText(rest[0])
				if m.Progress != nil {
					line = m.Progress.String()
				}
				fmt.Fprintf(cmd.ErrOrStderr(), "  %s\n", line)
			}
		} else if !wait {
			return false, err
		}
		select {
		case <-time.After(emptyPoll):
		case <-cmd.Context().Done():
			return false, cmd.Context().Err()
		}
	}
}

const emptyPoll = 500 * time.Millisecond

// metadataText tells of replicas of metadata shards on the hosts of some disks.
func metadataText(m *topology.Map, disks []topology.DiskNum) string {
	hosts, replicas, crowded, needed := map[ashlar.HostID]bool{}, 0, false, false
	for _, n := range disks {
		hosts[m.Disks[n].Host] = true
	}
	for i := range m.Shards {
		here := 0
		for _, r := range m.Shards[i].Replicas {
			if hosts[r.Host] {
				here++
			}
		}
		replicas += here
		needed = needed || here > 0 && len(m.Shards[i].Replicas) < topology.ShardReplicas
		crowded = crowded || here > (len(m.Shards[i].Replicas)-1)/2
	}
	switch {
	case replicas == 0:
		return ""
	case needed:
		return fmt.Sprintf("Do not switch it off or erase its state directory: it has %s of metadata shards that cannot work without it.\n"+
			"Add hosts first, until `ashlar shard list` shows three replicas of each shard.\n", count(replicas, "replica"))
	case crowded:
		return fmt.Sprintf("Metadata is still there, in %s. Switch the hosts off one by one, each when `ashlar status` says that the last is not missed.\n", count(replicas, "replica"))
	}
	return fmt.Sprintf("Metadata is still there, in %s. It gets other hosts when this is switched off.\n", count(replicas, "replica"))
}

// diskNamed returns the disk with a name. It keeps that on another host.
func diskNamed(m *topology.Map, name string) ([]topology.DiskNum, error) {
	host, _, _ := strings.Cut(name, "/")
	var all, near []string
	for i, d := range m.Disks {
		if m.Host(d.Host) == nil {
			continue // it was removed
		}
		if d.Name == name {
			return []topology.DiskNum{topology.DiskNum(i)}, nil
		}
		all = append(all, d.Name)
		if strings.HasPrefix(d.Name, host+"/") {
			near = append(near, d.Name)
		}
	}
	if len(near) > 0 {
		all = near
	}
	return nil, fmt.Errorf("no disk %q: there are %s", name, someOf(all))
}

// hostDisks returns the disks of the host with a name.
func hostDisks(m *topology.Map, name string) ([]topology.DiskNum, error) {
	return disksWhere(m, "host", name, func(h topology.Host) string { return h.Name })
}

// rackDisks returns the disks of a rack, which is named with its zone.
func rackDisks(m *topology.Map, name string) ([]topology.DiskNum, error) {
	return disksWhere(m, "rack", name, func(h topology.Host) string { return h.Zone + "/" + h.Rack })
}

func disksWhere(m *topology.Map, what, name string, of func(topology.Host) string) (disks []topology.DiskNum, err error) {
	var names []string
	for _, h := range m.Hosts {
		if at := of(h); !slices.Contains(names, at) {
			names = append(names, at)
		}
	}
	if !slices.Contains(names, name) {
		return nil, fmt.Errorf("no %s %q: there are %s", what, name, someOf(names))
	}
	for i, d := range m.Disks {
		if h := m.Host(d.Host); h != nil && of(*h) == name {
			disks = append(disks, topology.DiskNum(i))
		}
	}
	if len(disks) == 0 {
		return nil, fmt.Errorf("%s %s has no disks", what, name)
	}
	return disks, nil
}

// someOf names up to ten.
func someOf(names []string) string {
	const most = 10
	if len(names) > most {
		return strings.Join(names[:most], ", ") + fmt.Sprintf(" and %d more", len(names)-most)
	}
	return strings.Join(names, ", ")
}
