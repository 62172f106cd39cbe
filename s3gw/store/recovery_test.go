package store_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/standby/writegate"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// recoverable is a rig whose metadata can be recovered. Its own Store is the gateway under test.
type recoverable struct {
	*Rig
	other      *store.Store // a second gateway
	generation uint64       // as the hosts know it
	mapLags    bool         // the gateway under test does not learn of recoveries
	known      uint64       // as that gateway knows it
}

// fencedRows rejects the commits of an earlier generation, as a host does.
type fencedRows struct {
	meta.Store
	generation uint64
}

func (f fencedRows) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if fence := meta.OptionsOf(ctx).Generation; fence != nil && *fence < f.generation {
		return ErrLost
	}
	return f.Store.Commit(ctx, shard, txn)
}

func newRecoverable(t *testing.T) *recoverable {
	r := &recoverable{Rig: NewRig(t)}
	r.other = r.Again()
	t.Cleanup(r.other.Close)
	mapsOf := func(generation *uint64) func() *topology.Map {
		return func() *topology.Map {
			m := ClusterMap()
			m.Generation = *generation
			return m
		}
	}
	r.Internals().DB.Maps, r.other.Internals().DB.Maps = mapsOf(&r.known), mapsOf(&r.generation)
	return r
}

// recoverRows imports each shard in one transaction. So a row has the same version after every recovery.
func (r *recoverable) recoverRows(t *testing.T) {
	synctest.Wait()
	imported := metatest.NewModel()
	for shard := range ashlar.ShardID(Shards) {
		txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
		for _, one := range r.Rows(t, shard) {
			txn.Puts = append(txn.Puts, meta.Put{Key: one.Key, Value: one.Value})
		}
		Want(t, imported.Commit(r.Ctx, shard, txn), nil)
	}
	r.generation++
	if !r.mapLags {
		r.known = r.generation
	}
	r.Meta.Store = fencedRows{imported, r.generation}
}

// A gateway stalls between its read and its commit. Meanwhile another one changes the row, and a recovery
// gives that the version which was read.
func TestStalledWriteUndoesNothingAfterARecovery(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *recoverable){
		"an object": func(t *testing.T, r *recoverable) {
			b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
			Want(t, err, nil)
			for _, mutate := range []func(context.Context, *catalog.Bucket, string, func(*keytxn.Change) error) error{r.Internals().Txns.Mutate, r.Internals().Txns.MutateNew} {
				lags := r.mapLags
				r.mapLags = false
				r.Put(t, "b", "k", "old")
				r.recoverRows(t)
				r.mapLags = lags
				stall := sync.OnceFunc(func() {
					_, err := r.other.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "k"}, Body([]byte("acknowledged")))
					Want(t, err, nil)
					r.recoverRows(t)
				})
				ctx, cancel := context.WithTimeout(r.Ctx, time.Second)
				err = mutate(ctx, b, "k", func(ch *keytxn.Change) error {
					if ch.Current.Row == nil { // a wrong guess, which the shard rejects
						return ch.Write(ch.Partition.Object("k"), &row.Object{Format: row.Format})
					}
					stall()
					return ch.StoreCurrent(ch.Current.Row)
				})
				cancel()
				r.known = r.generation
				if got := r.Read(t, "b", "k"); got != "acknowledged" || !ashlar.Is(err, ashlar.Unavailable) {
					t.Errorf("the object is %q after: %v", got, err)
				}
			}
		},
		"a bucket policy": func(t *testing.T, r *recoverable) {
			Want(t, r.PutSetting(r.Ctx, "b", "policy", []byte("public")), nil)
			r.recoverRows(t)
			r.known = r.generation
			err := r.ChangeSetting(r.Ctx, "b", "tagging", func(store.Access) ([]byte, error) {
				Want(t, r.other.PutSetting(r.Ctx, "b", "policy", nil), nil)
				r.recoverRows(t)
				return []byte("tags"), nil
			})
			if policy, failure := r.other.Setting(t.Context(), "b", "policy"); policy != nil || failure != nil || !ashlar.Is(err, ashlar.Unavailable) {
				t.Errorf("the policy is %q (%v) after: %v", policy, failure, err)
			}
		},
	} {
		for suffix, lags := range map[string]bool{"": false, " with an old map": true} {
			t.Run(name+suffix, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newRecoverable(t)
					r.mapLags = lags
					test(t, r)
				})
			})
		}
	}
}

// Repeating a commit must not replace the generation that its caller has bound it to.
func TestCommitKeepsAnEarlierFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecoverable(t)
		stale, key := r.Internals().DB.With(r.Internals().DB.Fence()), row.LeaseKey("test")
		r.recoverRows(t)
		err := stale.With(stale.Fence()).Commit(r.Ctx, 0, &meta.Txn{Puts: []meta.Put{{Key: key, Value: []byte{1}}}})
		if found, failure := r.Internals().DB.Get(r.Ctx, 0, key); found != nil || failure != nil || !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("the row is %v (%v) after: %v", found, failure, err)
		}
	})
}

func TestSharedCommitHasOneGeneration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecoverable(t)
		stale, shared := r.Internals().DB.With(r.Internals().DB.Fence()), store.NewSharedCommits()
		r.recoverRows(t)
		b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
		Want(t, err, nil)
		pt := b.PartitionOf("k")
		pt.Shared = (*metadb.SharedCommits)(shared)
		write := func(db *metadb.DB, key string) error {
			return db.CommitIn(r.Ctx, pt, &meta.Txn{Puts: []meta.Put{{Key: row.LeaseKey(key), Value: []byte{1}}}})
		}
		first := make(chan error)
		go func() { first <- write(r.Internals().DB.With(r.Internals().DB.Fence()), "current") }()
		synctest.Wait()
		if err := write(stale, "stale"); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("a write from before the recovery: %v", err)
		}
		Want(t, <-first, nil)
	})
}

func TestCachedRulesEndAtARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecoverable(t)
		r.Rule(t, lifecycle.Rule{Days: 1})
		r.recoverRows(t)
		r.Put(t, "b", "k", "x") // caches the rule
		Want(t, r.other.SetLifecycle(r.Ctx, "b", nil), nil)
		r.recoverRows(t)
		b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
		Want(t, err, nil)
		expires := false
		Want(t, r.Internals().Txns.Mutate(r.Ctx, b, "k", func(ch *keytxn.Change) error {
			expires = ch.Rules.Touches("k")
			return ch.StoreCurrent(ch.Current.Row)
		}), nil)
		if expires {
			t.Error("a transaction was committed under a lifecycle rule that was deleted")
		}
	})
}

func TestCachedGateEndsAtARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecoverable(t)
		set := func(mode writegate.Mode) {
			g, err := r.other.Internals().Catalog.Gates.Read(r.Ctx, 0)
			Want(t, err, nil)
			Want(t, r.other.Internals().DB.Commit(r.Ctx, 0, g.Replace(mode, g.Step+1)), nil)
			r.recoverRows(t)
		}
		set(writegate.Open)
		Want(t, r.PutSetting(r.Ctx, "b", "tagging", []byte("at the primary")), nil)
		set(writegate.Closed)
		Want(t, r.PutSetting(r.Ctx, "b", "tagging", []byte("at the standby")), writegate.ErrStandby)
	})
}
