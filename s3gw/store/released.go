package store

// A caller outside this module may put options, an audit.Change or an Origin into a context. The methods of
// Store that write for a request begin with forContext, which turns those into a view. Ashlar itself uses With.
//
// Background work and repairs belong to no request, so they ignore a Change or an Origin in the context.
// Examples are Store.Expire, Task.Run, and the methods of Feed, Subscription and Adopter.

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
