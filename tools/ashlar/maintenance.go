package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/plan"
	"ashlar/placement/state"
	"ashlar/placement/topology"
)

// hostSelection is the hosts that a command is about.
type hostSelection struct {
	quorum       quorumFlags
	racks, zones []string
	asJSON       bool
}

func (s *hostSelection) add(cmd *cobra.Command) {
	s.quorum.add(cmd)
	f := cmd.Flags()
	f.StringArrayVar(&s.racks, "rack", nil, "all hosts of a rack, written as ZONE/RACK")
	f.StringArrayVar(&s.zones, "zone", nil, "all hosts of a zone")
	f.BoolVar(&s.asJSON, "json", false, "print one line of JSON")
}

// resolve returns the names of the selected hosts, sorted.
func (s *hostSelection) resolve(m *topology.Map, args []string) (hosts []string, err error) {
	for _, kind := range []struct {
		noun  string
		names []string
		of    func(topology.Host) string
	}{
		{"host", args, func(h topology.Host) string { return h.Name }},
		{"rack", s.racks, func(h topology.Host) string { return h.Zone + "/" + h.Rack }},
		{"zone", s.zones, func(h topology.Host) string { return h.Zone }},
	} {
		var known []string
		for _, h := range m.Hosts {
			if known = append(known, kind.of(h)); slices.Contains(kind.names, kind.of(h)) {
				hosts = append(hosts, h.Name)
			}
		}
		slices.Sort(known)
		for _, name := range kind.names {
			if !slices.Contains(known, name) {
				return nil, fmt.Errorf("no %s %q: there are %s", kind.noun, name, someOf(slices.Compact(known)))
			}
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts), nil
}

// run connects to the quorum and calls do with the selected hosts.
func (s *hostSelection) run(cmd *cobra.Command, args []string, do func(*placement.Client, []string) error) error {
	if len(args)+len(s.racks)+len(s.zones) == 0 {
		return withCode(exitUsage, fmt.Errorf("%s wants the names of hosts, --rack or --zone", cmd.CommandPath()))
	}
	c, m, err := s.quorum.formed(cmd.Context())
	if err != nil {
		return err
	}
	defer c.Close()
	hosts, err := s.resolve(m, args)
	if err != nil {
		return withCode(exitUsage, err)
	}
	return withOrderCode(do(c, hosts))
}

// withOrderCode gives the quorum's rejection of a command its exit code.
func withOrderCode(err error) error {
	switch {
	case ashlar.Is(err, ashlar.Denied):
		return withCode(exitRefused, err)
	case ashlar.Is(err, ashlar.Invalid):
		return withCode(exitUsage, err)
	}
	return err
}

func printResult(cmd *cobra.Command, asJSON bool, result any, text string) error {
	if asJSON {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(result)
	}
	_, err := io.WriteString(cmd.OutOrStdout(), text)
	return err
}

func okToStopCommand() *cobra.Command {
	var s hostSelection
	cmd := &cobra.Command{
		Use:   "ok-to-stop [HOST...]",
		Short: "Check whether hosts can be stopped now",
		Long: `Check whether hosts can be stopped together now.

The exit code is 0 if every object stays readable and PUTs are still accepted, and 3 otherwise.
The check includes hosts and disks that are offline already, unfinished repairs and moves,
metadata replicas, and placement members on the same servers. It changes nothing.`,
		Example: "  ashlar host ok-to-stop a1\n  ashlar host ok-to-stop --rack a/r1",
		RunE: func(cmd *cobra.Command, args []string) error {
			return s.run(cmd, args, func(c *placement.Client, hosts []string) error {
				stop, err := c.OkToStop(cmd.Context(), hosts)
				if err != nil {
					return err
				}
				if err := printResult(cmd, s.asJSON, stop, stopText(stop)); err != nil || stop.OK {
					return err
				}
				return withCode(exitRefused, errors.New(""))
			})
		},
	}
	s.add(cmd)
	return cmd
}

func stopText(s plan.Stop) string {
	if s.OK {
		return fmt.Sprintf("OK to stop %s.\n  survives   %s, then %s\n", someOf(s.Hosts), survivesText(s.Survives.Now), survivesText(s.Survives.After))
	}
	return fmt.Sprintf("Do not stop %s now:\n  %s\n", someOf(s.Hosts), strings.Join(s.Reasons, "\n  "))
}

// parseHold reads how long a rebuild is held off: 90m, 2h, 3d.
func parseHold(s string) (time.Duration, error) {
	d, err := time.ParseDuration(s)
	if days, ok := strings.CutSuffix(s, "d"); ok {
		var n uint64
		n, err = strconv.ParseUint(days, 10, 16)
		d = time.Duration(n) * 24 * time.Hour
	}
	if err != nil || d <= 0 || d > state.MaintenanceMax {
		return 0, withCode(exitUsage, fmt.Errorf("duration %q: want a number and a unit, for example 30m or 2h, and at most %dd", s, state.MaintenanceMax/(24*time.Hour)))
	}
	return d, nil
}

// maintained is the response of the maintenance commands with --json.
type maintained struct {
	Hosts []string     `json:"hosts"`
	Epoch ashlar.Epoch `json:"epoch"`
	// Until is missing when the maintenance was ended.
	Until time.Time `json:"until,omitzero"`
	// Out are the selected hosts whose rebuild had begun already.
	Out []string `json:"already_out,omitempty"`
	// Stop is the response of ok-to-stop.
	Stop *plan.Stop `json:"stop,omitempty"`
}

// maintenanceCommand takes hosts as arguments, or racks.
func maintenanceCommand(noun, arg, example string) *cobra.Command {
	var (
		s        hostSelection
		duration string
		end      bool
	)
	cmd := &cobra.Command{
		Use:   "maintenance [" + arg + "...] --for DURATION | --end",
		Short: "Hold off the rebuild of a " + noun + " for a stated time",
		Long: `Hold off the rebuild of a ` + noun + ` for a stated time.

Until then Ashlar marks neither the hosts nor their disks out, so their data has less redundancy
while they are down. A host that is still down at the end is rebuilt elsewhere. The maintenance
lasts across restarts; run the command again to extend it. It stops no service, and prints
whether the hosts can be stopped now.`,
		Example: "  ashlar " + noun + " maintenance " + example + " --for 2h\n  ashlar " + noun + " maintenance " + example + " --end",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var d time.Duration
			if end == (duration != "") {
				return withCode(exitUsage, fmt.Errorf("%s wants either --for, for example --for 2h, or --end", cmd.CommandPath()))
			}
			if !end {
				if d, err = parseHold(duration); err != nil {
					return err
				}
			}
			if noun == "rack" {
				s.racks, args = append(s.racks, args...), nil
			}
			return s.run(cmd, args, func(c *placement.Client, hosts []string) error {
				r, err := maintain(cmd.Context(), c, hosts, d)
				if err != nil {
					return err
				}
				return printResult(cmd, s.asJSON, r, r.text())
			})
		},
	}
	s.add(cmd)
	cmd.Flags().StringVar(&duration, "for", "", "how long the rebuild is held off, for example 30m, 2h or 1d")
	cmd.Flags().BoolVar(&end, "end", false, "end the maintenance now")
	return cmd
}

func maintain(ctx context.Context, c *placement.Client, hosts []string, d time.Duration) (r maintained, err error) {
	if r.Epoch, err = c.Maintain(ctx, hosts, d); err != nil || d == 0 {
		r.Hosts = hosts
		return r, err
	}
	// The end is by the leader's clock, so it is read from the map.
	for c.Map().Epoch < r.Epoch {
		if err := c.Refresh(ctx); err != nil {
			return r, err
		}
	}
	for _, h := range c.Map().Hosts {
		switch {
		case !slices.Contains(hosts, h.Name):
		case h.State == topology.HostOut:
			r.Out = append(r.Out, h.Name)
		default:
			r.Hosts, r.Until = append(r.Hosts, h.Name), h.Maintenance
		}
	}
	stop, err := c.OkToStop(ctx, hosts)
	r.Stop = &stop
	return r, err
}

func (r maintained) text() string {
	if r.Stop == nil {
		return someOf(r.Hosts) + ": maintenance ended.\n"
	}
	text := fmt.Sprintf("%s: in maintenance until %s UTC.\n", someOf(r.Hosts), r.Until.UTC().Format(time.DateTime))
	if len(r.Out) > 0 {
		text += someOf(r.Out) + ": already marked out; the rebuild continues.\n"
	}
	return text + stopText(*r.Stop)
}

// declaredLost is the response of `ashlar host declare-lost --json`.
type declaredLost struct {
	Hosts []string     `json:"hosts"`
	Epoch ashlar.Epoch `json:"epoch"`
}

func declareLostCommand() *cobra.Command {
	var (
		s          hostSelection
		acceptLoss bool
	)
	const risk = `If the hosts are only cut off, the rebuild needlessly uses network and free space, and it
may put more pieces into one zone than the placement rules allow. Nothing on their disks is
erased, and a host that returns joins the cluster again.`
	cmd := &cobra.Command{
		Use:   "declare-lost [HOST...]",
		Short: "Rebuild the data of hosts that are down, even if a partition is suspected",
		Long: `Mark hosts that are down out now, and rebuild their data and metadata on other hosts.

Use it when hosts or a zone are destroyed and status shows PARTITION_SUSPECTED. It is rejected
with exit code 3 if one of the hosts is up, and without --accept-data-loss also while data is
unreadable.

` + risk,
		Example: "  ashlar host declare-lost c1 c2\n  ashlar host declare-lost --zone c",
		RunE: func(cmd *cobra.Command, args []string) error {
			return s.run(cmd, args, func(c *placement.Client, hosts []string) error {
				epoch, err := c.DeclareLost(cmd.Context(), hosts, acceptLoss)
				if err != nil {
					return err
				}
				return printResult(cmd, s.asJSON, declaredLost{hosts, epoch},
					fmt.Sprintf("%s: marked out. Ashlar rebuilds the data on other hosts.\n%s\nNext:  ashlar status\n", someOf(hosts), risk))
			})
		},
	}
	s.add(cmd)
	cmd.Flags().BoolVar(&acceptLoss, "accept-data-loss", false, "continue although some data cannot be rebuilt without them")
	return cmd
}

// outAfter is the response of `ashlar host out-after --json`.
type outAfter struct {
	Seconds float64 `json:"out_after_seconds"`
}

func outAfterCommand() *cobra.Command {
	var (
		quorum quorumFlags
		asJSON bool
	)
	cmd := &cobra.Command{
		Use:     "out-after [DURATION]",
		Short:   "Show or set how long a host may be down before its data is rebuilt",
		Example: "  ashlar host out-after 30m",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return exactArgs(1, "at most one duration, for example 30m")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			c, m, err := quorum.formed(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			d := m.Settings.OutAfter
			if len(args) == 1 {
				if d, err = parseHold(args[0]); err != nil {
					return err
				}
				if _, err := c.SetOutAfter(cmd.Context(), d); err != nil {
					return withOrderCode(err)
				}
			}
			return printResult(cmd, asJSON, outAfter{d.Seconds()}, fmt.Sprintf("A host is marked out when it has been down for %v, a failed disk after a tenth of that.\n", d))
		},
	}
	quorum.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON")
	return cmd
}
