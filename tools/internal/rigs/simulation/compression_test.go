//go:build integration

package simulation

import (
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

func TestAWrongCountOfSavedBytesIsNoticedWithoutARewrite(t *testing.T) {
	shape := smallCluster
	shape.Compression = Compression{Switched: true, AtFirst: true}
	expectFailure(t, shape, "and the counter says", func(w *world) {
		w.finishRewrites()
		if w.failed() {
			t.Error("the right count is rejected")
		}
		for shard := range ashlar.ShardID(len(w.operator.Map().Shards)) {
			page, err := w.rows.Scan(w.ctx, shard, meta.ScanRequest{Start: []byte{row.KindCounter}, End: []byte{row.KindCounter + 1}, Limit: 1})
			must(err)
			for _, r := range page.Rows {
				key := append(r.Key[:row.HeaderBytes:row.HeaderBytes], row.CountSaved)
				must(w.rows.Commit(w.ctx, shard, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Adds: []meta.Add{{Key: key, Delta: 1}}}))
			}
		}
		w.finishRewrites()
	})
}
