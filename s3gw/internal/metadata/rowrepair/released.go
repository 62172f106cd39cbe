package rowrepair

// Adopter is released as store.Adopter, so its methods that write take their options from the context too.

import (
	"context"

	"ashlar/s3gw/internal/metadata/metadb"
)

// forContext returns the view of a that ctx asks for, or a itself.
func (a *Adopter) forContext(ctx context.Context) *Adopter {
	options, ok := metadb.OptionsOf(ctx)
	if !ok {
		return a
	}
	view := *a
	view.s = a.s.With(options)
	return &view
}
