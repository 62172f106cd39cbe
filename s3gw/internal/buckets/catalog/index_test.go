package catalog_test

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

var otherBuckets = flag.Int("other-buckets", 200, "buckets of other accounts in TestBucketIndex")

// unindexed is the metadata as an older gateway writes it.
type unindexed struct{ meta.Store }

func (m unindexed) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	txn.Puts = slices.DeleteFunc(txn.Puts, func(p meta.Put) bool { return p.Key[0] == row.KindLease })
	txn.Deletes = slices.DeleteFunc(txn.Deletes, func(key []byte) bool { return key[0] == row.KindLease })
	return m.Store.Commit(ctx, shard, txn)
}

func TestBucketIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, m, cluster := t.Context(), &readTally{Store: metatest.NewModel()}, ClusterMap().Clone()
		s, old := store.New(m, nil, func() *topology.Map { return cluster }, store.Options{}), store.New(unindexed{m.Store}, nil, ClusterMap, store.Options{})
		expect := func(what, names string, indexed bool, find func() []string) {
			t.Helper()
			m.rows.Store(0)
			if got, rows := strings.Join(find(), " "), m.rows.Load(); got != names || indexed != (rows <= 40) {
				t.Fatalf("%s: %q in %d rows, want %q", what, got, rows, names)
			}
		}
		mine := func() (names []string) {
			list, _, err := s.ListBuckets(ctx, "me", "", "", 0)
			Want(t, err, nil)
			for _, b := range list {
				names = append(names, b.Name)
			}
			return names
		}
		sources := func() (names []string) {
			Want(t, s.EachSource(ctx, "far", func(a *store.Access) error { names = append(names, a.Name); return nil }), nil)
			return names
		}
		nameOf := func(name string) func() []string {
			b, err := s.HeadBucket(ctx, name)
			Want(t, err, nil)
			return func() []string {
				name, err := store.NewReferences(m).Name(ctx, b.ID)
				Want(t, err, nil)
				return []string{name}
			}
		}
		build := func() {
			_, err := s.IndexBuilder().Round(ctx)
			Want(t, err, nil)
		}
		for i := range *otherBuckets {
			Want(t, old.CreateBucket(ctx, "you", fmt.Sprint(i), ""), nil)
		}
		Want(t, old.CreateBucket(ctx, "me", "a", ""), nil)
		Want(t, old.PutSetting(ctx, "a", replication.BindingsSetting, []byte(`[{"Bucket":"far"}]`)), nil)
		a := nameOf("a")
		expect("before the first build", "a", false, mine)
		build()
		Want(t, s.CreateBucket(ctx, "me", "b", ""), nil)
		Want(t, s.PutSetting(ctx, "b", replication.Setting, []byte(`{"Remotes":[{"Bucket":"far"}]}`)), nil)
		expect("list", "a b", true, mine)
		expect("sources", "a b", true, sources)
		expect("id", "a", true, a)

		Want(t, old.CreateBucket(ctx, "me", "c", ""), nil)
		Want(t, old.DeleteBucket(ctx, "a"), nil)
		Want(t, old.CreateBucket(ctx, "you", "a", ""), nil)
		expect("an id that the index lacks is not taken for gone", "c", false, nameOf("c"))
		cluster.LevelSince = 9
		expect("after an upgrade", "b c", false, mine)
		build()
		expect("after the next build", "b c", true, mine)
		expect("sources after it", "b", true, sources)
		expect("id of a deleted bucket", "", true, a)
		time.Sleep(31 * 24 * time.Hour)
		build()
		expect("a month later", "", false, a)

		go s.IndexBuilder().Run(ctx)
		synctest.Wait()
		cluster.Generation++
		expect("after a recovery", "b c", false, mine)
		synctest.Wait()
		expect("that listing started a build", "b c", true, mine)
	})
}

// killedAfterAPage fails all commits from the second page of index entries on.
type killedAfterAPage struct {
	meta.Store
	pages int
}

func (k *killedAfterAPage) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if len(txn.Puts) > 100 {
		k.pages++
	}
	if k.pages > 1 {
		return ashlar.E("test", "", ashlar.Invalid, nil)
	}
	return k.Store.Commit(ctx, shard, txn)
}

func TestStep6HidesNoBucketAfterAKill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, m := t.Context(), &readTally{Store: metatest.NewModel()}
		old, killed := store.New(unindexed{m.Store}, nil, ClusterMap, store.Options{}), &killedAfterAPage{Store: m.Store}
		for i := range 700 { // each has two entries, so a build has two pages
			Want(t, old.CreateBucket(ctx, "you", fmt.Sprint(i), ""), nil)
		}
		Want(t, old.CreateBucket(ctx, "me", "last", ""), nil)
		_, err := store.New(killed, nil, ClusterMap, store.Options{}).IndexBuilder().Round(ctx)
		if killed.pages < 2 {
			t.Fatalf("the build has ended after %d pages: %v", killed.pages, err)
		}
		s := store.New(m, nil, ClusterMap, store.Options{})
		for _, indexed := range []bool{false, true} {
			m.rows.Store(0)
			if list, _, err := s.ListBuckets(ctx, "me", "", "", 0); err != nil || len(list) != 1 || indexed != (m.rows.Load() <= 40) {
				t.Errorf("%d buckets in %d rows: %v", len(list), m.rows.Load(), err)
			}
			time.Sleep(time.Hour) // the lease of the killed gateway ends
			_, err := s.IndexBuilder().Round(ctx)
			Want(t, err, nil)
		}
	})
}
