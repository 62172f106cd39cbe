package store

import (
	"bytes"
	"context"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/objectdata/striperefs"
	"ashlar/s3gw/store/row"
)

// resealAll moves every key to "other", and counts those that it found at "default".
func (r *rig) resealAll(t *testing.T, change bool) (found int) {
	for shard := range ashlar.ShardID(testShards) {
		_, err := Reseal(r.ctx, r.meta, shard, func(k *SealedKey) (bool, error) {
			if k.KeyID != "default" {
				return false, nil
			}
			found++
			data, err := r.keys.Open(r.ctx, k.Mode, k.KeyID, k.Sealed, k.AAD)
			want(t, err, nil)
			k.KeyID, k.Sealed, err = r.keys.Seal(r.ctx, k.Mode, "other", data, k.AAD)
			return change, err
		})
		want(t, err, nil)
	}
	return found
}

func sealedRig(t *testing.T) *rig {
	r := encrypted(t)
	want(t, r.SetEncryption(r.ctx, "b", &Encryption{Mode: SSES3}), nil)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	return r
}

func TestResealChangesOnlySeals(t *testing.T) {
	r := sealedRig(t)
	r.put(t, "b", "k", "one")
	r.put(t, "b", "k", "two")
	before := map[string][]byte{}
	each := func(fn func(key string, value []byte)) {
		for shard := range ashlar.ShardID(testShards) {
			for _, rw := range r.rows(t, shard) {
				if rw.Key[0] == row.KindObject {
					m, e, _, _ := sealedRow(&rw)
					e.KeyId, e.Sealed = "", nil
					rw.Value, _ = proto.Marshal(m)
				}
				fn(string(rw.Key), rw.Value)
			}
		}
	}
	each(func(key string, value []byte) { before[key] = value })
	if first, second := r.resealAll(t, true), r.resealAll(t, true); first != 2 || second != 0 {
		t.Fatalf("found %d, then %d", first, second)
	}
	each(func(key string, value []byte) {
		if was, ok := before[key]; !ok || !bytes.Equal(was, value) {
			t.Errorf("row %q changed", key)
		}
	})
	delete(r.keys.(testKeys), "default")
	if got := r.read(t, "b", "k"); got != "two" {
		t.Error(got)
	}
}

// once runs fn before the next commit.
func (r *rig) once(fn func()) {
	r.meta.onCommit(func(_ context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
		r.meta.onCommit(nil)
		fn()
		return next()
	})
}

func TestResealBesideAWrite(t *testing.T) {
	r := sealedRig(t)
	r.put(t, "b", "k", "one")
	r.once(func() { r.put(t, "b", "k", "two") })
	r.resealAll(t, true)
	r.resealAll(t, true)
	if left, got := r.resealAll(t, false), r.read(t, "b", "k"); left != 0 || got != "two" {
		t.Errorf("%d left, content %q", left, got)
	}
	r.audit(t)
}

func TestAbortBesideAReseal(t *testing.T) {
	r := sealedRig(t)
	up, err := r.CreateUpload(r.ctx, &Upload{Bucket: "b", Key: "k"})
	want(t, err, nil)
	r.once(func() {
		if n := r.resealAll(t, true); n != 1 {
			t.Errorf("found %d uploads", n)
		}
	})
	want(t, r.AbortUpload(r.ctx, "b", "k", up), nil)
	want(t, r.AbortUpload(r.ctx, "b", "k", up), ErrNoSuchUpload)
}

// rotated selects another key than the one that it first sealed with.
type rotated struct{ testKeys }

func (k rotated) Selects(EncryptionMode, string) string {
	k.testKeys["default"] = k.testKeys["other"]
	return "other"
}

func TestPutRenewsItsSeal(t *testing.T) {
	r := sealedRig(t)
	r.keys = rotated{r.keys.(testKeys)}
	r.put(t, "b", "k", "slow")
	if got := r.read(t, "b", "k"); got != "slow" {
		t.Error(got)
	}
}

// A split or move stands at each of its phases during one pass, and ends during or after the next.
func TestResealDuringASplit(t *testing.T) {
	for n := 0; n < 10; n += racetest.Scaled(1, 5) {
		r := sealedRig(t)
		for i := range 40 {
			r.put(t, "b", numbered(i), "x")
		}
		s, id := r.mover(), r.bucketID(t)
		want(t, s.SplitPartition(r.ctx, "b", 0), nil)
		for range n / 2 {
			_, err := s.splits.Advance(r.ctx, row.RelocationKey(id), false)
			want(t, err, nil)
		}
		var mu sync.Mutex
		seen := map[string]bool{}
		pass := ResealPass{Shards: testShards, Reseal: func(k *SealedKey) (bool, error) {
			mu.Lock()
			defer mu.Unlock()
			if seen[k.Subject] = true; k.KeyID != "default" {
				return false, nil
			}
			k.KeyID = "other"
			return true, nil
		}}
		_, err := ResealShards(r.ctx, r.meta, pass)
		want(t, err, nil)
		clear(seen)
		var m meta.Store = r.meta
		if n%2 == 1 {
			m = &overtakingRows{Store: m, move: sync.OnceFunc(func() {
				want(t, s.Relocate(r.ctx, id), nil)
				b, err := r.catalog.LookupFresh(r.ctx, "b")
				want(t, err, nil)
				for number := range b.Partitions() {
					r.split(t, number)
				}
			})}
		}
		done, err := ResealShards(r.ctx, m, pass)
		want(t, s.Relocate(r.ctx, id), nil)
		if left := r.resealAll(t, false); err != nil || done.Changed > 0 || len(seen) != 40 || left > 0 {
			t.Errorf("case %d: the second pass saw %d keys and changed %d; %d are left: %v", n, len(seen), done.Changed, left, err)
		}
		r.tidy(t)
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

func TestASplitReplaysAReseal(t *testing.T) {
	r := sealedRig(t)
	for i := range 40 {
		r.put(t, "b", numbered(i), "x")
	}
	s, id := r.mover(), r.bucketID(t)
	want(t, s.SplitPartition(r.ctx, "b", 0), nil)
	for range 2 { // until the rows are copied
		_, err := s.splits.Advance(r.ctx, row.RelocationKey(id), false)
		want(t, err, nil)
	}
	b, err := r.catalog.LookupFresh(r.ctx, "b")
	want(t, err, nil)
	originals := newResealing(r.meta, func(k *SealedKey) (bool, error) { k.KeyID = "other"; return true, nil })
	for number := range b.Partitions() {
		want(t, originals.job.Partition(r.ctx, striperefs.New(r.meta), b, number), nil)
	}
	want(t, s.Relocate(r.ctx, id), nil)
	if left := r.resealAll(t, false); left > 0 {
		t.Errorf("%d copies have the old key", left)
	}
}
