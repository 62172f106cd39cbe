package store

// A caller outside this module may put options, an audit.Change or an Origin into a context. The released
// functions that write buckets or objects turn those into a view, mostly with forContext. Ashlar itself uses With.

import (
	"context"

	"ashlar/s3gw/internal/metadata/metadb"
)

// WithOrigin names the request that events and the change feed report for the calls under the returned context.
func WithOrigin(ctx context.Context, o *Origin) context.Context {
	return metadb.WithOrigin(ctx, (*metadb.Origin)(o))
}

// forContext returns the view of s that ctx asks for, or s itself.
func (s *Store) forContext(ctx context.Context) *Store {
	if options, ok := metadb.OptionsOf(ctx); ok {
		return s.With(options)
	}
	return s
}

// requestedOptions returns what ctx asks for, for the mechanisms that Store.With does not derive.
func requestedOptions(ctx context.Context) CallOptions {
	options, _ := metadb.OptionsOf(ctx)
	return options
}
