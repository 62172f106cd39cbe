package store_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/standby/writegate"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// readLog begins a new generation after some read, as a recovery does. It fails the test if a commit then
// relies on a version from before, which a changed row may have again.
type readLog struct {
	meta.Store
	t          *testing.T
	generation atomic.Uint64

	mu        sync.Mutex
	readsLeft int
	readIn    map[shardRow]uint64 // the generation of the last read
}

type shardRow struct {
	shard ashlar.ShardID
	key   string
}

func (l *readLog) note(shard ashlar.ShardID, rows ...meta.Row) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range rows {
		l.readIn[shardRow{shard, string(r.Key)}] = l.generation.Load()
	}
	l.readsLeft--
	if l.readsLeft == 0 {
		l.generation.Add(1)
	}
}

func (l *readLog) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	r, err := l.Store.Get(ctx, shard, key)
	l.note(shard, meta.Row{Key: key})
	return r, err
}

func (l *readLog) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	page, err := l.Store.Scan(ctx, shard, req)
	l.note(shard, page.Rows...)
	return page, err
}

func (l *readLog) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	l.mu.Lock()
	if fence := meta.OptionsOf(ctx).Generation; fence != nil && *fence < l.generation.Load() {
		l.mu.Unlock()
		return ErrLost // as a host rejects it
	}
	for _, c := range txn.Conds {
		if generation, read := l.readIn[shardRow{shard, string(c.Key)}]; read && c.Kind == meta.CondVersion && generation < l.generation.Load() {
			l.t.Errorf("a commit relies on the version that a row of kind %q had before the recovery", c.Key[0])
		}
	}
	l.mu.Unlock()
	err := l.Store.Commit(ctx, shard, txn)
	if failed, ok := errors.AsType[*meta.ConditionError](err); ok && failed.Row != nil {
		l.note(shard, meta.Row{Key: txn.Conds[failed.Index].Key})
	}
	return err
}

// A recovery follows each read of each operation in turn.
func TestNoCommitReliesOnAVersionFromBeforeARecovery(t *testing.T) {
	upload := func(t *testing.T, r *Rig) (string, store.Part) {
		id := r.Upload(t, "k", store.Upload{})
		return id, r.Part(t, "k", id, 1, "first", nil)
	}
	// Each function prepares the store, and returns the operation.
	for name, prepare := range map[string]func(*testing.T, *Rig) func(*store.Store) error{
		"overwrite": func(t *testing.T, r *Rig) func(*store.Store) error {
			r.Rule(t, lifecycle.Rule{Days: 1})
			return func(s *store.Store) error {
				_, err := s.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "k"}, Body([]byte("new")))
				return err
			}
		},
		"replace a part": func(t *testing.T, r *Rig) func(*store.Store) error {
			id, _ := upload(t, r)
			return func(s *store.Store) error {
				_, err := s.PutPart(r.Ctx, "b", "k", id, 1, Body([]byte("second")))
				return err
			}
		},
		"complete": func(t *testing.T, r *Rig) func(*store.Store) error {
			id, part := upload(t, r)
			return func(s *store.Store) error {
				_, err := s.CompleteUpload(r.Ctx, "b", "k", id, []store.CompletePart{{Number: 1, ETag: part.ETag}}, nil, store.Conditions{})
				return err
			}
		},
		"abort": func(t *testing.T, r *Rig) func(*store.Store) error {
			id, _ := upload(t, r)
			return func(s *store.Store) error { return s.AbortUpload(r.Ctx, "b", "k", id) }
		},
		"set a quota": func(_ *testing.T, r *Rig) func(*store.Store) error {
			return func(s *store.Store) error { return s.SetQuota(r.Ctx, "b", store.Quota{Objects: 100}) }
		},
		"set rules": func(_ *testing.T, r *Rig) func(*store.Store) error {
			return func(s *store.Store) error {
				return s.SetLifecycle(r.Ctx, "b", &lifecycle.Config{Rules: []lifecycle.Rule{{Days: 1, Enabled: true}}})
			}
		},
		"delete the bucket": func(t *testing.T, r *Rig) func(*store.Store) error {
			upload(t, r)
			Want(t, Unput(r.Ctx, r.Store, "b", "k", store.Conditions{}), nil)
			return func(s *store.Store) error { return s.DeleteBucket(r.Ctx, "b") }
		},
		"continue a deletion": func(t *testing.T, r *Rig) func(*store.Store) error {
			b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
			Want(t, err, nil)
			Want(t, r.Internals().Catalog.BeginDeletion(r.Ctx, writegate.Pass{}, b, false), nil)
			return func(s *store.Store) error { return s.Internals().Catalog.Settle(r.Ctx, "b") }
		},
		"split": func(t *testing.T, r *Rig) func(*store.Store) error {
			id := r.BucketID(t)
			return func(s *store.Store) error {
				if err := s.SplitPartition(r.Ctx, "b", 0); err != nil {
					return err
				}
				return s.Relocate(r.Ctx, id)
			}
		},
		"move": func(t *testing.T, r *Rig) func(*store.Store) error {
			b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
			Want(t, err, nil)
			pt := b.PartitionOf("k")
			return func(s *store.Store) error {
				if err := s.MovePartition(r.Ctx, "b", pt.Number, (pt.Shard+1)%Shards); err != nil {
					return err
				}
				return s.Relocate(r.Ctx, b.ID)
			}
		},
		"cancel a move": func(t *testing.T, r *Rig) func(*store.Store) error {
			r.AdvanceTo(t, "k", row.Relocation_COPYING)
			return func(s *store.Store) error { return s.Internals().Splits.Cancel(r.Ctx, "b") }
		},
	} {
		t.Run(name, func(t *testing.T) {
			for reads, recovered := 1, true; recovered && !t.Failed(); reads += racetest.Scaled(1, 7) {
				synctest.Test(t, func(t *testing.T) {
					r := NewRig(t)
					r.Put(t, "b", "k", "old")
					operation := prepare(t, r)
					synctest.Wait()
					log := &readLog{Store: r.Meta.Store, t: t, readsLeft: reads, readIn: map[shardRow]uint64{}}
					s := store.New(log, r.Stripes, func() *topology.Map {
						m := ClusterMap()
						m.Generation = log.generation.Load()
						return m
					}, store.Options{Clock: r.Clock.Now})
					err := operation(s)
					s.Close()
					if recovered = log.generation.Load() > 0; err != nil && !(recovered && ashlar.Is(err, ashlar.Unavailable)) || !recovered && reads == 1 {
						t.Errorf("with a recovery after read %d: %v", reads, err)
					}
				})
			}
		})
	}
}
