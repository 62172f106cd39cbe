package sitesync

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store"
)

// failingCommit decrements left at each commit, and rejects the one that brings it to zero. Commits of the pair's
// own state do not count.
type failingCommit struct {
	meta.Store
	left atomic.Int64
}

func (f *failingCommit) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	for _, put := range txn.Puts {
		if put.Key[0] == writegate.Key(writegate.SortLog)[0] {
			continue
		}
		if f.left.Add(-1) == 0 {
			return ashlar.E("test", "", ashlar.Denied, errors.New("the shard rejects the commit"))
		}
		break
	}
	return f.Store.Commit(ctx, shard, txn)
}

// Each commit of the standby fails in turn. If it forgot that, it would keep a policy that allows more.
func TestSettingsReachTheStandbyAfterAFailedCommit(t *testing.T) {
	for n, failed := int64(1), true; failed && !t.Failed(); n++ {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			west.halt()
			commits := &failingCommit{Store: west.rows.Store}
			west.rows.Store = commits
			west.start()
			ctx, primary := t.Context(), east.any().store
			w.must(errors.Join(east.createBucket("policy", ""), east.createBucket("versions", ""), east.createBucket("quota", "")))
			w.must(primary.PutSetting(ctx, "policy", "policy", []byte("open")))
			w.pair(0)

			commits.left.Store(n)
			w.must(primary.PutSetting(ctx, "policy", "policy", []byte("strict")))
			w.must(primary.SetVersioning(ctx, "versions", store.VersioningEnabled))
			w.must(primary.SetQuota(ctx, "quota", store.Quota{Objects: 1}))
			w.sync()
			failed = commits.left.Swap(0) <= 0
			if !failed && n == 1 {
				t.Error("no commit was seen")
			}
			w.agree()
		})
	}
}
