package segment

// A repair needs both the data and the header of a piece. The header lies just before the data, so
// it is read with them and kept for the Describe that follows, which saves a hard disk a seek.

import (
	"context"
	"encoding/binary"
	"sync/atomic"

	"ashlar"
)

// recentHeaders is indexed by bits of the stripe id's hash. It has many more places than reads are in flight.
type recentHeaders [2048]atomic.Pointer[recentHeader]

type recentHeader struct {
	at     row
	record Record
}

func isRepair(ctx context.Context) bool {
	class := ashlar.IOClassOf(ctx)
	return class == ashlar.IORepair || class == ashlar.IOUrgentRepair
}

func (h *recentHeaders) place(r *row) *atomic.Pointer[recentHeader] {
	return &h[int(binary.BigEndian.Uint16(r.Stripe[6:]))%len(h)]
}

// keepHeader keeps the header that p begins with, if it is sound.
func (l *Log) keepHeader(r *row, p []byte) {
	if rec, err := l.decodeHeader(r, p); err == nil {
		l.headers.place(r).Store(&recentHeader{*r, rec})
	}
}

// take returns a kept header once.
func (h *recentHeaders) take(r *row) (Record, bool) {
	if kept := h.place(r).Load(); kept != nil && kept.at == *r {
		h.place(r).CompareAndSwap(kept, nil)
		return kept.record, true
	}
	return Record{}, false
}
