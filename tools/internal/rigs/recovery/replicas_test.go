//go:build integration

package recovery

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestMetadataHeals takes metadata away in three ways: a directory is set back
// in time, a directory is deleted, a host is lost for good. Each time the
// shards get new replicas by themselves, and what was acknowledged stays.
func TestMetadataHeals(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Disks, cfg.Members = 2, 1
	c := clustertest.StartOne(t, cfg)
	g := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, g)
	objects := clustertest.ShortSamples(31, "first")
	clustertest.PutAll(t, g, objects)

	// An old copy of a directory comes back.
	dir := filepath.Join(cfg.HostDir("a1"), "state", "meta")
	before := replicasOf(t, c, "a1")
	clustertest.Apply(t, c, dev.KillHost, "a1")
	if err := os.CopyFS(dir+".old", os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	clustertest.Apply(t, c, dev.ReviveHost, "a1")
	more := clustertest.ShortSamples(32, "second")
	clustertest.PutAll(t, g, more)
	objects = append(objects, more...)
	awaitShards(t, c, "a1 is back", func(id ashlar.ReplicaID) bool { return true })
	touchShards(t, c, "a1")
	before = append(before, replicasOf(t, c, "a1")...)
	clustertest.Apply(t, c, dev.KillHost, "a1")
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(dir+".old", dir); err != nil {
		t.Fatal(err)
	}
	clustertest.Apply(t, c, dev.ReviveHost, "a1")
	awaitShards(t, c, "a1 was set back", func(id ashlar.ReplicaID) bool { return !slices.Contains(before, id) })

	// A directory is gone.
	before = replicasOf(t, c, "b1")
	clustertest.Apply(t, c, dev.KillHost, "b1")
	if err := os.RemoveAll(filepath.Join(cfg.HostDir("b1"), "state", "meta")); err != nil {
		t.Fatal(err)
	}
	clustertest.Apply(t, c, dev.ReviveHost, "b1")
	awaitShards(t, c, "b1 lost its directory", func(id ashlar.ReplicaID) bool { return !slices.Contains(before, id) })
	clustertest.CheckAll(t, g, objects, "after two directories")

	// A host is gone with its disks, and then another one dies.
	clustertest.AwaitWhole(t, c, clustertest.Inspect(c), objects, "before c1 is lost")
	// Only now, because a slow restart above must not mark a host out.
	if _, err := c.Placement().SetOutAfter(t.Context(), 6*time.Second); err != nil {
		t.Fatal(err)
	}
	before = replicasOf(t, c, "c1")
	clustertest.Apply(t, c, dev.KillHost, "c1")
	if err := os.RemoveAll(cfg.HostDir("c1")); err != nil {
		t.Fatal(err)
	}
	awaitShards(t, c, "c1 is lost for good", func(id ashlar.ReplicaID) bool { return !slices.Contains(before, id) })
	if left := replicasOf(t, c, "c1"); len(left) > 0 {
		t.Errorf("the lost host still has replicas %v", left)
	}
	clustertest.Apply(t, c, dev.KillHost, "a2")
	clustertest.CheckAll(t, g, objects, "with a host lost and another one dead")
	ctx, done := clustertest.Bounded(t, clustertest.RequestBound, "PUT bucket")
	_, err := g.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: aws.String("another")})
	done()
	if err != nil {
		t.Errorf("with a host lost and another one dead, no bucket can be made: %v", err)
	}
}

// touchShards writes to every shard that a host holds, until the host has it: a
// copy of before is old only where something was written since.
func touchShards(t *testing.T, c *dev.Cluster, host string) {
	t.Helper()
	ctx, done := clustertest.Bounded(t, clustertest.HealBound, "touching shards")
	defer done()
	m := c.Placement().Map()
	store := client.NewMeta(c.Placement().Map, c.Registry().Shards)
	for i := range m.Shards {
		for _, r := range m.Shards[i].Replicas {
			if m.Host(r.Host).Name != host {
				continue
			}
			shard := ashlar.ShardID(i)
			txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{[]byte("nothing")}}
			if err := store.Commit(ctx, shard, txn); err != nil {
				t.Fatal(err)
			}
			there, err := c.Registry().Shards(r.Host)
			if err != nil {
				t.Fatal(err)
			}
			devtest.Eventually(t, clustertest.HealBound, func() error {
				if _, _, err := there.GetAt(ctx, shard, []byte("nothing"), meta.At{Index: txn.Seen}); !ashlar.Is(err, ashlar.NotFound) {
					return fmt.Errorf("shard %d on %s: %v", i, host, err)
				}
				return nil
			})
		}
	}
}

// replicasOf lists the replicas that the map places on a host.
func replicasOf(t *testing.T, c *dev.Cluster, host string) (ids []ashlar.ReplicaID) {
	m := c.Placement().Map()
	for i := range m.Shards {
		for _, r := range m.Shards[i].Replicas {
			if m.Host(r.Host).Name == host {
				ids = append(ids, r.ID)
			}
		}
	}
	return ids
}

// awaitShards waits until every shard is whole, nothing changes, and all its
// replicas are good.
func awaitShards(t *testing.T, c *dev.Cluster, when string, good func(ashlar.ReplicaID) bool) {
	t.Helper()
	devtest.Eventually(t, 2*time.Minute, func() error {
		shards, err := c.Placement().Shards(t.Context())
		if err != nil {
			return err
		}
		m := c.Placement().Map()
		for i, s := range shards {
			if s.State != "ok" || s.Leader == "" || m.Shards[i].Changing() {
				return fmt.Errorf("%s: shard %+v", when, s)
			}
			if k := slices.IndexFunc(m.Shards[i].Replicas, func(r topology.Replica) bool { return !good(r.ID) }); k >= 0 {
				return fmt.Errorf("%s: shard %d still has replica %d", when, i, m.Shards[i].Replicas[k].ID)
			}
		}
		return nil
	})
}
