package rowrepair_test

import (
	"fmt"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/standby/writegate"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestAPartitionWithoutAMarkerIsFoundAndReopened(t *testing.T) {
	for _, state := range []row.Bucket_State{row.Bucket_ACTIVE, row.Bucket_DELETING, row.Bucket_REOPENING} {
		for _, paired := range []bool{false, true} {
			t.Run(fmt.Sprint(state, ",paired=", paired), func(t *testing.T) {
				ctx, rows := t.Context(), metatest.NewModel()
				s := store.New(rows, nil, ClusterMap, store.Options{})
				c := s.Internals().Catalog
				read := func() *catalog.Bucket {
					b, err := c.Read(ctx, "b")
					Want(t, err, nil)
					return b
				}
				expectLost := func(when string, b *catalog.Bucket, want bool) {
					t.Helper()
					if lost, err := c.HasLostMarker(ctx, b, b.Partition(0)); lost != want || err != nil {
						t.Fatalf("%s: lost: %v, %v", when, lost, err)
					}
				}
				Want(t, s.CreateBucket(ctx, "me", "b", ""), nil)
				outdated, pt := read(), read().Partition(0)
				Want(t, c.SetState(ctx, outdated, state, catalog.GenerationFirst), nil)
				if state != row.Bucket_ACTIVE {
					_, err := c.ClosePartition(ctx, pt, catalog.GenerationFirst, false)
					Want(t, err, nil)
					expectLost("with a record from before the deletion", outdated, false)
				}
				expectLost("intact", read(), false)
				if paired {
					Want(t, c.DB.Commit(ctx, metadb.DirectoryShard, writegate.Gate{}.Replace(writegate.Open, 1)), nil)
				}

				loss := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
				loss.Deletes = [][]byte{pt.Header(row.KindOpen), pt.Header(row.KindClosed), pt.Mark(row.MarkRules)}
				Want(t, rows.Commit(ctx, pt.Shard, loss), nil)
				expectLost("after the loss", read(), true)

				_, err := store.MendBuckets(ctx, rows)
				Want(t, err, nil)
				expectLost("after the repair", read(), false)
				if rules, err := c.ReadRules(ctx, pt); err != nil || rules.Paired != paired {
					t.Errorf("writes pass the site's gate: %v, %v", rules.Paired, err)
				}
			})
		}
	}
}
