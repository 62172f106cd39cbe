package directory

import (
	"cmp"
	"context"

	"ashlar/s3gw/audit"
)

// forRequest returns the options for a change that a caller of an exported method asks for. Ashlar names
// its audit record with Audited. A caller outside this module may put it into the context.
func (d *Directory) forRequest(ctx context.Context) commitOptions {
	return commitOptions{audit: cmp.Or(d.audit, audit.ChangeOf(ctx))}
}
