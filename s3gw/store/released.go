package store

// A caller outside this module may put options, an audit.Change or an Origin into a context. Each released
// method that writes begins with forContext, and nothing below it looks for them. Ashlar itself uses With.

import (
	"context"

	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/metadata/metadb"
)

type originKey struct{}

// WithOrigin says in which request what is done with ctx is done.
func WithOrigin(ctx context.Context, o *Origin) context.Context {
	return context.WithValue(ctx, originKey{}, (*metadb.Origin)(o))
}

// forContext returns the view of s that ctx asks for, or s itself.
func (s *Store) forContext(ctx context.Context) *Store {
	origin, _ := ctx.Value(originKey{}).(*metadb.Origin)
	change, o := audit.ChangeOf(ctx), meta.OptionsOf(ctx)
	if origin == nil && change == nil && o.IsZero() {
		return s
	}
	return s.With(CallOptions{Removal: o.Removal, Journaled: o.Journaled, Generation: o.Generation, Audit: change, Origin: origin})
}
