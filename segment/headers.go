package segment

// A repair needs both the data and the header of a piece. The header lies just before the data, so
// it is read with them and kept for the Describe that follows, which saves a hard disk a seek.

import (
	"context"
	"sync/atomic"

	"ashlar"
)

// recentHeaders has one place for each value of a byte of the stripe id's hash.
type recentHeaders [256]atomic.Pointer[recentHeader]

type recentHeader struct {
	at     row
	record Record
}

func isRepair(ctx context.Context) bool {
	class := ashlar.IOClassOf(ctx)
	return class == ashlar.IORepair || class == ashlar.IOUrgentRepair
}

func (h *recentHeaders) place(r *row) *atomic.Pointer[recentHeader] { return &h[r.Stripe[7]] }

// keepHeader keeps the header that p begins with, if it is sound.
func (l *Log) keepHeader(r *row, p []byte) {
	if rec, err := l.decodeHeader(r, p); err == nil {
		l.headers.place(r).Store(&recentHeader{*r, rec})
	}
}

// take returns a kept header once.
func (h *recentHeaders) take(r *row) (Record, bool) {
	if kept := h.place(r).Swap(nil); kept != nil && kept.at == *r {
		return kept.record, true
	}
	return Record{}, false
}
