package reseal_test

import (
	"bytes"
	"context"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/metadata/rowconv"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestResealChangesOnlySeals(t *testing.T) {
	r := SealedRig(t)
	r.Put(t, "b", "k", "one")
	r.Put(t, "b", "k", "two")
	before := map[string][]byte{}
	each := func(fn func(key string, value []byte)) {
		for shard := range ashlar.ShardID(Shards) {
			for _, rw := range r.Rows(t, shard) {
				if rw.Key[0] == row.KindObject {
					m, err := rowconv.DecodeObject(&rw)
					Want(t, err, nil)
					m.Encryption.KeyId, m.Encryption.Sealed = "", nil
					rw.Value, _ = proto.Marshal(m)
				}
				fn(string(rw.Key), rw.Value)
			}
		}
	}
	each(func(key string, value []byte) { before[key] = value })
	if first, second := r.ResealAll(t, true), r.ResealAll(t, true); first != 2 || second != 0 {
		t.Fatalf("found %d, then %d", first, second)
	}
	each(func(key string, value []byte) {
		if was, ok := before[key]; !ok || !bytes.Equal(was, value) {
			t.Errorf("row %q changed", key)
		}
	})
	delete((*r.Internals().Keys).(Keys), "default")
	if got := r.Read(t, "b", "k"); got != "two" {
		t.Error(got)
	}
}

func TestResealBesideAWrite(t *testing.T) {
	r := SealedRig(t)
	r.Put(t, "b", "k", "one")
	r.Once(func() { r.Put(t, "b", "k", "two") })
	r.ResealAll(t, true)
	r.ResealAll(t, true)
	if left, got := r.ResealAll(t, false), r.Read(t, "b", "k"); left != 0 || got != "two" {
		t.Errorf("%d left, content %q", left, got)
	}
	r.Audit(t)
}

func TestAbortBesideAReseal(t *testing.T) {
	r := SealedRig(t)
	up, err := r.CreateUpload(r.Ctx, &store.Upload{Bucket: "b", Key: "k"})
	Want(t, err, nil)
	r.Once(func() {
		if n := r.ResealAll(t, true); n != 1 {
			t.Errorf("found %d uploads", n)
		}
	})
	Want(t, r.AbortUpload(r.Ctx, "b", "k", up), nil)
	Want(t, r.AbortUpload(r.Ctx, "b", "k", up), store.ErrNoSuchUpload)
}

// rotated selects another key than the one that it first sealed with.
type rotated struct{ Keys }

func (k rotated) Selects(store.EncryptionMode, string) string {
	k.Keys["default"] = k.Keys["other"]
	return "other"
}

func TestPutRenewsItsSeal(t *testing.T) {
	r := SealedRig(t)
	*r.Internals().Keys = rotated{(*r.Internals().Keys).(Keys)}
	r.Put(t, "b", "k", "slow")
	if got := r.Read(t, "b", "k"); got != "slow" {
		t.Error(got)
	}
}

// A split or move stands at each of its phases during one pass, and ends during or after the next.
func TestResealDuringASplit(t *testing.T) {
	for n := 0; n < 10; n += racetest.Scaled(1, 5) {
		r := SealedRig(t)
		for i := range 40 {
			r.Put(t, "b", Numbered(i), "x")
		}
		s, id := r.Mover(), r.BucketID(t)
		Want(t, s.SplitPartition(r.Ctx, "b", 0), nil)
		for range n / 2 {
			_, err := s.Internals().Splits.Advance(r.Ctx, row.RelocationKey(id), false)
			Want(t, err, nil)
		}
		var mu sync.Mutex
		seen := map[string]bool{}
		pass := store.ResealPass{Shards: Shards, Reseal: func(k *store.SealedKey) (bool, error) {
			mu.Lock()
			defer mu.Unlock()
			seen[k.Subject] = true
			if k.KeyID != "default" {
				return false, nil
			}
			k.KeyID = "other"
			return true, nil
		}}
		_, err := store.ResealShards(r.Ctx, r.Meta, pass)
		Want(t, err, nil)
		clear(seen)
		var m meta.Store = r.Meta
		if n%2 == 1 {
			m = &overtakingRows{Store: m, move: sync.OnceFunc(func() {
				Want(t, s.Relocate(r.Ctx, id), nil)
				b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
				Want(t, err, nil)
				for number := range b.Partitions() {
					r.Split(t, number)
				}
			})}
		}
		done, err := store.ResealShards(r.Ctx, m, pass)
		Want(t, s.Relocate(r.Ctx, id), nil)
		if left := r.ResealAll(t, false); err != nil || done.Changed > 0 || len(seen) != 40 || left > 0 {
			t.Errorf("case %d: the second pass saw %d keys and changed %d; %d are left: %v", n, len(seen), done.Changed, left, err)
		}
		r.Tidy(t)
	}
}

// overtakingRows is the worst order of events: all rows move, and the scans of the shards see none.
type overtakingRows struct {
	meta.Store
	move func()
}

func (o *overtakingRows) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if len(req.Start) == 1 && req.Start[0] == row.KindObject {
		o.move()
		return meta.ScanPage{}, nil
	}
	return o.Store.Scan(ctx, shard, req)
}
