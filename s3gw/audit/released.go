package audit

// A caller outside this module may put a Change into a context. The released methods of the store and the
// directory take it from there. Ashlar itself passes it as an argument.

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
)

type changeKey struct{}

// Begin returns a context under which Commit writes the record, once.
func Begin(ctx context.Context, r Record) (context.Context, *Change) {
	c := NewChange(r)
	return context.WithValue(ctx, changeKey{}, c), c
}

// Without returns a context for transactions that are not part of the caller's change.
func Without(ctx context.Context) context.Context {
	return context.WithValue(ctx, changeKey{}, (*Change)(nil))
}

// ChangeOf returns the change that ctx carries, or nil.
func ChangeOf(ctx context.Context) *Change {
	c, _ := ctx.Value(changeKey{}).(*Change)
	return c
}

// Amend edits the record of ctx's change, if there is one.
func Amend(ctx context.Context, edit func(*Record)) { ChangeOf(ctx).Amend(edit) }

// Note adds a detail to the record of ctx's change, if there is one.
func Note(ctx context.Context, name, value string) {
	Amend(ctx, func(r *Record) { r.Set(name, value) })
}

// Identify names the actor of a change that began without one.
func Identify(ctx context.Context, actor, account string) {
	Amend(ctx, func(r *Record) { r.Actor, r.Account = actor, account })
}

// Commit is Change.Commit for the change of ctx.
func Commit(ctx context.Context, store meta.Store, shard ashlar.ShardID, txn *meta.Txn) error {
	return ChangeOf(ctx).Commit(ctx, store, shard, txn)
}

// waitsForJournal reports whether the commits of store do, because of a view or of the caller's context.
func waitsForJournal(ctx context.Context, store meta.Store) bool {
	return meta.OptionsFor(ctx, store).Journaled
}
