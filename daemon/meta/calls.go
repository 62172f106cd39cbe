package meta

import (
	"context"

	"ashlar"
)

// Calls is [Store] and [Followers] with the options of each call as an argument. The layers between
// [Bind] and a replica call each other through it, so that none can forget them.
type Calls interface {
	Get(ctx context.Context, opts Options, shard ashlar.ShardID, key []byte) (Row, error)
	Scan(ctx context.Context, opts Options, shard ashlar.ShardID, req ScanRequest) (ScanPage, error)
	Commit(ctx context.Context, opts Options, shard ashlar.ShardID, txn *Txn) error
	GetAt(ctx context.Context, opts Options, shard ashlar.ShardID, key []byte, at At) (Row, Seen, error)
	ScanAt(ctx context.Context, opts Options, shard ashlar.ShardID, req ScanRequest, at At) (ScanPage, Seen, error)
}

// Direct is a Store that also takes options as an argument.
type Direct interface {
	// Calls returns the receiver, which must be a pointer, and its calls. A type that embeds a Direct
	// inherits this method. The receiver tells the two apart, so that the outer methods are not bypassed.
	Calls() (receiver Store, calls Calls)
}

// CallsOf returns the calls of a store. One that is not [Direct] gets its options in the context.
// GetAt and ScanAt may be called only if the store implements [Followers].
func CallsOf(store Store) Calls {
	if inner, options := unbind(store); !options.IsZero() {
		return boundCalls{callsOf(inner), options}
	}
	return callsOf(store)
}

// callsOf takes a Store or Followers.
func callsOf(target any) Calls {
	if direct, ok := target.(Direct); ok {
		if receiver, calls := direct.Calls(); receiver == target {
			return calls
		}
	}
	return contextCalls{target}
}

// boundCalls are the calls of a result of Bind.
type boundCalls struct {
	calls   Calls
	options Options
}

func (b boundCalls) Get(ctx context.Context, opts Options, shard ashlar.ShardID, key []byte) (Row, error) {
	return b.calls.Get(ctx, opts.With(b.options), shard, key)
}

func (b boundCalls) Scan(ctx context.Context, opts Options, shard ashlar.ShardID, req ScanRequest) (ScanPage, error) {
	return b.calls.Scan(ctx, opts.With(b.options), shard, req)
}

func (b boundCalls) Commit(ctx context.Context, opts Options, shard ashlar.ShardID, txn *Txn) error {
	return b.calls.Commit(ctx, opts.With(b.options), shard, txn)
}

func (b boundCalls) GetAt(ctx context.Context, opts Options, shard ashlar.ShardID, key []byte, at At) (Row, Seen, error) {
	return b.calls.GetAt(ctx, opts.With(b.options), shard, key, at)
}

func (b boundCalls) ScanAt(ctx context.Context, opts Options, shard ashlar.ShardID, req ScanRequest, at At) (ScanPage, Seen, error) {
	return b.calls.ScanAt(ctx, opts.With(b.options), shard, req, at)
}
