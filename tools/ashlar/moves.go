package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
	"ashlar/s3gw/rewrite"
)

func movesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "moves",
		Short: "Show, pause or throttle data movement",
		Long: `Show, pause or throttle data movement.

Data moves when a plan is applied, when disks are drained, and when disks or hosts are marked
out. Rewrites and lifecycle transitions count as moves. Rebuilds share the budget, and continue
while moves are paused.`,
	}
	movesOrder(cmd, func(context.Context, *placement.Client) error { return nil })
	cmd.Args = cobra.NoArgs
	pause := func(paused bool) func(context.Context, *placement.Client) error {
		return func(ctx context.Context, c *placement.Client) error {
			_, err := c.PauseMoves(ctx, paused)
			return err
		}
	}
	stop := &cobra.Command{Use: "pause", Short: "Pause data movement; rebuilds continue", Args: cobra.NoArgs}
	movesOrder(stop, pause(true))
	goOn := &cobra.Command{Use: "resume", Short: "Resume data movement", Args: cobra.NoArgs}
	movesOrder(goOn, pause(false))
	cmd.AddCommand(stop, goOn, movesBudgetCommand())
	return cmd
}

func movesBudgetCommand() *cobra.Command {
	var bytes int64
	cmd := &cobra.Command{
		Use:     "budget SIZE|default",
		Short:   "Set each host's I/O limit per second for moves and rebuilds",
		Example: "  ashlar moves budget 200MiB\n  ashlar moves budget default",
		Args: func(cmd *cobra.Command, args []string) error {
			if err := exactArgs(1, "a size, for example 200MiB, or default")(cmd, args); err != nil || args[0] == "default" {
				return err
			}
			if err := (sizeFlag{&bytes}).Set(args[0]); err != nil {
				return withCode(exitUsage, err)
			}
			return nil
		},
	}
	movesOrder(cmd, func(ctx context.Context, c *placement.Client) error {
		_, err := c.SetMoveBytes(ctx, uint64(bytes))
		if ashlar.Is(err, ashlar.Invalid) {
			return withCode(exitUsage, err)
		}
		return err
	})
	return cmd
}

// movesOrder makes a command of an order, which then shows how it stands.
func movesOrder(cmd *cobra.Command, do func(context.Context, *placement.Client) error) {
	var (
		quorum quorumFlags
		asJSON bool
	)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		where := quorum
		c, err := quorum.client(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		if err := do(cmd.Context(), c); err != nil {
			return err
		}
		m, err := moving(cmd.Context(), c)
		if err != nil {
			return err
		}
		all := allMoves{Moves: m}
		if c.Refresh(cmd.Context()) == nil {
			all.Rewrite = rewriteReport(cmd, where, c.Map())
		}
		if asJSON {
			return json.NewEncoder(cmd.OutOrStdout()).Encode(all)
		}
		return renderMoves(cmd.OutOrStdout(), all)
	}
	quorum.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON")
}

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

// allMoves is the answer of `ashlar moves --json`.
type allMoves struct {
	plan.Moves
	Rewrite *rewrite.Report `json:"rewrite,omitempty"`
}

func renderMoves(w io.Writer, m allMoves) error {
	what, next := "Nothing moves.", ""
	if r := m.Rewrite; r != nil && (r.State == rewrite.Running || r.State == rewrite.Paused) {
		what = "Stored data is being rewritten."
	}
	if m.Filling > 0 {
		what = count(m.Filling, "position") + " of groups are being filled."
	}
	if m.Paused {
		what, next = what+" Moves are paused: only missing pieces are rebuilt.", "Next:  ashlar moves resume\n"
	}
	budget := bytesText(m.BudgetBytes) + "/s on each host"
	if m.BudgetIsDefault {
		budget = bytesText(topology.MoveBytesPerDisk) + "/s on a host for each of its disks (default)"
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
		return fmt.Sprintf("%s wait for another disk, %s are filled from it", count(d.Seats, "position"), count(d.Fills, "other"))
	case d.Fills > 0:
		return fmt.Sprintf("%s are filled from it", count(d.Fills, "position"))
	case d.DisplacedBytes == nil:
		return "its host is still checking whether it has the only copy of anything"
	}
	return bytesText(*d.DisplacedBytes) + " exist only on it"
}
