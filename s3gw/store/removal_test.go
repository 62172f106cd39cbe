package store

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

func TestOnlyRemovalsProceedWithAFullJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.put(t, "b", "k", "null version")
		want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
		newer := r.put(t, "b", "k", "newer")
		want(t, r.SetVersioning(r.ctx, "b", VersioningSuspended), nil)
		id := r.upload(t, "k", Upload{})
		r.part(t, "k", id, 1, "part", nil)
		want(t, r.SplitPartition(r.ctx, "b", 0), nil)
		r.meta.OnCommit(func(ctx context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
			if !meta.OptionsOf(ctx).Removal {
				return ashlar.E("test", "", ashlar.Full, nil)
			}
			return next()
		})

		began := time.Now()
		_, completed := r.complete(id, "k", 1)
		_, overwritten := r.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: "k"}, body(nil))
		if !ashlar.Is(completed, ashlar.Full) || !ashlar.Is(overwritten, ashlar.Full) || time.Since(began) > time.Second {
			t.Errorf("after %v, completing: %v; overwriting: %v", time.Since(began), completed, overwritten)
		}

		want(t, r.AbortUpload(r.ctx, "b", "k", id), nil)
		_, err := r.DeleteObject(r.ctx, "b", "k", newer.Version, "me", Conditions{})
		want(t, err, nil)
		want(t, r.unput(r.ctx, "b", "k", Conditions{}), nil) // a marker replaces the null version
		want(t, r.CancelRelocation(r.ctx, "b"), nil)
		if j, err := r.splits.OperationAt(r.ctx, row.RelocationKey(r.bucketID(t))); err != nil || j.Phase != row.Relocation_CANCELLING {
			t.Errorf("after the cancellation: %v, %v", j, err)
		}
	})
}
