package simulation

import (
	"errors"

	"ashlar/s3gw/store"
)

// allowDangling accepts that rows come back whose pieces have been freed. The caller holds mu.
func (w *world) allowDangling() {
	for id := range w.freed {
		w.dangling[id] = true
	}
	clear(w.freed)
}

// checkRows requires that no version refers to an upload of which the cluster has deleted a piece.
// Unlike the model, it covers what was never acknowledged, and what a recovery has brought back.
func (w *world) checkRows() error {
	ctx, cancel := w.requestContext()
	defer cancel()
	buckets, _, err := w.s3.ListBuckets(ctx, account, "", "", store.ListMax)
	for _, b := range buckets {
		page, failed := w.s3.ListVersions(ctx, store.VersionsRequest{Bucket: b.Name, Max: store.ListMax})
		err = errors.Join(err, failed)
		for _, v := range page.Objects {
			if !v.DeleteMarker {
				err = errors.Join(err, w.checkRow(b.Name, v))
			}
		}
	}
	return err
}

func (w *world) checkRow(bucket string, v store.Object) error {
	ctx, cancel := w.requestContext()
	defer cancel()
	o, err := w.s3.HeadObject(ctx, bucket, v.Key, v.Version)
	if notFound(err) {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range o.Extents {
		if how, freed := w.freed[x.Write]; freed {
			w.failLocked(SafeDelete, "%s/%s has a row, but %s", bucket, v.Key, how)
		}
	}
	return err
}

func (w *world) insistOnRows() {
	if !w.over() {
		w.insist(Recovery, "reading all rows", w.checkRows)
	}
}
