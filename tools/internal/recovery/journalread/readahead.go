package journalread

import (
	"context"

	"github.com/zeebo/xxh3"

	"ashlar"
	"ashlar/daemon/meta/journal"
)

// These bound the stripes in flight for one shard.
const (
	aheadStripes = 64
	aheadBytes   = 8 * ashlar.MiB
)

// readAhead returns stripes in order, and reads the following ones meanwhile.
type readAhead struct {
	ctx     context.Context
	stripes []*stripe // not yet started
	started []*stripeRead
	bytes   int64 // of started
}

type stripeRead struct {
	*stripe
	done   chan struct{} // closed when the fields below are set
	header journal.Header
	data   []byte
	sum    [16]byte // of data
	err    error
}

// next returns nil after the last stripe.
func (a *readAhead) next() *stripeRead {
	for len(a.stripes) > 0 && len(a.started) < aheadStripes && a.bytes < aheadBytes {
		r := &stripeRead{stripe: a.stripes[0], done: make(chan struct{})}
		a.stripes = a.stripes[1:]
		a.started = append(a.started, r)
		a.bytes += int64(r.bytes)
		go func() {
			defer close(r.done)
			r.header, r.data, r.err = r.read(a.ctx)
			r.sum = xxh3.Hash128(r.data).Bytes()
		}()
	}
	if len(a.started) == 0 {
		return nil
	}
	r := a.started[0]
	a.started[0] = nil // so that its data can be freed
	a.started = a.started[1:]
	a.bytes -= int64(r.bytes)
	<-r.done
	return r
}

// wait returns when no read is in flight.
func (a *readAhead) wait() {
	for _, r := range a.started {
		<-r.done
	}
}
