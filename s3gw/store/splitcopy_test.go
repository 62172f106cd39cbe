package store

import (
	"context"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/store/row"
)

// advanceTo begins to move the partition of a key, and stops at a phase.
func (r *rig) advanceTo(t *testing.T, key string, phase row.Relocation_Phase) *split.Operation {
	b, err := r.catalog.LookupFresh(r.ctx, "b")
	want(t, err, nil)
	sl := b.PartitionOf(key)
	want(t, r.MovePartition(r.ctx, "b", sl.Number, (sl.Shard+1)%testShards), nil)
	for {
		j, err := r.splits.OperationAt(r.ctx, row.RelocationKey(b.ID))
		want(t, err, nil)
		if j.Phase == phase {
			return j
		}
		_, err = r.splits.Advance(r.ctx, row.RelocationKey(b.ID), false)
		want(t, err, nil)
	}
}

func (r *rig) setCopy(t *testing.T, sl metadb.Partition, p *row.Copy) {
	p.Format = row.Format
	value, err := row.Encode(p)
	want(t, err, nil)
	want(t, r.db.Commit(r.ctx, sl.Shard, &meta.Txn{Puts: []meta.Put{{Key: sl.Copy(sl.GuardID), Value: value}}}), nil)
}

func TestManifestFollowsAVersionThatMovesBehindTheCursor(t *testing.T) {
	r := newRig(t)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	extents := make([]ashlar.Extent, row.InlineExtentsMax+1)
	b, err := r.catalog.LookupFresh(r.ctx, "b")
	want(t, err, nil)
	want(t, r.txns.Mutate(r.ctx, b, "k", func(ch *keytxn.Change) error {
		return ch.Put(r.ctx, &row.Object{EtagParts: uint32(len(extents))}, content.Content{Extents: extents})
	}), nil)
	newer := r.put(t, "b", "k", "x")

	j := r.advanceTo(t, "k", row.Relocation_COPYING)
	steps := 0
	r.meta.onCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		if isCopyStep(txn, j) {
			if steps++; steps > 1 {
				return ashlar.E("test", "", ashlar.Denied, nil)
			}
		}
		return next()
	})
	if _, err := r.splits.Advance(r.ctx, j.Key(), false); !ashlar.Is(err, ashlar.Denied) {
		t.Fatalf("the copy did not stop after its first step: %v", err)
	}
	r.meta.onCommit(nil)
	r.setCopy(t, j.Partition(j.Targets[0]), &row.Copy{Stage: row.Copy_ROWS, Cursor: j.LoggedSource().OldObjects("k")})
	_, err = r.DeleteObject(r.ctx, "b", "k", newer.Version, "me", Conditions{})
	want(t, err, nil)
	want(t, r.Relocate(r.ctx, b.ID), nil)
	if o, err := r.HeadObject(r.ctx, "b", "k", ""); err != nil || len(o.Extents) != len(extents) {
		t.Fatalf("%d extents, %v", len(o.Extents), err)
	}
}

func TestSourceIsKeptIfARecoveryLostItsCopy(t *testing.T) {
	r := newRig(t)
	r.put(t, "b", "k", "x")
	j := r.advanceTo(t, "k", row.Relocation_CLEANING)
	to := j.Partition(j.Targets[0])
	want(t, r.db.Commit(r.ctx, to.Shard, &meta.Txn{Deletes: [][]byte{to.Guard(to.GuardID)}}), nil)
	want(t, r.db.DeleteRange(r.ctx, to.Shard, to.Header(row.KindCounter), row.Successor(to.Header(row.KindCounter))), nil)
	r.setCopy(t, to, &row.Copy{Stage: row.Copy_ROWS})
	_, err := MendBuckets(r.ctx, r.meta)
	want(t, err, nil)
	if u, err := r.BucketUsage(r.ctx, "b"); err != nil || u.Objects != 1 {
		t.Errorf("usage %+v, %v", u, err)
	}
	if err := r.Relocate(r.ctx, j.BucketID); !ashlar.Is(err, ashlar.Corrupt) {
		t.Errorf("the end of the move: %v", err)
	}
	kept := 0
	want(t, r.db.EachRow(r.ctx, j.LoggedSource().Shard, j.LoggedSource().Header(row.KindObject), func(*meta.Row) error { kept++; return nil }), nil)
	if kept != 1 {
		t.Errorf("the source has %d versions", kept)
	}
}
