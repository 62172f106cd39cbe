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
		cluster.Level = topology.Level3
		build()
		expect("during a rollback", "b c", false, mine)
		cluster.Level, cluster.LevelSince = topology.Level4, 9
		expect("after a rollback", "b c", false, mine)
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
