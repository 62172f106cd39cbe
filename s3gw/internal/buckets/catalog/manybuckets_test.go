package catalog_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/objectdata/striperefs"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
)

// readTally counts the rows that are read.
type readTally struct {
	meta.Store
	rows atomic.Int64
}

func (c *readTally) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	c.rows.Add(1)
	return c.Store.Get(ctx, shard, key)
}

func (c *readTally) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	page, err := c.Store.Scan(ctx, shard, req)
	c.rows.Add(int64(len(page.Rows)))
	return page, err
}

func TestReadsDoNotGrowWithBuckets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const buckets = 200
		ctx, m := t.Context(), &readTally{Store: metatest.NewModel()}
		s, other, refs := store.New(m, nil, ClusterMap, store.Options{}), store.New(m.Store, nil, ClusterMap, store.Options{}), store.NewReferences(m)
		expect := func(what string, rows int, err error) {
			t.Helper()
			if read := m.rows.Swap(0); err != nil || int(read) != rows {
				t.Fatalf("%s: %d rows read, want %d: %v", what, read, rows, err)
			}
		}
		useAll := func() (err error) {
			time.Sleep(catalog.CacheFor)
			for i := 0; i < buckets && err == nil; i++ {
				_, err = s.Access(ctx, fmt.Sprint(i))
			}
			return err
		}
		for i := range buckets {
			expect("create", 1, s.CreateBucket(ctx, "me", fmt.Sprint(i), ""))
		}
		for i := range 30_000 { // so many are in use that none expires during the test
			s.Internals().Catalog.Cache.Unchanged.Put(fmt.Sprint("other", i), nil, s.Internals().Catalog.Cache.Unchanged.Begin())
		}
		expect("first uses", buckets+2, errors.Join(useAll(), useAll()))
		expect("later use", 1, useAll())
		expect("use after a change", 4, errors.Join(other.PutSetting(ctx, "7", "policy", []byte("new")), useAll()))
		a, err := s.Access(ctx, "7")
		if err != nil || string(a.Setting("policy")) != "new" {
			t.Fatal("the old policy is in use:", err)
		}
		_, _, err = s.ListBuckets(ctx, "me", "", "", 10)
		expect("list", 11, err)

		named := func(want string) error {
			time.Sleep(striperefs.GoneFor)
			name, err := refs.Name(ctx, a.ID)
			if name != want {
				t.Errorf("name %q, want %q", name, want)
			}
			return err
		}
		expect("unknown id", 2, named("7"))
		expect("known id", 1, named("7"))
		// Its name, and the row that says whether a standby site has renamed it.
		expect("deleted", 2, errors.Join(other.DeleteBucket(ctx, "7"), named("")))
		expect("created again", 2, errors.Join(other.CreateBucket(ctx, "you", "7", ""), named("")))
		if a, err := s.Access(ctx, "7"); err != nil || a.Owner != "you" {
			t.Error("the deleted bucket is in use:", err)
		}
	})
}
