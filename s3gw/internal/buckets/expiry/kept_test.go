package expiry_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// The oldest version is due because of the newer ones. A client deletes one of those just before the job's commit.
func TestAnExpiryDependsOnTheNewerVersions(t *testing.T) {
	for name, c := range map[string]struct {
		// Two days pass after the old versions. Deleted counts from the oldest.
		old, recent, keep, deleted int
	}{
		"one that is kept":          {old: 4, keep: 2, deleted: 2},
		"its successor":             {old: 2, recent: 1, deleted: 1},
		"its successor, below many": {old: 2, recent: 120, deleted: 1},
		"one of 100 that are kept":  {old: 102, keep: 100, deleted: 100},
	} {
		t.Run(name, func(t *testing.T) {
			r := Daily(t)
			Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
			var versions []string
			for i := range c.old + c.recent {
				versions = append(versions, r.Put(t, "b", "k", "").Version)
				if i == c.old-1 {
					r.Clock.Advance(2 * Day)
				}
			}
			r.Rule(t, lifecycle.Rule{NoncurrentDays: 1, NoncurrentKeep: c.keep})
			var raced atomic.Bool
			r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
				if slices.ContainsFunc(txn.Deletes, func(k []byte) bool { return k[0] == row.KindObject }) && !raced.Swap(true) {
					if _, err := r.DeleteObject(r.Ctx, "b", "k", versions[c.deleted], "", store.Conditions{}); err != nil {
						t.Error(err)
					}
				}
				return next()
			})
			Want(t, r.Expire(r.Ctx, time.Minute), nil)
			if _, err := r.HeadObject(r.Ctx, "b", "k", versions[0]); err != nil || !raced.Load() {
				t.Errorf("raced %t, and the oldest version gives %v", raced.Load(), err)
			}
		})
	}
}
