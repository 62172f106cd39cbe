package meta

// The methods of Store are released without a parameter for Options, and implementations outside this
// module look for them in the context. So the context carries them across that interface, for one call:
// a view (Bind) puts them in, and the implementation takes them out (OptionsOf).
//
// The With… functions do the same for callers outside this module. Ashlar uses them only where an option
// must pass another released method, because a context passes an option on to calls that were not meant, and
// nothing notices when one is lost.

import "context"

type optionsKey struct{}

// OptionsOf returns the options of the call that ctx was passed to.
func OptionsOf(ctx context.Context) Options {
	o, _ := ctx.Value(optionsKey{}).(Options)
	return o
}

// attach returns the context for one call that has o, in addition to what ctx asks for.
func (o Options) attach(ctx context.Context) context.Context {
	return withOptions(ctx, OptionsOf(ctx).With(o))
}

func withOptions(ctx context.Context, o Options) context.Context {
	return context.WithValue(ctx, optionsKey{}, o)
}

// WithGuard sets Options.Guard for all calls under the returned context. The zero Guard always holds.
func WithGuard(ctx context.Context, g Guard) context.Context {
	o := OptionsOf(ctx)
	o.Guard = g
	return withOptions(ctx, o)
}

// GuardOf returns the guard of a read. Its Key is nil if there is none.
func GuardOf(ctx context.Context) Guard { return OptionsOf(ctx).Guard }

// WithRemoval sets Options.Removal for all calls under the returned context.
func WithRemoval(ctx context.Context) context.Context { return Options{Removal: true}.attach(ctx) }

// Removal reports whether a call has Options.Removal.
func Removal(ctx context.Context) bool { return OptionsOf(ctx).Removal }

// WithJournaled sets or clears Options.Journaled for all calls under the returned context. It does not
// clear what a store is bound to.
func WithJournaled(ctx context.Context, wait bool) context.Context {
	o := OptionsOf(ctx)
	o.Journaled = wait
	return withOptions(ctx, o)
}

// Journaled reports whether a call waits for the journal.
func Journaled(ctx context.Context) bool { return OptionsOf(ctx).Journaled }

// WithGeneration sets Options.Generation for all calls under the returned context.
func WithGeneration(ctx context.Context, generation uint64) context.Context {
	return Options{Generation: &generation}.attach(ctx)
}

// GenerationOf returns the generation that a call is bound to, if it is.
func GenerationOf(ctx context.Context) (generation uint64, bound bool) {
	if g := OptionsOf(ctx).Generation; g != nil {
		return *g, true
	}
	return 0, false
}
