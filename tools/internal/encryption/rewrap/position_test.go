package rewrap

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// slowPages returns uploads in small pages. Every other call fails, and all do after some pages.
type slowPages struct {
	meta.Store
	calls, pages, pagesMax, fromStart int
}

func (s *slowPages) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if req.Start[0] == row.KindUpload {
		s.calls++
		if s.calls%2 == 0 || s.pages == s.pagesMax {
			return meta.ScanPage{}, ashlar.E("test", "", ashlar.Unavailable, nil)
		}
		s.pages++
		if len(req.Start) == 1 {
			s.fromStart++
		}
		req.Limit = 5
		time.Sleep(saveEvery / 4)
	}
	return s.Store.Scan(ctx, shard, req)
}

func TestAnInterruptedRewrapContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, path, rows := t.Context(), filepath.Join(t.TempDir(), "keyring"), metatest.NewModel()
		c := &Cluster{Meta: &slowPages{Store: rows, pagesMax: 5}, Shards: 1, Say: t.Logf, Status: func(context.Context) (health.Status, error) {
			return health.Status{Gateways: []health.Gateway{{Name: "g1", ReportsKeys: true}}}, nil
		}}
		maps := func() *topology.Map {
			return &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1), Settings: topology.Settings{BucketShards: 1}}
		}
		old := must(keyring.Append(nil, keyring.KindS3, "old"))
		must(0, os.WriteFile(path, old, 0o600))
		g := must(keyring.Follow(path))
		g.Self.Name = "g1"
		go g.Join(keyring.Cluster{Meta: rows, Maps: maps, Status: c.Status})(ctx)
		time.Sleep(time.Minute)
		s := store.New(rows, nil, maps, store.Options{Keys: g})
		must(0, s.CreateBucket(ctx, "me", "bucket", ""))
		for n := range 30 {
			must(s.CreateUpload(ctx, &store.Upload{Bucket: "bucket", Key: fmt.Sprint(n), Encryption: &store.Encryption{Mode: store.SSES3}}))
		}
		full := must(keyring.Append(old, keyring.KindS3, "new"))
		must(0, os.WriteFile(path, full, 0o600))
		req := Request{Ring: must(keyring.Parse(full))}
		if _, err := c.Rewrap(ctx, req); !ashlar.Is(err, ashlar.Unavailable) {
			t.Fatalf("without its shard: %v", err)
		}
		stale := must(rows.Get(ctx, 0, positionKey))

		// With nothing left to change, the rows before the position must still be read once.
		for _, want := range []int64{10, 0} {
			pages := &slowPages{Store: rows, pagesMax: -1}
			c.Meta = pages
			report := must(c.Rewrap(ctx, req))
			_, err := rows.Get(ctx, 0, positionKey)
			if report.Rewrapped != want || pages.fromStart != 1 || !ashlar.Is(err, ashlar.NotFound) ||
				report.of(keyring.Key{Kind: keyring.KindS3, Name: "old"}).UnusedSince.IsZero() {
				t.Errorf("%+v after %d complete passes; the position: %v", report, pages.fromStart, err)
			}
			(&position{rows: rows}).commit(ctx, &meta.Txn{Puts: []meta.Put{{Key: positionKey, Value: stale.Value}}})
		}
	})
}
