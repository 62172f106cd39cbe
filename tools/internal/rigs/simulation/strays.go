package simulation

import (
	"context"
	"slices"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// stopAtStrayRows precedes the final checks of rewrites. A damaged journal can leave the rows of objects in
// a slot that no bucket names. Nothing deletes them, and every plan of a rewrite counts them again.
func (w *world) stopAtStrayRows() {
	if w.rewrites == nil || w.setbacks.damaged.IsZero() && len(w.setbacks.lostBuckets) == 0 {
		return
	}
	var found bool
	w.insist(Recovery, "reading the rows", func() (err error) {
		ctx, cancel := w.requestContext()
		defer cancel()
		found, err = w.hasStrayRows(ctx)
		return err
	})
	if found {
		w.change(func() { w.stopChecking(strayRows) })
	}
}

func (w *world) hasStrayRows(ctx context.Context) (bool, error) {
	type place struct {
		slot  row.Slot
		shard ashlar.ShardID
	}
	rows := client.NewMeta(w.operator.Map, w.operatorsHosts.Shards)
	ofKind := func(kind byte) meta.ScanRequest { return meta.ScanRequest{Start: []byte{kind}, End: []byte{kind + 1}} }
	var named []place
	for r, err := range meta.Shard(rows, 0).Rows(ctx, ofKind(row.KindBucket)) {
		var b row.Bucket
		if err == nil {
			err = row.Decode(r.Key, r.Value, &b)
		}
		if err != nil {
			return false, err
		}
		layout, err := row.PartitioningOf(&b)
		if err != nil {
			return false, err
		}
		for _, p := range layout.Partitions {
			named = append(named, place{row.Slot{Bucket: ashlar.BucketID(b.Id), Slot: uint8(p.Slot)}, ashlar.ShardID(p.Shard)})
		}
	}
	for shard := range ashlar.ShardID(w.operator.Map().StartedShards()) {
		for r, err := range meta.Shard(rows, shard).Rows(ctx, ofKind(row.KindObject)) {
			if slot, _, _ := row.CutHeader(r.Key); err != nil || !slices.Contains(named, place{slot, shard}) {
				return err == nil, err
			}
		}
	}
	return false, nil
}
