package directory

// On full disks, a change can be in effect without being saved. Its repetition then finds nothing to do.

import (
	"context"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// ConfirmSaved is for a request that has found its change already made. It returns meta.Unsaved if a recovery could
// still undo a change of identities.
func (d *Directory) ConfirmSaved(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	// No such row exists. Its deletion is saved only together with all earlier changes.
	return d.commit(ctx, unaudited.asRemoval(), &meta.Txn{Deletes: [][]byte{{row.KindIdentity, '?', 0}}})
}
