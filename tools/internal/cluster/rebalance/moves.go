package rebalance

import (
	"context"
	"fmt"
	"io"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
	"ashlar/s3gw/rewrite"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/operate"
)

// moving asks what moves, and how far that is.
func moving(ctx context.Context, c *placement.Client) (plan.Moves, error) {
	m, err := c.Moves(ctx)
	if err != nil || m.Filling == 0 {
		return m, err
	}
	st, err := c.Status(ctx)
	m.Progress = st.Moves
	return m, err
}

// Moves is the response of `ashlar moves --json`.
type Moves struct {
	plan.Moves
	Rewrite *rewrite.Report `json:"rewrite,omitempty"`
}

// CurrentMoves asks what moves and what is rewritten. Without the metadata it only warns.
func CurrentMoves(ctx context.Context, q *connect.Quorum, warnings io.Writer) (m Moves, err error) {
	if m.Moves, err = moving(ctx, q.Client); err != nil || q.Formed(ctx) != nil || rewrite.PlanID(q.Map()) == "" {
		return m, err
	}
	if _, err := q.Target.Ask(ctx, &m.Rewrite, operate.RewriteStatus); err != nil {
		fmt.Fprintf(warnings, "Warning: the progress of a rewrite is not known: %v\n", err)
	}
	return m, nil
}

// Render prints it for people.
func (m Moves) Render(w io.Writer) error {
	what, next := "Nothing moves.", ""
	if r := m.Rewrite; r != nil && (r.State == rewrite.Running || r.State == rewrite.Paused) {
		what = "Stored data is being rewritten."
	}
	if m.Filling > 0 {
		what = ui.Count(m.Filling, "position") + " of groups are being filled."
	}
	if m.Paused {
		what, next = what+" Moves are paused: only missing pieces are rebuilt.", "Next:  ashlar moves resume\n"
	}
	budget := ashlar.FormatSize(m.BudgetBytes) + "/s on each host"
	if m.BudgetIsDefault {
		budget = "what clients leave; for rewrites, " + ashlar.FormatSize(topology.MoveBytesPerDisk) + "/s for each disk (default)"
	}
	fmt.Fprintf(w, "%s\n  budget   %s\n", what, budget)
	if m.Progress != nil {
		fmt.Fprintf(w, "  moving   %s\n", m.Progress)
	}
	if m.Rewrite != nil {
		fmt.Fprintf(w, "  rewrite  %s\n", rewriteText(m.Rewrite))
	}
	for _, d := range m.Drained {
		fmt.Fprintf(w, "  drained  %s: %s\n", d.Disk, restText(d))
	}
	_, err := io.WriteString(w, next)
	return err
}

// restText says what keeps a disk from being pulled.
func restText(d plan.Rest) string {
	switch {
	case d.Safe:
		return "empty, safe to pull"
	case d.Seats > 0:
		return fmt.Sprintf("%s wait for another disk, %s are filled from it", ui.Count(d.Seats, "position"), ui.Count(d.Fills, "other"))
	case d.Fills > 0:
		return fmt.Sprintf("%s are filled from it", ui.Count(d.Fills, "position"))
	case d.DisplacedBytes == nil:
		return "its host is still checking whether it has the only copy of anything"
	}
	return ashlar.FormatSize(*d.DisplacedBytes) + " exist only on it"
}
