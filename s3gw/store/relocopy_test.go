package store

import (
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// advanceTo begins to move the partition of a key, and stops at a phase.
func (r *rig) advanceTo(t *testing.T, key string, phase row.Relocation_Phase) *relocation {
	b, err := r.lookupFresh(r.ctx, "b")
	want(t, err, nil)
	sl := b.slotOf(key)
	want(t, r.MovePartition(r.ctx, "b", sl.number, (sl.shard+1)%testShards), nil)
	for {
		j, err := r.relocationAt(r.ctx, row.RelocationKey(b.ID))
		want(t, err, nil)
		if j.Phase == phase {
			return j
		}
		_, err = r.advance(r.ctx, row.RelocationKey(b.ID), false)
		want(t, err, nil)
	}
}

func (r *rig) setCopy(t *testing.T, sl slot, p *row.Copy) {
	p.Format = row.Format
	value, err := row.Encode(p)
	want(t, err, nil)
	want(t, r.commit(r.ctx, sl.shard, &meta.Txn{Puts: []meta.Put{{Key: sl.Copy(sl.guard), Value: value}}}), nil)
}

func TestManifestFollowsAVersionThatMovesBehindTheCursor(t *testing.T) {
	r := newRig(t)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	extents := make([]ashlar.Extent, row.InlineExtentsMax+1)
	b, err := r.lookupFresh(r.ctx, "b")
	want(t, err, nil)
	want(t, r.mutate(r.ctx, b, "k", func(ch *change) error {
		return ch.put(r.ctx, &row.Object{EtagParts: uint32(len(extents))}, extents, nil, nil)
	}), nil)
	newer := r.put(t, "b", "k", "x")

	j := r.advanceTo(t, "k", row.Relocation_COPYING)
	want(t, r.dropGuard(r.ctx, b, j.slot(j.Source)), nil)
	c := &copier{s: r.Store, from: j.logged(), to: j.slot(j.Targets[0]), layout: b.layout, halves: 1}
	_, err = c.step(r.ctx, false)
	want(t, err, nil)
	r.setCopy(t, c.to, &row.Copy{Stage: row.Copy_ROWS, Cursor: c.from.OldObjects("k")})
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
	to := j.slot(j.Targets[0])
	want(t, r.commit(r.ctx, to.shard, &meta.Txn{Deletes: [][]byte{to.Guard(to.guard)}}), nil)
	want(t, r.deleteRange(r.ctx, to.shard, to.Header(row.KindCounter), row.Successor(to.Header(row.KindCounter))), nil)
	r.setCopy(t, to, &row.Copy{Stage: row.Copy_ROWS})
	_, err := MendBuckets(r.ctx, r.meta)
	want(t, err, nil)
	if u, err := r.BucketUsage(r.ctx, "b"); err != nil || u.Objects != 1 {
		t.Errorf("usage %+v, %v", u, err)
	}
	if err := r.Relocate(r.ctx, j.id); !ashlar.Is(err, ashlar.Corrupt) {
		t.Errorf("the end of the move: %v", err)
	}
	kept := 0
	want(t, r.eachRow(r.ctx, j.logged().shard, j.logged().Header(row.KindObject), func(*meta.Row) error { kept++; return nil }), nil)
	if kept != 1 {
		t.Errorf("the source has %d versions", kept)
	}
}
