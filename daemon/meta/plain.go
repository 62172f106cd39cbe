package meta

// The methods of Store have no parameter for Options. A Store that is not Direct, such as one that filters or
// observes the calls of another, therefore receives them in the context of each call, and passes that on.

import (
	"context"

	"ashlar"
)

type optionsKey struct{}

// OptionsOf returns the options of the call that ctx was passed to, for a Store that is not [Direct].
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
	return context.WithValue(ctx, optionsKey{}, OptionsOf(ctx).With(o))
}

// Plain implements [Store] and [Followers] with [Calls]. A [Direct] embeds it.
type Plain struct{ calls Calls }

// PlainOf returns the methods without options of calls.
func PlainOf(calls Calls) Plain { return Plain{calls} }

// Get implements Store.
func (p Plain) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (Row, error) {
	return p.calls.Get(ctx, OptionsOf(ctx), shard, key)
}

// Scan implements Store.
func (p Plain) Scan(ctx context.Context, shard ashlar.ShardID, req ScanRequest) (ScanPage, error) {
	return p.calls.Scan(ctx, OptionsOf(ctx), shard, req)
}

// Commit implements Store.
func (p Plain) Commit(ctx context.Context, shard ashlar.ShardID, txn *Txn) error {
	return p.calls.Commit(ctx, OptionsOf(ctx), shard, txn)
}

// GetAt implements Followers.
func (p Plain) GetAt(ctx context.Context, shard ashlar.ShardID, key []byte, at At) (Row, Seen, error) {
	return p.calls.GetAt(ctx, OptionsOf(ctx), shard, key, at)
}

// ScanAt implements Followers.
func (p Plain) ScanAt(ctx context.Context, shard ashlar.ShardID, req ScanRequest, at At) (ScanPage, Seen, error) {
	return p.calls.ScanAt(ctx, OptionsOf(ctx), shard, req, at)
}

// contextCalls are the calls of a Store or Followers that is not Direct.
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
