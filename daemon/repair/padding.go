package repair

// The last data pieces of a stripe of a few kilobytes hold only zeros, so they are known even if they are lost.

import (
	"slices"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/ec"
)

// paddingPieces lists the data pieces without content. They are the same in both layouts.
func (w *work) paddingPieces() (pieces []int) {
	miss := w.job.missed
	withContent := len(client.ProbeOffsets(ashlar.Stripe{Code: miss.Code, Bytes: miss.StripeBytes}))
	for i := withContent; i < int(miss.Code.K); i++ {
		pieces = append(pieces, i)
	}
	return pieces
}

// addPadding makes those pieces sources, and reports whether another try is worthwhile. It does so only for a
// stripe that is recorded as unreadable: one that is being deleted would otherwise come back from a single piece.
// Some piece must have been read, because its record confirms the stripe's length.
func (w *work) addPadding() bool {
	_, writable := w.job.target(w.m)
	if len(w.padding) > 0 || !writable || !slices.Contains(w.used[:], true) || !w.isUnreadable() {
		return false
	}
	w.padding = w.paddingPieces()
	return len(w.padding) > 0
}

func (w *work) isUnreadable() bool {
	w.q.mu.Lock()
	defer w.q.mu.Unlock()
	_, recorded := w.q.mu.unreadable[w.job.missed.Stripe]
	return recorded
}

func (w *work) paddingSources() (sources []ec.Source) {
	for _, i := range w.padding {
		sources = append(sources, ec.Source{Piece: i, Read: func(_ int, dst []byte) error {
			clear(dst)
			return nil
		}})
	}
	return sources
}
