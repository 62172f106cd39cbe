package rebalance

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/rewrite"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/operate"
)

// Applied is the response of `ashlar apply --json`.
type Applied struct {
	ID    string       `json:"id"`
	Epoch ashlar.Epoch `json:"epoch"`
	// Done: every position of the plan has all its pieces, and its rewrite has finished.
	Done bool `json:"done"`

	moves, rewrites string // the two parts of ID
}

// Apply starts a plan, and with wait returns when it is complete. Q has the map of a formed cluster.
func Apply(ctx context.Context, q *connect.Quorum, id string, wait bool, bar *ui.Progress) (a Applied, err error) {
	defer bar.Clear()
	moves, rewrites, current := splitPlan(id, q.Map())
	if !current {
		return a, exit.Errorf(exit.Stale, "the storage classes have changed since the plan was made: `ashlar plan` makes a new one")
	}
	a = Applied{ID: id, Epoch: q.Map().Epoch, Done: wait, moves: moves, rewrites: rewrites}
	if moves != "" || rewrites == "" {
		a.Epoch, err = q.Apply(ctx, moves)
	}
	if err == nil && rewrites != "" {
		_, err = q.Target.Ask(ctx, new(rewrite.Report), operate.RewriteApply, rewrites)
		if err != nil && moves != "" {
			err = fmt.Errorf("the plan's moves have begun, but not its rewrite: %w", err)
		}
	}
	if ashlar.Is(err, ashlar.Stale) {
		return a, exit.Errorf(exit.Stale, "%w: `ashlar plan` makes a new one", err)
	}
	if err == nil && wait && moves != "" {
		err = follow(ctx, q, a.Epoch, bar)
	}
	if err == nil && wait && rewrites != "" {
		err = followRewrite(ctx, q.Target, rewrites, bar)
	}
	return a, err
}

// Render prints it for people.
func (a Applied) Render(w io.Writer) (err error) {
	switch {
	case a.Done && a.rewrites != "":
		_, err = fmt.Fprintf(w, "%s is done: all data is on its disks, with the erasure code of its class.\nNext:  ashlar backup create FILE\n", a.ID)
	case a.Done:
		_, err = fmt.Fprintf(w, "%s is done: all data is on its disks.\n", a.ID)
	case a.moves == "":
		_, err = fmt.Fprintf(w, "%s: the gateways rewrite the stored versions.\nNext:  ashlar moves\n", a.ID)
	default:
		_, err = fmt.Fprintf(w, "epoch %d: new data goes to the new disks, the old follows.\nNext:  ashlar moves\n", a.Epoch)
	}
	return err
}

// filledSince counts how many of the positions that were reassigned in an epoch are still being
// filled. It takes those positions from the first map that it sees.
func filledSince(epoch ashlar.Epoch) func(*topology.Map) int {
	type groupPosition struct{ group, position int }
	var positions []groupPosition
	groups := 0
	return func(m *topology.Map) (left int) {
		if groups == 0 {
			for g := range m.Groups {
				for _, f := range m.Groups[g].Fills {
					if f.Since == epoch {
						positions = append(positions, groupPosition{g, int(f.Position)})
					}
				}
			}
			groups = m.TableLen()
		}
		halves := m.TableLen() / groups // their number may double meanwhile
		for _, s := range positions {
			if slices.ContainsFunc(m.Groups[s.group*halves:(s.group+1)*halves], func(g topology.Group) bool { return g.Fill(s.position) != nil }) {
				left++
			}
		}
		return left
	}
}

// follow returns when the positions that were reassigned in an epoch have all their pieces.
func follow(ctx context.Context, q *connect.Quorum, from ashlar.Epoch, bar *ui.Progress) error {
	q.Follow(ctx)
	left, asked := filledSince(from), time.Now()
	for {
		changed := q.Changed()
		if m := q.Map(); m.Epoch >= from && left(m) == 0 {
			return nil
		}
		if time.Since(asked) >= time.Second {
			asked = time.Now()
			if st, err := q.Status(ctx); err == nil && st.Moves != nil {
				showMoves(bar, *st.Moves)
			}
		}
		if err := ashlar.SleepUnless(ctx, time.Second, changed); err != nil {
			return err
		}
	}
}

// showMoves shows the leader's estimate, because the bar's own would count only bytes.
func showMoves(bar *ui.Progress, p health.Progress) {
	total, left := p.BytesDone+p.BytesLeft, time.Duration(p.SecondsLeft)*time.Second
	p.SecondsLeft = 0
	if p.Stalled != "" || p.FullTarget != "" || p.BytesLeft == 0 {
		total = 0
	}
	bar.SetLeft(p.BytesDone, total, left, p.String())
}
