package meta

import (
	"context"

	"ashlar"
)

// Options decide how a call is fenced and how durable its result is. The zero value asks for nothing.
//
// A caller gives them to a store with [Bind]. From there to the replica they are an argument of [Calls].
type Options struct {
	// Guard makes gets and scans fail with a *ConditionError unless it holds in the state that they
	// read. Transactions ignore it; they take Guard.Cond.
	Guard Guard
	// Removal says that transactions only take something away, although they write rows too: a delete
	// that uncovers an older version, or queues an event. Only removals proceed while the journal is full.
	Removal bool
	// Journaled makes calls return only when the journal on the data disks has what they wrote or show.
	// That orders writes to different shards even across a recovery.
	Journaled bool
	// Generation, if set, makes calls fail as Unavailable on a host that knows of a later
	// topology.Map.Generation. Versions, indexes and request ids mean nothing across generations.
	// So GetAt and ScanAt also show no state from an earlier one.
	Generation *uint64
	// Boots, if not zero, makes a commit fail with a *wire.Restarted on a host that knows other runs of the
	// hosts than those of this digest (wire.Boots). Version 6 ignores it.
	Boots uint64
	// Import names the restore or recovery whose rows the calls bring. It is zero for ordinary calls.
	Import ashlar.ID
	// Unjournaled lets reads show committed rows that the journal lacks. It is for callers that neither
	// show the rows to a client nor free what the rows do not name.
	Unjournaled bool
	// AnyReplica lets a follower respond to a Get or Scan, which stays linearizable. The follower may
	// still refer to the leader.
	AnyReplica bool
}

// IsZero reports whether o asks for nothing.
func (o Options) IsZero() bool {
	return o.Guard.Key == nil && !o.Removal && !o.Journaled && o.Generation == nil && o.Boots == 0 && o.Import.IsZero() && !o.Unjournaled && !o.AnyReplica
}

// With returns o with everything that more asks for. Where both have a guard, a generation, boots or an import,
// that of more counts. It never turns an option off.
func (o Options) With(more Options) Options {
	if more.Guard.Key != nil {
		o.Guard = more.Guard
	}
	if more.Generation != nil {
		o.Generation = more.Generation
	}
	if more.Boots != 0 {
		o.Boots = more.Boots
	}
	if !more.Import.IsZero() {
		o.Import = more.Import
	}
	o.Unjournaled = o.Unjournaled || more.Unjournaled
	o.AnyReplica = o.AnyReplica || more.AnyReplica
	o.Removal = o.Removal || more.Removal
	o.Journaled = o.Journaled || more.Journaled
	return o
}

// Bind returns a view of store whose calls all have the options, in addition to those that store is
// bound to already (see [Options.With]). The view implements [Followers] if store does. It is cheap
// enough to make for one call.
func Bind(store Store, options Options) Store {
	if options.IsZero() {
		return store
	}
	store, earlier := unbind(store)
	options = earlier.With(options)
	bound := boundStore{store, options}
	if followers, ok := store.(Followers); ok {
		return &boundReplicas{bound, boundFollowers{followers, options}}
	}
	return &bound
}

// BindFollowers is Bind for reads from any replica.
func BindFollowers(followers Followers, options Options) Followers {
	if options.IsZero() {
		return followers
	}
	switch view := followers.(type) {
	case *boundFollowers:
		return &boundFollowers{view.followers, view.options.With(options)}
	case *boundReplicas:
		return BindFollowers(&view.boundFollowers, options)
	}
	return &boundFollowers{followers, options}
}

// BoundTo returns the options that Bind gave to store. It sees only the outermost view, so bind a store
// after wrapping it.
func BoundTo(store Store) Options {
	_, bound := unbind(store)
	return bound
}

// unbind takes a result of Bind apart. Any other store has no options.
func unbind(store Store) (Store, Options) {
	switch view := store.(type) {
	case *boundStore:
		return view.store, view.options
	case *boundReplicas:
		return unbind(&view.boundStore)
	}
	return store, Options{}
}

// boundReplicas is the view of a store that also has Followers.
type boundReplicas struct {
	boundStore
	boundFollowers
}

type boundStore struct {
	store   Store
	options Options
}

type boundFollowers struct {
	followers Followers
	options   Options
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
