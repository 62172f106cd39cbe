package recovery

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/daemon/meta/backup"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
	"ashlar/tools/dev"
	"ashlar/tools/dev/internal/clustertest"
)

// TestAddedShards stores a bucket on shards that were added to a running cluster, and restores
// them from a backup.
func TestAddedShards(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Members = 1
	c := clustertest.StartOne(t, cfg)
	first := len(c.Placement().Map().Shards)
	total := first + 4
	if _, err := c.Placement().AddShards(t.Context(), total); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Placement().Wait(t.Context(), func(m *topology.Map) bool { return m.StartedShards() == total }); err != nil {
		t.Fatal(err)
	}
	client := clustertest.S3Client(t, c.S3(), cfg)
	for n := 0; ; n++ { // the id of a bucket, which is random, decides its shards
		clustertest.MakeBucket(t, client)
		var b row.Bucket
		r, err := clustertest.Inspect(c).Meta.Get(t.Context(), 0, row.BucketKey(clustertest.BucketName))
		if err != nil || row.Decode(r.Key, r.Value, &b) != nil || n == 200 {
			t.Fatalf("bucket %d is on shards %v: %v", n, b.Slots, err)
		}
		if int(b.Slots[1]) >= first && int(b.Slots[2]) >= first {
			break
		}
		if _, err := client.DeleteBucket(t.Context(), &s3.DeleteBucketInput{Bucket: new(clustertest.BucketName)}); err != nil {
			t.Fatal(err)
		}
	}
	objects := clustertest.Samples(44, "added")
	clustertest.PutAll(t, client, objects)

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
}
