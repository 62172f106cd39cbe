package store_test

import (
	"testing"

	"ashlar/s3gw/internal/objectdata/striperefs"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestASplitReplaysAReseal(t *testing.T) {
	r := SealedRig(t)
	for i := range 40 {
		r.Put(t, "b", Numbered(i), "x")
	}
	s, id := r.Mover(), r.BucketID(t)
	Want(t, s.SplitPartition(r.Ctx, "b", 0), nil)
	for range 2 { // until the rows are copied
		_, err := s.Internals().Splits.Advance(r.Ctx, row.RelocationKey(id), false)
		Want(t, err, nil)
	}
	b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
	Want(t, err, nil)
	originals := store.NewResealJob(r.Meta, func(k *store.SealedKey) (bool, error) { k.KeyID = "other"; return true, nil })
	for number := range b.Partitions() {
		Want(t, originals.Partition(r.Ctx, striperefs.New(r.Meta), b, number), nil)
	}
	Want(t, s.Relocate(r.Ctx, id), nil)
	if left := r.ResealAll(t, false); left > 0 {
		t.Errorf("%d copies have the old key", left)
	}
}
