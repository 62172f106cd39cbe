// Package callmem charges the rows that a metadata call holds to a budget of the daemon that serves it.
//
// The size of a response is known only once it is read. So a read charges its rows as it copies them, without
// waiting. If the budget is used up, it drops them, waits while it holds nothing, and reads again. That cannot
// deadlock. The server in package wire chooses the budget, and releases the memory when the response has left.
// A call within a process has no reservation, and never waits.
package callmem

import (
	"context"
	"sync"

	"ashlar"
	"ashlar/daemon/buffer"
)

const (
	// BriefBytes is the weight up to which a call is not charged, so that it never waits behind large ones.
	BriefBytes = 64 * ashlar.KiB
	// rowBytes is for the structures that describe a row.
	rowBytes = 256
)

// Weight returns the memory for rows whose keys and values have so many bytes. They are held twice: as
// they were read, and encoded.
func Weight(rows, bytes int) int64 { return int64(rows)*rowBytes + 2*int64(bytes) }

// Reservation is what one call has of a budget. A nil one covers everything.
type Reservation struct {
	budget *buffer.Share

	mu    sync.Mutex
	lease *buffer.Lease // nil while nothing is held
}

type reservationKey struct{}

// With returns an empty reservation, and a context that carries it.
func With(ctx context.Context, budget *buffer.Share) (context.Context, *Reservation) {
	r := &Reservation{budget: budget}
	return context.WithValue(ctx, reservationKey{}, r), r
}

// Of returns the reservation of a call, or nil.
func Of(ctx context.Context) *Reservation {
	r, _ := ctx.Value(reservationKey{}).(*Reservation)
	return r
}

// TryCover makes the reservation hold at least that weight, if it can without waiting. No call
// needs more than the entire budget.
func (r *Reservation) TryCover(weight int64) bool {
	if r == nil || weight <= BriefBytes {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	rounded := min((weight+BriefBytes-1)/BriefBytes*BriefBytes, r.budget.Budget()) // saves a lease for each row
	if r.lease == nil {
		r.lease = r.budget.TryLease(rounded)
		return r.lease != nil
	}
	return r.lease.Bytes() >= min(weight, rounded) || r.lease.TryResize(rounded)
}

// Await releases what is held, and then waits for that weight. It fails with Busy when the context ends.
func (r *Reservation) Await(ctx context.Context, weight int64) error {
	r.Release()
	lease, err := r.budget.Lease(ctx, min(weight, r.budget.Budget()))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lease = lease
	return err
}

// Trim releases what exceeds a weight, and reports whether anything is still held.
func (r *Reservation) Trim(weight int64) (holds bool) {
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.lease == nil:
	case weight <= BriefBytes:
		r.lease.Close()
		r.lease = nil
	case weight < r.lease.Bytes():
		r.lease.TryResize(weight) // shrinking succeeds
	}
	return r.lease != nil
}

// Release gives everything back. It may be repeated, from any goroutine.
func (r *Reservation) Release() { r.Trim(0) }
