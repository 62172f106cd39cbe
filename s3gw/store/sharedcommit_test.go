package store

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// putTogether writes n objects to so many keys, and counts the successes. Other writes must fail with rejection.
func (r *rig) putTogether(t *testing.T, n, keys int, cond Conditions, rejection error) int64 {
	var stored atomic.Int64
	var all sync.WaitGroup
	shared := NewSharedCommits()
	for i := range n {
		all.Go(func() {
			if _, err := r.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: numbered(i % keys), Conditions: cond, Shared: shared}, body([]byte(numbered(i)))); err == nil {
				stored.Add(1)
			} else if !errors.Is(err, rejection) {
				t.Errorf("object %d: %v", i, err)
			}
		})
	}
	all.Wait()
	return stored.Load()
}

func TestSharedCommits(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *rig){
		"one transaction for each shard": func(t *testing.T, r *rig) {
			var commits atomic.Int64
			r.meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
				commits.Add(1)
				return next()
			})
			r.putTogether(t, 100, 100, Conditions{}, nil)
			if commits.Load() > testShards || r.read(t, "b", "0042") != "0042" {
				t.Errorf("%d commits", commits.Load())
			}
		},
		"overwrites": func(t *testing.T, r *rig) {
			r.put(t, "b", "0003", "old")
			r.putTogether(t, 40, 20, Conditions{}, nil)
			if r.read(t, "b", "0003") == "old" {
				t.Error("the object was not replaced")
			}
		},
		"one winner for each key": func(t *testing.T, r *rig) {
			if n := r.putTogether(t, 40, 10, Conditions{IfNoneMatch: []string{"*"}}, ErrPreconditionFailed); n != 10 {
				t.Errorf("%d writes won", n)
			}
		},
		"a quota": func(t *testing.T, r *rig) {
			want(t, r.SetQuota(r.ctx, "b", Quota{Objects: 17}), nil)
			if n := r.putTogether(t, 40, 40, Conditions{}, ErrQuota); n != 17 {
				t.Errorf("%d objects were stored", n)
			}
		},
		"an unknown outcome keeps all stripes": func(t *testing.T, r *rig) {
			r.meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
				_ = next()
				return errLost
			})
			stored := r.putTogether(t, 20, 20, Conditions{}, errLost)
			synctest.Wait()
			if stored != 0 || len(r.stripes.Writes()) != 20 {
				t.Errorf("%d successes, %d extents", stored, len(r.stripes.Writes()))
			}
			r.ctx = t.Context()
		},
		"an import respects a tombstone": func(t *testing.T, r *rig) {
			replica := &Replica{ID: row.NewVersionID(r.clock.Now()), Modified: r.clock.Now(), Null: true, Imported: true}
			want(t, r.DeleteReplica(r.ctx, "b", "0000", replica.ID, false), nil)
			if r.putTogether(t, 1, 1, Conditions{Replica: replica}, ErrNoSuchVersion) != 0 {
				t.Error("the deleted version is back")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				test(t, r)
				r.audit(t)
			})
		})
	}
}
