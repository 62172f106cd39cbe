package meta

// The methods of Store are released without a parameter for Options. So callers outside this module may
// put options into a context, and implementations outside it look for them there. This file translates in
// both directions. Ashlar itself uses Bind and Calls, because a context passes an option on to calls that
// were not meant, and nothing notices when one is lost.

import (
	"context"

	"ashlar"
)

type optionsKey struct{}

// OptionsOf returns the options of the call that ctx was passed to.
func OptionsOf(ctx context.Context) Options {
	o, _ := ctx.Value(optionsKey{}).(Options)
	return o
}

// OptionsFor returns the options that a call of store under ctx has.
func OptionsFor(ctx context.Context, store Store) Options { return OptionsOf(ctx).With(BoundTo(store)) }

// attach returns the context for one call that has o, in addition to what ctx asks for.
func (o Options) attach(ctx context.Context) context.Context {
	if o.IsZero() {
		return ctx
	}
	return WithOptions(ctx, OptionsOf(ctx).With(o))
}

// WithOptions replaces the options of all calls under the returned context.
func WithOptions(ctx context.Context, o Options) context.Context {
	return context.WithValue(ctx, optionsKey{}, o)
}

// WithGuard sets Options.Guard for all calls under the returned context. The zero Guard always holds.
func WithGuard(ctx context.Context, g Guard) context.Context {
	o := OptionsOf(ctx)
	o.Guard = g
	return WithOptions(ctx, o)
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
	return WithOptions(ctx, o)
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

func (b *boundStore) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (Row, error) {
	return callsOf(b.store).Get(ctx, OptionsOf(ctx).With(b.options), shard, key)
}

func (b *boundStore) Scan(ctx context.Context, shard ashlar.ShardID, req ScanRequest) (ScanPage, error) {
	return callsOf(b.store).Scan(ctx, OptionsOf(ctx).With(b.options), shard, req)
}

func (b *boundStore) Commit(ctx context.Context, shard ashlar.ShardID, txn *Txn) error {
	return callsOf(b.store).Commit(ctx, OptionsOf(ctx).With(b.options), shard, txn)
}

func (b *boundFollowers) GetAt(ctx context.Context, shard ashlar.ShardID, key []byte, at At) (Row, Seen, error) {
	return callsOf(b.followers).GetAt(ctx, OptionsOf(ctx).With(b.options), shard, key, at)
}

func (b *boundFollowers) ScanAt(ctx context.Context, shard ashlar.ShardID, req ScanRequest, at At) (ScanPage, Seen, error) {
	return callsOf(b.followers).ScanAt(ctx, OptionsOf(ctx).With(b.options), shard, req, at)
}

// contextCalls are the calls of a Store or Followers that has only the released methods.
type contextCalls struct{ target any }

func (c contextCalls) Get(ctx context.Context, opts Options, shard ashlar.ShardID, key []byte) (Row, error) {
	return c.target.(Store).Get(opts.attach(ctx), shard, key)
}

func (c contextCalls) Scan(ctx context.Context, opts Options, shard ashlar.ShardID, req ScanRequest) (ScanPage, error) {
	return c.target.(Store).Scan(opts.attach(ctx), shard, req)
}

func (c contextCalls) Commit(ctx context.Context, opts Options, shard ashlar.ShardID, txn *Txn) error {
	return c.target.(Store).Commit(opts.attach(ctx), shard, txn)
}

func (c contextCalls) GetAt(ctx context.Context, opts Options, shard ashlar.ShardID, key []byte, at At) (Row, Seen, error) {
	return c.target.(Followers).GetAt(opts.attach(ctx), shard, key, at)
}

func (c contextCalls) ScanAt(ctx context.Context, opts Options, shard ashlar.ShardID, req ScanRequest, at At) (ScanPage, Seen, error) {
	return c.target.(Followers).ScanAt(opts.attach(ctx), shard, req, at)
}
