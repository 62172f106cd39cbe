package catalog_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/s3gw/internal/buckets/catalog"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
)

// distantStore delays the response to each read, and counts them.
type distantStore struct {
	meta.Store
	roundTrip time.Duration
	reads     atomic.Int64
}

func (d *distantStore) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	d.reads.Add(1)
	defer time.Sleep(d.roundTrip)
	return d.Store.Get(ctx, shard, key)
}

func TestARecordInUseIsRenewedBeforeItExpires(t *testing.T) {
	const periods, requests = 10, 5 // in each period
	for roundTrip, readsMax := range map[time.Duration]int64{0: periods + 1, 100 * time.Millisecond: 2 * periods} {
		synctest.Test(t, func(t *testing.T) {
			ctx, m := t.Context(), &distantStore{Store: metatest.NewModel(), roundTrip: roundTrip}
			s, other := store.New(m, nil, ClusterMap, store.Options{}), store.New(m.Store, nil, ClusterMap, store.Options{})
			if err := other.CreateBucket(ctx, "me", "b", ""); err != nil {
				t.Fatal(err)
			}
			for i := range periods * requests {
				began := time.Now()
				if _, err := s.Access(ctx, "b"); err != nil || i > 0 && time.Since(began) > 0 {
					t.Errorf("request %d waits %v: %v", i, time.Since(began), err)
				}
				time.Sleep(catalog.CacheFor / requests)
			}
			if m.reads.Load() > readsMax {
				t.Errorf("%d reads at %v", m.reads.Load(), roundTrip)
			}
			if err := other.PutSetting(ctx, "b", "policy", []byte("new")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(catalog.CacheFor)
			if a, err := s.Access(ctx, "b"); err != nil || string(a.Setting("policy")) != "new" {
				t.Error("the old policy is in use:", err)
			}
		})
	}
}

func TestRenewalsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, m := t.Context(), &distantStore{Store: metatest.NewModel(), roundTrip: 100 * time.Millisecond}
		s, other := store.New(m, nil, ClusterMap, store.Options{}), store.New(m.Store, nil, ClusterMap, store.Options{})
		const buckets = 2 * catalog.RenewalsMax
		for i := range buckets {
			if err := other.CreateBucket(ctx, "me", fmt.Sprint("b", i), ""); err != nil {
				t.Fatal(err)
			}
		}
		accessAll := func() {
			var requests sync.WaitGroup
			for i := range buckets {
				requests.Go(func() {
					if _, err := s.Access(ctx, fmt.Sprint("b", i)); err != nil {
						t.Error(err)
					}
				})
			}
			requests.Wait()
		}
		accessAll()
		time.Sleep(catalog.CacheFor * 2 / 3)
		for round := range 2 { // the second renews what the first has skipped
			m.reads.Store(0)
			accessAll()
			time.Sleep(2 * m.roundTrip)
			if m.reads.Load() != catalog.RenewalsMax {
				t.Errorf("round %d: %d renewals", round, m.reads.Load())
			}
		}
	})
}

// lateStore delays the response to the next read.
type lateStore struct {
	meta.Store
	next atomic.Int64 // a time.Duration
}

func (l *lateStore) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	defer time.Sleep(time.Duration(l.next.Swap(0)))
	return l.Store.Get(ctx, shard, key)
}

func TestALateRenewalDoesNotRestoreAnOldPolicy(t *testing.T) {
	const delay = 200 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		ctx, m := t.Context(), &lateStore{Store: metatest.NewModel()}
		s, other := store.New(m, nil, ClusterMap, store.Options{}), store.New(m.Store, nil, ClusterMap, store.Options{})
		if err := other.CreateBucket(ctx, "me", "b", ""); err != nil {
			t.Fatal(err)
		}
		expectPolicy := func(when, want string) {
			if a, err := s.Access(ctx, "b"); err != nil || string(a.Setting("policy")) != want {
				t.Errorf("%s: the policy is not %q: %v", when, want, err)
			}
		}
		m.next.Store(int64(delay))
		expectPolicy("at first", "")
		time.Sleep(catalog.CacheFor / 2)
		m.next.Store(int64(delay))
		expectPolicy("when the renewal begins", "")
		time.Sleep(delay / 2)
		if err := other.PutSetting(ctx, "b", "policy", []byte("new")); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Setting(ctx, "b", "policy"); err != nil {
			t.Fatal(err)
		}
		expectPolicy("during the renewal", "new")
		time.Sleep(delay)
		expectPolicy("after the renewal", "new")
	})
}
