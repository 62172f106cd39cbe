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

// addPadding makes the data pieces without content sources, and reports whether another try is worthwhile.
// A row must refer to the stripe, because one that is being deleted would come back from a single piece.
// A record must have confirmed its length, because a wrong length would replace content with zeros.
func (w *work) addPadding() bool {
	_, writable := w.job.target(w.m)
	pieces := w.paddingPieces()
	if len(pieces) == 0 || len(w.padding) > 0 || !writable || !w.referred || !w.confirmed {
		return false
	}
	if w.queueUnreported() || !w.mayBecomeReadable(pieces) {
		return false
	}
	w.padding = pieces
	return true
}

// mayBecomeReadable reports whether there are k sources, of which damaged ones may be readable in part. A GET must
// also succeed afterwards. It does not use padding, so it needs all pieces with content, or any k.
func (w *work) mayBecomeReadable(padding []int) bool {
	k, sources, stored, hasContent := int(w.job.missed.Code.K), 0, 0, true
	for i := range w.job.missed.Code.Pieces() {
		if w.used[i] || w.corrupt[i] || slices.Contains(padding, i) {
			sources++
		}
		if w.used[i] || slices.Contains(w.todo, i) {
			stored++
		} else if i < padding[0] {
			hasContent = false
		}
	}
	return sources >= k && (hasContent || stored >= k)
}

// queueUnreported queues the pieces that were found gone or damaged, and reports whether the job lacked one.
// The next attempt then makes them all. A piece of padding alone can always be made, and a stripe that had got
// only that would count as repaired.
func (w *work) queueUnreported() (some bool) {
	for i := range w.job.missed.Code.Pieces() {
		if (w.gone[i] || w.corrupt[i]) && !w.job.missing[i] {
			miss := w.job.missed
			miss.PieceID = w.id(i)
			w.q.Add(miss)
			some = true
		}
	}
	return some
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
