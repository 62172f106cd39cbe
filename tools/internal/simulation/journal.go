package simulation

import (
	"context"
	"slices"

	"ashlar/tools/internal/journalread"
)

// journal returns what a recovery would find on the disks that exist, but for some.
func (w *world) journal(without ...*disk) *journalread.Set {
	w.mu.Lock()
	defer w.mu.Unlock()
	set := new(journalread.Set)
	for _, d := range w.disks {
		if d.destroyed || slices.Contains(without, d) {
			continue
		}
		for _, r := range d.pieces {
			set.Add(journalread.Piece{
				Stripe: r.Stripe, Index: r.Piece, Code: r.Code, StripeBytes: r.StripeBytes, Owner: r.Owner,
				Read: func(context.Context) ([]byte, error) { return r.Data, nil },
			})
		}
	}
	return set
}
