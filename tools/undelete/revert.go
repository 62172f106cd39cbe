package undelete

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"ashlar/tools/signed"
)

var errSame = errors.New("it equals the earlier version already")

// needsCustomerKey reports whether an error of describe means that the version has SSE-C. The error of
// a HEAD has no error code.
func needsCustomerKey(err error) bool {
	e, ok := errors.AsType[*signed.Error](err)
	return ok && e.Status == http.StatusBadRequest
}

// revert copies before on top, unless latest has been replaced.
func (b *bucket) revert(ctx context.Context, latest, before *version, dryRun bool) error {
	header, err := b.describe(ctx, before)
	if needsCustomerKey(err) {
		return fmt.Errorf("%w: if it is encrypted with SSE-C, copy it with its key", err)
	}
	if err != nil {
		return err
	}
	if same, err := b.same(ctx, latest, before, header); same {
		return errSame
	} else if err != nil || dryRun {
		return err
	}
	_, err = b.copy(ctx, copying{from: b, version: before, header: header, inParts: before.Size > b.partBytes}, latest)
	return err
}
