package diskstate

import (
	"context"
	"errors"
)

// Effort says how much a read may cost a drive that has bad sectors. A failed read stops a drive for seconds, so
// whoever has another source for the bytes asks with less effort first.
//
// A read that is skipped fails with ErrBadBlock, and its piece is rebuilt. That proves nothing about the bytes:
// nobody may give them up before a read with FullEffort has failed too.
type Effort uint8

// The efforts, greatest first. Each includes the limits of those before it. The numbers travel between hosts.
const (
	// FullEffort tries everything but the blocks that are known to be bad. It is for bytes that exist nowhere else.
	FullEffort Effort = iota
	// SkipSuspected skips the areas around failed reads.
	SkipSuspected
	// WithinBudget is declined while the drive has used up its time for failed reads.
	WithinBudget
	// SoundDriveOnly is declined by a drive with any bad place. It is for reading all of a disk, which would meet the others.
	SoundDriveOnly
)

// ErrDeclined means that a read was not sent to the drive, because the drive has bad sectors or is stalled. Its kind
// is Busy. The requested range is not suspected to be bad, so the caller can retry with the effort SkipSuspected.
var ErrDeclined = errors.New("the drive has bad sectors or is stalled, and serves only reads that have no other source")

// Postponed is the error of a read with SkipSuspected that would wait long for a nearby one. The caller gives up its
// place in the drive's queue, which a read with FullEffort may need, and repeats the read once Until is closed.
type Postponed struct{ Until <-chan struct{} }

func (*Postponed) Error() string { return "a nearby read may be failing" }

type effortKey struct{}

// WithEffort returns a context whose reads of pieces have that effort, on this host and on others.
func WithEffort(ctx context.Context, e Effort) context.Context {
	if e == EffortOf(ctx) {
		return ctx
	}
	return context.WithValue(ctx, effortKey{}, min(e, SoundDriveOnly))
}

// EffortOf returns FullEffort for a context that has none, so a call that loses the value only takes longer.
func EffortOf(ctx context.Context) Effort {
	e, _ := ctx.Value(effortKey{}).(Effort)
	return e
}
