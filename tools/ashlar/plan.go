package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/bench/report"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
	"ashlar/s3gw/rewrite"
	"ashlar/tools/operate"
)

func planCommand() *cobra.Command {
	var (
		quorum quorumFlags
		asJSON bool
	)
	cmd := &cobra.Command{
		Use:   "plan",
		Short: "Show a plan that rebalances the data and rewrites it to its erasure code",
		Long: `Show a plan that rebalances the data and rewrites it to its erasure code.

Use this after adding disks, hosts, racks or zones, or after replacing disks with larger ones:
they receive data only when a plan is applied. After a class got another erasure code, the plan
also rewrites the stored versions. This command changes nothing. A plan's name
identifies its content, so an outdated plan is rejected.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			where := quorum
			c, m, err := quorum.formed(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			p, err := c.Plan(cmd.Context())
			if err != nil {
				return err
			}
			full := fullPlan{Plan: p, ID: p.ID, Rewrite: planRewrite(cmd, where, m), BetterCodes: betterCodes(m)}
			if full.Rewrite != nil {
				full.ID = joinPlans(p.ID, full.Rewrite.ID)
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(full)
			}
			return renderPlan(cmd.OutOrStdout(), full)
		},
	}
	quorum.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON")
	return cmd
}

// fullPlan is the answer of `ashlar plan --json`.
type fullPlan struct {
	// ID applies the rebalancing and the rewrite.
	ID string `json:"id"`
	plan.Plan
	Rewrite     *rewrite.Plan `json:"rewrite,omitempty"`
	BetterCodes []betterCode  `json:"better_codes,omitempty"`
}

func renderPlan(out io.Writer, p fullPlan) (err error) {
	if p.ID == "" {
		fmt.Fprint(out, "Nothing to move: the data is spread as evenly as possible.\n")
	} else {
		fmt.Fprintf(out, "%s (from epoch %d; nothing has changed yet)\n", p.ID, p.Epoch)
	}
	if p.Plan.ID != "" {
		err = renderRebalancing(out, p.Plan)
	} else {
		renderFilling(out, p.Filling)
		err = renderLimits(out, p.Limits)
	}
	renderRewritePlan(out, p.Rewrite)
	renderBetterCodes(out, p.BetterCodes)
	if err == nil && p.ID != "" {
		_, err = fmt.Fprintf(out, "Next:  ashlar apply %s\n", p.ID)
	}
	return err
}

func renderRebalancing(out io.Writer, p plan.Plan) error {
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "  \tnow\tafter")
	row := func(what, now, after string) {
		if now == after {
			after = "same"
		}
		fmt.Fprintf(w, "  %s\t%s\t%s\n", what, now, after)
	}
	for _, z := range p.Zones {
		row("zone "+z.Name, shareText(z.Now), shareText(z.After))
	}
	row("usable", bytesText(p.UsableBytes.Now), bytesText(p.UsableBytes.After))
	row("survives", survivesText(p.Survives.Now), survivesText(p.Survives.After))
	if err := w.Flush(); err != nil {
		return err
	}
	renderCost(out, p.Cost)
	if p.Twins > p.TwinsAfter {
		fmt.Fprintf(out, "  Doubled placement groups move apart, so that more disks share a rebuild: %d share their disks now, %d afterwards.\n", p.Twins, p.TwinsAfter)
	}
	if p.Nothing {
		fmt.Fprint(out, "  This buys nothing: the cluster can neither store nor survive more with it.\n")
	}
	if err := renderLimits(out, p.Limits); err != nil {
		return err
	}
	renderFilling(out, p.Filling)
	return nil
}

// renderCost prints what moves, and for how long.
func renderCost(out io.Writer, c plan.Cost) {
	fmt.Fprintf(out, "  moves      %s (the least possible is %s), of that %s between zones (%s)\n",
		bytesText(c.Bytes), bytesText(c.Least), bytesText(c.BetweenZones), bytesText(c.LeastBetweenZones))
	fmt.Fprintf(out, "  time       about %s at %s/s on a host, longer while clients are busy\n", timeText(c.Took()), bytesText(c.BudgetBytes))
}

func renderLimits(out io.Writer, zones []string) (err error) {
	switch len(zones) {
	case 0:
	case 1:
		_, err = fmt.Fprintf(out, "  Zone %s is full first, as the smallest: more space comes from disks there, or in all zones.\n", zones[0])
	default:
		_, err = fmt.Fprintf(out, "  Zones %s are full first, as the smallest: more space comes from disks in each of them.\n", strings.Join(zones, " and "))
	}
	return err
}

func renderFilling(out io.Writer, seats int) {
	if seats > 0 {
		fmt.Fprintf(out, "  %d positions that were reassigned earlier stay where they are. Plan again when `ashlar moves` shows none.\n", seats)
	}
}

func bytesText(n uint64) string { return report.Size(int64(n)) }

func shareText(s plan.Share) string {
	return fmt.Sprintf("%s, %s, %s raw", count(s.Hosts, "host"), count(s.Disks, "disk"), bytesText(s.RawBytes))
}

func survivesText(s health.Survival) string {
	return fmt.Sprintf("%s | %s | %s", count(max(s.Disks, 0), "disk"), count(max(s.Hosts, 0), "host"), count(max(s.Zones, 0), "zone"))
}

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// timeText rounds as people do: 57 h, 12 min, 8 s.
func timeText(d time.Duration) string {
	switch {
	case d >= 2*time.Hour:
		return fmt.Sprintf("%.0f h", d.Hours())
	case d >= 2*time.Minute:
		return fmt.Sprintf("%.0f min", d.Minutes())
	}
	return fmt.Sprintf("%.0f s", max(d.Seconds(), 1))
}

// appliedPlan is the answer of `ashlar apply --json`.
type appliedPlan struct {
	ID    string       `json:"id"`
	Epoch ashlar.Epoch `json:"epoch"`
	// Done: every position of the plan has all its pieces, and its rewrite has finished.
	Done bool `json:"done"`
}

func applyCommand() *cobra.Command {
	var (
		quorum       quorumFlags
		wait, asJSON bool
	)
	cmd := &cobra.Command{
		Use:   "apply PLAN",
		Short: "Start a plan that rebalances or rewrites data",
		Long: `Start a plan that ashlar plan has shown.

New data goes to the new disks immediately, and existing data follows within the budget of
ashlar moves. A rewrite follows the rebalancing, and is done by the gateways. Reads and writes
continue. An outdated plan is rejected with exit code 4. It is safe to repeat the command.`,
		Example: "  ashlar apply plan-3f9a12bc --wait",
		Args:    exactArgs(1, "the ID of a plan: `ashlar plan` shows it"),
		RunE: func(cmd *cobra.Command, args []string) error {
			where := quorum
			c, m, err := quorum.formed(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			done := appliedPlan{ID: args[0], Epoch: m.Epoch}
			moves, rewrites, current := splitPlan(args[0], m)
			if !current {
				return withCode(exitStale, errors.New("the storage classes have changed since the plan was made: `ashlar plan` makes a new one"))
			}
			if moves != "" || rewrites == "" {
				done.Epoch, err = c.Apply(cmd.Context(), moves)
			}
			if err == nil && rewrites != "" {
				err = where.askRewrite(cmd.Context(), operate.RewriteApply, new(rewrite.Report), rewrites)
			}
			if ashlar.Is(err, ashlar.Stale) {
				return withCode(exitStale, fmt.Errorf("%w: `ashlar plan` makes a new one", err))
			}
			if err == nil && wait && moves != "" {
				err = follow(cmd, c, done.Epoch, filledSince(done.Epoch))
			}
			if err == nil && wait && rewrites != "" {
				err = followRewrite(cmd, where, rewrites)
			}
			if err != nil {
				return err
			}
			done.Done = wait
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(done)
			}
			switch {
			case done.Done && rewrites != "":
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is done: all data is on its disks, with the erasure code of its class.\nNext:  ashlar backup create FILE\n", done.ID)
			case done.Done:
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is done: all data is on its disks.\n", done.ID)
			case moves == "":
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: the gateways rewrite the stored versions.\nNext:  ashlar moves\n", done.ID)
			default:
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "epoch %d: new data goes to the new disks, the old follows.\nNext:  ashlar moves\n", done.Epoch)
			}
			return err
		},
	}
	quorum.add(cmd)
	cmd.Flags().BoolVar(&wait, "wait", false, "return when the plan is complete; progress goes to standard error")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON")
	return cmd
}

// filledSince counts the seats that are still being filled of those that were given away in
// an epoch. They are taken from the first map that it sees.
func filledSince(epoch ashlar.Epoch) func(*topology.Map) int {
	type seat struct{ group, position int }
	var seats []seat
	groups := 0
	return func(m *topology.Map) (left int) {
		if groups == 0 {
			for g := range m.Groups {
				for _, f := range m.Groups[g].Fills {
					if f.Since == epoch {
						seats = append(seats, seat{g, int(f.Position)})
					}
				}
			}
			groups = m.TableLen()
		}
		halves := m.TableLen() / groups // their number may double meanwhile
		for _, s := range seats {
			if slices.ContainsFunc(m.Groups[s.group*halves:(s.group+1)*halves], func(g topology.Group) bool { return g.Fill(s.position) != nil }) {
				left++
			}
		}
		return left
	}
}

// followEvery lies between two lines of progress.
const followEvery = 5 * time.Second

// follow prints how it goes until left is 0.
func follow(cmd *cobra.Command, c *placement.Client, from ashlar.Epoch, left func(*topology.Map) int) error {
	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	go func() { _ = c.Run(ctx) }() // ends with ctx
	printed := time.Now()
	for {
		changed := c.Changed()
		if m := c.Map(); m.Epoch >= from && left(m) == 0 {
			return nil
		}
		if time.Since(printed) >= followEvery {
			printed = time.Now()
			if st, err := c.Status(ctx); err == nil && st.Moves != nil {
				fmt.Fprintf(cmd.ErrOrStderr(), "  %s\n", st.Moves)
			}
		}
		select {
		case <-changed:
		case <-time.After(followEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
