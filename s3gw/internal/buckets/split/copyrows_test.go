package split_test

import (
	"context"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/objectdata/content"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestManifestFollowsAVersionThatMovesBehindTheCursor(t *testing.T) {
	r := NewRig(t)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	extents := make([]ashlar.Extent, row.InlineExtentsMax+1)
	b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
	Want(t, err, nil)
	Want(t, r.Internals().Txns.Mutate(r.Ctx, b, "k", func(ch *keytxn.Change) error {
		return ch.Put(r.Ctx, &row.Object{EtagParts: uint32(len(extents))}, content.Content{Extents: extents})
	}), nil)
	newer := r.Put(t, "b", "k", "x")

	j := r.AdvanceTo(t, "k", row.Relocation_COPYING)
	steps := 0
	r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		if isCopyStep(txn, j) {
			steps++
			if steps > 1 {
				return ashlar.E("test", "", ashlar.Denied, nil)
			}
		}
		return next()
	})
	if _, err := r.Internals().Splits.Advance(r.Ctx, j.Key(), false); !ashlar.Is(err, ashlar.Denied) {
		t.Fatalf("the copy did not stop after its first step: %v", err)
	}
	r.Meta.OnCommit(nil)
	r.SetCopy(t, j.Partition(j.Targets[0]), &row.Copy{Stage: row.Copy_ROWS, Cursor: j.LoggedSource().OldObjects("k")})
	_, err = r.DeleteObject(r.Ctx, "b", "k", newer.Version, "me", store.Conditions{})
	Want(t, err, nil)
	Want(t, r.Relocate(r.Ctx, b.ID), nil)
	if o, err := r.HeadObject(r.Ctx, "b", "k", ""); err != nil || len(o.Extents) != len(extents) {
		t.Fatalf("%d extents, %v", len(o.Extents), err)
	}
}

func TestSourceIsKeptIfARecoveryLostItsCopy(t *testing.T) {
	r := NewRig(t)
	r.Put(t, "b", "k", "x")
	j := r.AdvanceTo(t, "k", row.Relocation_CLEANING)
	to := j.Partition(j.Targets[0])
	Want(t, r.Internals().DB.Commit(r.Ctx, to.Shard, &meta.Txn{Deletes: [][]byte{to.Guard(to.GuardID)}}), nil)
	Want(t, r.Internals().DB.DeleteRange(r.Ctx, to.Shard, to.Header(row.KindCounter), row.Successor(to.Header(row.KindCounter))), nil)
	r.SetCopy(t, to, &row.Copy{Stage: row.Copy_ROWS})
	_, err := store.MendBuckets(r.Ctx, r.Meta)
	Want(t, err, nil)
	if u, err := r.BucketUsage(r.Ctx, "b"); err != nil || u.Objects != 1 {
		t.Errorf("usage %+v, %v", u, err)
	}
	if err := r.Relocate(r.Ctx, j.BucketID); !ashlar.Is(err, ashlar.Corrupt) {
		t.Errorf("the end of the move: %v", err)
	}
	kept := 0
	Want(t, r.Internals().DB.EachRow(r.Ctx, j.LoggedSource().Shard, j.LoggedSource().Header(row.KindObject), func(*meta.Row) error { kept++; return nil }), nil)
	if kept != 1 {
		t.Errorf("the source has %d versions", kept)
	}
}
