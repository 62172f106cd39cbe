package metadb

// A caller outside this module may put options, an audit.Change or an Origin into a context. The released
// methods that write turn those into a view. Nothing in this package looks for them by itself.

import (
	"context"

	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
)

type originKey struct{}

// WithOrigin implements store.WithOrigin.
func WithOrigin(ctx context.Context, o *Origin) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

// OptionsOf returns the options that ctx asks for, and whether there are any.
func OptionsOf(ctx context.Context) (Options, bool) {
	origin, _ := ctx.Value(originKey{}).(*Origin)
	change, o := audit.ChangeOf(ctx), meta.OptionsOf(ctx)
	options := Options{Removal: o.Removal, Journaled: o.Journaled, Generation: o.Generation, Audit: change, Origin: origin}
	return options, origin != nil || change != nil || !o.IsZero()
}
