package auditlog

import (
	"context"
	"io"
	"sync"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// optionsByKind notes the options with which each kind of row was written last.
type optionsByKind struct {
	meta.Store
	last sync.Map
}

func (o *optionsByKind) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	for _, p := range txn.Puts {
		o.last.Store(p.Key[0], meta.OptionsOf(ctx))
	}
	return o.Store.Commit(ctx, shard, txn)
}

// discarding accepts content, and keeps none.
type discarding struct{ wire.Stripes }

func (discarding) WriteStripes(_ context.Context, _ wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	n, err := io.Copy(io.Discard, body)
	code := ashlar.Code{K: 1, M: 2}
	return ashlar.Extent{Write: ashlar.NewWriteID(), Bytes: uint64(n), StripeBytes: ashlar.MiB, Large: code, Small: code}, err
}

func TestAFencedLogFencesItsRowsAndItsBucket(t *testing.T) {
	inWorld(t, func(w *world) {
		m := &topology.Map{Epoch: 1, Level: topology.Level6, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1)}
		m.Settings = topology.Settings{BucketShards: 1}
		rows := &optionsByKind{Store: metatest.NewModel()}
		s := store.New(rows, discarding{}, func() *topology.Map { return m }, store.Options{})
		defer s.Close()
		w.must(s.CreateBucketWith(w.Context(), "me", "log", "", store.BucketOptions{Locked: true}))
		bucket := Bucket{Store: s, Owner: "me"}
		const generation = 7 // not that of the map, which the store would use by itself
		l := New(Config{Queues: s.Events(), Meta: rows, Objects: bucket, Marks: bucket}).fenced(generation)

		w.must(l.markAndList(w.Context(), "log"))
		w.must(l.store(w.Context(), audit.Settings{Bucket: "log", Days: 1}, &audit.Batch{Key: "k"}, []byte("line")))
		for _, kind := range []byte{row.KindAudit, row.KindBucket, row.KindObject} {
			last, _ := rows.last.Load(kind)
			got, _ := last.(meta.Options)
			if got.Generation == nil || *got.Generation != generation {
				w.Errorf("a row of kind %c was written without the fence", kind)
			}
			if kind == row.KindObject && !got.Journaled {
				w.Error("the object was written without waiting for the journal")
			}
		}
	})
}
