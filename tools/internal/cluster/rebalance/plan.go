// Package rebalance moves data on the operator's command, and shows how far that is.
//
// It has the work of plan, apply, moves and drain, and of moving metadata shards and bucket
// partitions. The placement quorum computes the moves, and hosts and gateways carry them out. This
// package joins the rebalancing with the rewrite, suggests erasure codes, waits, and prints.
package rebalance

import (
	"context"
	"fmt"
	"io"
	"strings"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/plan"
	"ashlar/s3gw/rewrite"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/ui"
)

// Plan is the response of `ashlar plan --json`.
type Plan struct {
	// ID applies the rebalancing and the rewrite.
	ID string `json:"id"`
	plan.Plan
	Rewrite     *rewrite.Plan `json:"rewrite,omitempty"`
	BetterCodes []betterCode  `json:"better_codes,omitempty"`
}

// NewPlan asks for the rebalancing and the rewrite that the cluster needs. It changes nothing.
// Q has the map of a formed cluster.
func NewPlan(ctx context.Context, q *connect.Quorum, warnings io.Writer) (Plan, error) {
	p, err := q.Plan(ctx)
	if err != nil {
		return Plan{}, err
	}
	full := Plan{Plan: p, ID: p.ID, Rewrite: planRewrite(ctx, q, warnings), BetterCodes: betterCodes(q.Map())}
	if full.Rewrite != nil {
		full.ID = joinPlans(p.ID, full.Rewrite.ID)
	}
	return full, nil
}

// Render prints it for people.
func (p Plan) Render(out io.Writer) (err error) {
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
	w := ui.NewTable(out)
	w.Line("  \t now\t after")
	row := func(what, now, after string) {
		if now == after {
			after = "same"
		}
		w.Line("  %s\t %s\t %s", what, now, after)
	}
	for _, z := range p.Zones {
		row("zone "+z.Name, shareText(z.Now), shareText(z.After))
	}
	row("usable", ashlar.FormatSize(p.UsableBytes.Now), ashlar.FormatSize(p.UsableBytes.After))
	row("survives", Survives(p.Survives.Now), Survives(p.Survives.After))
	if err := w.Flush(); err != nil {
		return err
	}
	renderDuring(out, p.During)
	RenderCost(out, p.Cost)
	if p.Twins > p.TwinsAfter {
		fmt.Fprintf(out, "  Doubled placement groups move apart, so that more disks share a rebuild: %d share their disks now, %d afterwards.\n", p.Twins, p.TwinsAfter)
	}
	if p.Nothing {
		fmt.Fprint(out, "  This plan adds neither capacity nor fault tolerance.\n")
	}
	if err := renderLimits(out, p.Limits); err != nil {
		return err
	}
	renderFilling(out, p.Filling)
	return nil
}

func renderDuring(out io.Writer, survives *health.Survival) {
	if survives != nil {
		fmt.Fprintf(out, "  Until the move ends, the cluster survives less: %s.\n", Survives(*survives))
	}
}

// RenderCost prints what moves, and for how long.
func RenderCost(out io.Writer, c plan.Cost) {
	fmt.Fprintf(out, "  moves      %s (the least possible is %s), of that %s between zones (%s)\n",
		ashlar.FormatSize(c.Bytes), ashlar.FormatSize(c.Least), ashlar.FormatSize(c.BetweenZones), ashlar.FormatSize(c.LeastBetweenZones))
	speed := ashlar.FormatSize(c.BudgetBytes) + "/s on a host"
	switch c.Limit {
	case "disk":
		speed = "the speed of typical disks"
	case "network":
		speed = "10 Gbit/s"
	}
	fmt.Fprintf(out, "  time       about %s at %s, longer while clients are busy\n", ui.Duration(c.Took()), speed)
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

func renderFilling(out io.Writer, positions int) {
	if positions > 0 {
		fmt.Fprintf(out, "  %d positions that were reassigned earlier stay where they are. Plan again when `ashlar moves` shows none.\n", positions)
	}
}

func shareText(s plan.Share) string {
	return fmt.Sprintf("%s, %s, %s raw", ui.Count(s.Hosts, "host"), ui.Count(s.Disks, "disk"), ashlar.FormatSize(s.RawBytes))
}

// Survives prints how many disks, hosts and zones may be lost.
func Survives(s health.Survival) string {
	return fmt.Sprintf("%s | %s | %s", ui.Count(max(s.Disks, 0), "disk"), ui.Count(max(s.Hosts, 0), "host"), ui.Count(max(s.Zones, 0), "zone"))
}
