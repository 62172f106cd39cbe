//go:build integration

package recovery

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"ashlar/daemon/meta/backup"
	"ashlar/placement/topology"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/operate"
	"ashlar/tools/recount"
)

// TestPartitionsOnAddedShards adds shards to a running cluster, splits a bucket and moves it there
// under load, and restores a backup that was taken during two parallel splits.
func TestPartitionsOnAddedShards(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Disks, cfg.Members = 1, 1
	c := clustertest.StartOne(t, cfg)
	first := len(c.Placement().Map().Shards)
	total := first + 2
	if _, err := c.Placement().AddShards(t.Context(), total); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Placement().Wait(t.Context(), func(m *topology.Map) bool {
		return m.StartedShards() == total && m.PartitionsMove
	}); err != nil {
		t.Fatal(err)
	}
	client := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, client)
	var objects []clustertest.Object
	stop := make(chan struct{})
	var load sync.WaitGroup
	load.Go(func() {
		for i := 0; ; i++ {
			o := clustertest.Object{Key: fmt.Sprint("key-", i), Body: []byte{byte(i)}}
			if err := clustertest.Put(t.Context(), client, o); err != nil {
				t.Error(err)
			}
			objects = append(objects, o)
			select {
			case <-stop:
				return
			case <-time.After(50 * time.Millisecond):
			}
		}
	})
	ask := func(change ...string) (p operate.Partitions) {
		b, err := c.Ask(t.Context(), operate.BucketPartitions, append([]string{clustertest.BucketName}, change...))
		if err != nil || json.Unmarshal(b, &p) != nil || p.Rejected != "" {
			t.Fatalf("%v: %s, %v", change, b, err)
		}
		return p
	}
	await := func() {
		devtest.Eventually(t, clustertest.HealBound, func() error {
			if r := ask().Relocation; r != nil {
				return fmt.Errorf("%+v", r)
			}
			return nil
		})
	}
	for _, change := range [][]string{{"split", "0"}, {"move", "1", fmt.Sprint(total - 1)}} {
		ask(change...)
		await()
	}
	close(stop)
	load.Wait()
	ask("split", "1")
	ask("split", "2")
	for r := ask().Relocation; r != nil && r.Phase == "preparing"; r = ask().Relocation {
		time.Sleep(time.Millisecond)
	}

	path := filepath.Join(t.TempDir(), "backup")
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if info, err := backup.Create(t.Context(), backup.Cluster{Maps: c.Placement().Map, Dial: c.Registry().Shards}, file); err != nil || info.Shards != total {
		t.Fatalf("a backup of %d shards: %v", info.Shards, err)
	}
	c.Close()
	if err := os.RemoveAll(filepath.Join(cfg.Dir, "placement")); err != nil {
		t.Fatal(err)
	}
	if c, err = dev.Start(t.Context(), cfg, dev.Options{Restore: path}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	clustertest.CheckAll(t, clustertest.S3Client(t, c.S3(), cfg), objects, "after the restore")
	await()
	counted, err := recount.Of(t.Context(), clustertest.Inspect(c).Meta, clustertest.BucketName)
	if n := len(ask().Partitions.Partitions); err != nil || counted.Err() != nil || counted.Rows.Objects != int64(len(objects)) || n != 7 {
		t.Errorf("%d partitions with %+v, want 7 with %d objects: %v", n, counted, len(objects), err)
	}
}
