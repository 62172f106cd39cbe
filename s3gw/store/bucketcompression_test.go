package store_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// The record has a format that version 4 rejects from the first time that compression is on.
func TestCompressionSetting(t *testing.T) {
	r := NewRig(t)
	expect := func(bucket string, on bool, format uint32) {
		t.Helper()
		b, err := r.Internals().Catalog.LookupFresh(r.Ctx, bucket)
		Want(t, err, nil)
		if a := store.AccessOf(b); a.Compresses() != on || b.Row.Format != format {
			t.Fatalf("%s: compression is %v in a record of format %d, want %v and %d", bucket, a.Compresses(), b.Row.Format, on, format)
		}
	}
	Want(t, r.SetCompression(r.Ctx, "b", false), nil)
	expect("b", false, row.Format)
	Want(t, r.SetCompression(r.Ctx, "b", true), nil)
	expect("b", true, row.FormatWithCompression)
	Want(t, r.SetCompression(r.Ctx, "b", false), nil)
	expect("b", false, row.FormatWithCompression)
	Want(t, r.SetCompression(r.Ctx, "other", true), store.ErrNoSuchBucket)

	compressing := store.New(r.Meta, r.Stripes, ClusterMap, store.Options{CompressNewBuckets: true})
	defer compressing.Close()
	Want(t, compressing.CreateBucket(r.Ctx, "me", "late", ""), nil)
	expect("late", true, row.FormatWithCompression)
}

func TestARecordFromBeforeCompressionIsRepaired(t *testing.T) {
	r := NewRig(t)
	Want(t, r.CreateBucket(r.Ctx, "me", "plain", ""), nil)
	text := strings.Repeat("a line of a log\n", 9999)
	r.Put(t, "plain", "k", text)
	other := r.Branch(t)
	Want(t, other.SetCompression(r.Ctx, "b", true), nil)
	other.Put(t, "b", "k", text)
	r.Adopt(t, other, rand.New(rand.NewPCG(1, 0)))
	for _, wanted := range []string{"b", ""} {
		if names, err := store.MendCompression(r.Ctx, r.Meta); err != nil || strings.Join(names, " ") != wanted {
			t.Errorf("%v are repaired, want %q: %v", names, wanted, err)
		}
	}
	b, err := r.Internals().Catalog.Read(r.Ctx, "b")
	Want(t, err, nil)
	if b.Compresses() || !b.MayHoldCompressed() || b.Row.Format != row.FormatWithCompression {
		t.Errorf("the record is %v, want compression switched off", b.Row)
	}
}
