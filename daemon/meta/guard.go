package meta

import "context"

// Guard is a condition of a read: a row exists, or does not. It is checked around the read, not
// with it, so it must never hold again once it has ceased to.
type Guard struct {
	Key    []byte
	Exists bool
}

// Cond is the same condition for a transaction.
func (g Guard) Cond() Cond {
	if g.Exists {
		return Cond{Key: g.Key, Kind: CondExists}
	}
	return Cond{Key: g.Key, Kind: CondAbsent}
}

type guardKey struct{}

// WithGuard makes gets and scans fail with a *ConditionError unless the guard holds in the state
// that they read. The zero Guard always holds.
func WithGuard(ctx context.Context, g Guard) context.Context {
	return context.WithValue(ctx, guardKey{}, g)
}

// GuardOf returns the guard of a read. Its Key is nil if there is none.
func GuardOf(ctx context.Context) Guard {
	g, _ := ctx.Value(guardKey{}).(Guard)
	return g
}

type removalKey struct{}

// WithRemoval says that transactions only take something away, although they write rows too: a delete
// that uncovers an older version, or queues an event. Only removals proceed while the journal is full.
func WithRemoval(ctx context.Context) context.Context {
	return context.WithValue(ctx, removalKey{}, true)
}

// Removal reports whether a call has WithRemoval.
func Removal(ctx context.Context) bool { return ctx.Value(removalKey{}) == true }

type journaledKey struct{}

// WithJournaled says whether calls return only when the journal on the data disks has what they wrote
// or show. That orders writes to different shards even across a recovery.
func WithJournaled(ctx context.Context, wait bool) context.Context {
	return context.WithValue(ctx, journaledKey{}, wait)
}

// Journaled reports whether a call waits for the journal.
func Journaled(ctx context.Context) bool { return ctx.Value(journaledKey{}) == true }

type generationKey struct{}

// WithGeneration makes calls fail as Unavailable on a host that knows of a later
// topology.Map.Generation. Versions, indexes and request ids mean nothing across generations.
func WithGeneration(ctx context.Context, generation uint64) context.Context {
	return context.WithValue(ctx, generationKey{}, generation)
}

// GenerationOf returns the generation that a call is bound to, if it is.
func GenerationOf(ctx context.Context) (generation uint64, bound bool) {
	generation, bound = ctx.Value(generationKey{}).(uint64)
	return generation, bound
}
