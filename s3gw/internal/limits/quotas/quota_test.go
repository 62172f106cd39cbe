package quotas_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/seedtest"
	"ashlar/s3gw/internal/limits/quotas"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// TestQuotaIsExact fills a bucket from two gateways at once: what fits is stored to
// the last byte, whatever slots the keys fall into, and nothing more.
func TestQuotaIsExact(t *testing.T) {
	r := NewRig(t)
	const size, fit = 1000, 57
	Want(t, r.SetQuota(r.Ctx, "b", store.Quota{Bytes: size * fit}), nil)
	gateways := []*store.Store{r.Store, r.Again()}
	var stored, full atomic.Int64
	var all sync.WaitGroup
	for n := range 16 {
		all.Go(func() {
			for i := range 8 {
				key := fmt.Sprintf("%d/%d", n, i)
				_, err := gateways[i%2].PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: key, Owner: "me"}, Body(make([]byte, size)))
				switch {
				case err == nil:
					stored.Add(1)
				case errors.Is(err, store.ErrQuota):
					full.Add(1)
				default:
					t.Errorf("put %s: %v", key, err)
				}
			}
		})
	}
	all.Wait()
	if stored.Load() != fit || full.Load() != 16*8-fit {
		t.Fatalf("%d stored and %d refused, want %d and %d", stored.Load(), full.Load(), fit, 16*8-fit)
	}
	if h := r.Held(t); h.Bytes != size*fit {
		t.Errorf("%d bytes", h.Bytes)
	}
	gateways[1].Close()
	r.Audit(t)
}

func TestQuota(t *testing.T) {
	r := NewRig(t)
	put := func(key string, n int) error {
		_, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: key, Owner: "me"}, Body(make([]byte, n)))
		return err
	}
	Want(t, put("before", 600), nil)
	Want(t, r.SetQuota(r.Ctx, "b", store.Quota{Bytes: 1000, Objects: 3}), nil)
	if b, err := r.HeadBucket(r.Ctx, "b"); err != nil || b.Quota != (store.Quota{Bytes: 1000, Objects: 3}) {
		t.Errorf("%+v, %v", b.Quota, err)
	}
	Want(t, put("large", 401), store.ErrQuota)
	Want(t, put("fits", 400), nil)
	Want(t, put("empty", 0), nil)
	Want(t, put("fourth", 0), store.ErrQuota)
	Want(t, put("fits", 401), store.ErrQuota)
	Want(t, put("fits", 399), nil) // in its place
	Want(t, put("before", 601), nil)
	_, err := r.CopyObject(r.Ctx, CopyReq("fits", "copy"))
	Want(t, err, store.ErrQuota)

	// What is above a lower quota stays and can be read and deleted.
	Want(t, r.SetQuota(r.Ctx, "b", store.Quota{Bytes: 500}), nil)
	Want(t, put("empty", 0), nil)
	Want(t, put("more", 1), store.ErrQuota)
	if got := r.Read(t, "b", "before"); len(got) != 601 {
		t.Errorf("%d bytes", len(got))
	}
	_, err = r.DeleteObject(r.Ctx, "b", "before", "", "me", store.Conditions{})
	Want(t, err, nil)
	Want(t, put("more", 101), nil)
	Want(t, put("yet more", 1), store.ErrQuota)

	Want(t, r.SetQuota(r.Ctx, "b", store.Quota{}), nil)
	Want(t, put("yet more", 1<<20), nil)
	r.Audit(t)
	if err := r.SetQuota(r.Ctx, "b", store.Quota{Bytes: 1 << 63}); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("a quota that is no number of bytes: %v", err)
	}
	Want(t, r.SetQuota(r.Ctx, "nobody's", store.Quota{Bytes: 1}), store.ErrNoSuchBucket)
}

// TestQuotaOfPartsAndVersions: parts count as soon as they are stored, a Complete
// adds nothing to them, versions count until they are gone, and a delete is never refused.
func TestQuotaOfPartsAndVersions(t *testing.T) {
	r := NewRig(t)
	Want(t, r.SetQuota(r.Ctx, "b", store.Quota{Bytes: store.PartBytesMin + 10, Objects: 2}), nil)
	id := r.Upload(t, "k", store.Upload{})
	r.BigPart(t, "k", id, 1)
	r.Part(t, "k", id, 2, strings.Repeat("x", 10), nil)
	_, err := r.PutPart(r.Ctx, "b", "k", id, 3, Body([]byte("y")))
	Want(t, err, store.ErrQuota)
	_, err = r.Complete(id, "k", 1, 2)
	Want(t, err, nil)
	r.Audit(t)

	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	Want(t, r.SetQuota(r.Ctx, "b", store.Quota{Bytes: store.PartBytesMin + 15, Objects: 2}), nil)
	r.Put(t, "b", "k", "12345")
	_, err = r.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "k", Owner: "me"}, Body(nil))
	Want(t, err, store.ErrQuota) // a third version
	for range 2 {
		_, err = r.DeleteObject(r.Ctx, "b", "k", "", "me", store.Conditions{}) // a marker
		Want(t, err, nil)
	}
	if h := r.Held(t); h.Objects != 4 {
		t.Errorf("%+v", h)
	}
	r.Audit(t)
}

// TestDealersDoNotAddUp has several gateways deal one quota out while it is changed,
// objects come and go, and dealers die half-way. Whatever they do to each other,
// the limits never add up to more than the quota.
func TestDealersDoNotAddUp(t *testing.T) {
	seed := seedtest.Seed(t)
	t.Logf("seed %d", seed)
	r := NewRig(t)
	const quota = 20_000
	Want(t, r.SetQuota(r.Ctx, "b", store.Quota{Bytes: quota}), nil)
	died := errors.New("died")
	var rng sync.Mutex
	rnd := rand.New(rand.NewPCG(seed, 1))
	r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		rng.Lock()
		dies := len(txn.Puts) == 1 && strings.HasSuffix(string(txn.Puts[0].Key), string(row.CountLimit)) && rnd.IntN(40) == 0
		rng.Unlock()
		if dies {
			return ashlar.E("test", "", ashlar.Invalid, died)
		}
		return next()
	})
	var all sync.WaitGroup
	for n := range 4 {
		s := r.Again()
		all.Go(func() {
			defer s.Close()
			own := rand.New(rand.NewPCG(seed, uint64(2+n)))
			for range 60 {
				key := fmt.Sprint(own.IntN(40))
				var err error
				if own.IntN(4) == 0 {
					_, err = s.DeleteObject(r.Ctx, "b", key, "", "me", store.Conditions{})
				} else {
					_, err = s.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: key, Owner: "me"}, Body(make([]byte, own.IntN(2000))))
				}
				if err != nil && !errors.Is(err, store.ErrQuota) && !errors.Is(err, died) && !ashlar.Is(err, ashlar.Busy) {
					t.Errorf("%s: %v", key, err)
				}
			}
		})
	}
	all.Wait()
	r.Meta.OnCommit(nil)
	if h := r.Held(t); h.Bytes > quota {
		t.Errorf("%d bytes in a bucket of %d", h.Bytes, quota)
	}
	if sum := r.Limits(t); sum.Bytes > quota {
		t.Errorf("the limits add up to %d bytes of %d", sum.Bytes, quota)
	}
	r.Audit(t)
	// Nobody's death took any room away.
	_, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "last", Owner: "me"}, Body(make([]byte, quota-r.Held(t).Bytes)))
	Want(t, err, nil)
}

// TestDealerThatWasOvertaken: a dealer has read what the slots hold, another one
// deals everything to another slot, and the first one goes on and dies.
func TestDealerThatWasOvertaken(t *testing.T) {
	r := NewRig(t)
	const quota = 1000
	Want(t, r.SetQuota(r.Ctx, "b", store.Quota{Bytes: quota}), nil)
	b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
	Want(t, err, nil)
	other, died := r.Again(), errors.New("died")
	r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		if l, err := quotas.DecodeLimits(&meta.Row{Value: txn.Puts[0].Value}); err != nil || l.Amount == quotas.Pinned {
			return next()
		}
		r.Meta.OnCommit(nil)
		enough, err := other.Internals().Quotas.Distribute(r.Ctx, b, b.Partition(1), quotas.Amount{Bytes: quota})
		if err != nil || !enough {
			t.Errorf("the other dealer: %t, %v", enough, err)
		}
		err = next()
		r.Meta.OnCommit(func(context.Context, ashlar.ShardID, *meta.Txn, func() error) error {
			return ashlar.E("test", "", ashlar.Invalid, died)
		})
		return err
	})
	_, err = r.Internals().Quotas.Distribute(r.Ctx, b, b.Partition(0), quotas.Amount{Bytes: quota})
	Want(t, err, died)
	r.Meta.OnCommit(nil)
	if sum := r.Limits(t); sum.Bytes > quota {
		t.Errorf("the limits add up to %d bytes of %d", sum.Bytes, quota)
	}
}

// TestDealerWithAnOldRecord deals out what the quota is, not what it was.
func TestDealerWithAnOldRecord(t *testing.T) {
	r := NewRig(t)
	Want(t, r.SetQuota(r.Ctx, "b", store.Quota{Bytes: 2000}), nil)
	b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
	Want(t, err, nil)
	Want(t, r.SetQuota(r.Ctx, "b", store.Quota{Bytes: 1000}), nil)
	_, err = r.Internals().Quotas.Distribute(r.Ctx, b, b.Partition(0), quotas.Amount{})
	Want(t, err, nil)
	if sum := r.Limits(t); sum.Bytes != 1000 {
		t.Errorf("the limits add up to %d bytes", sum.Bytes)
	}
}
