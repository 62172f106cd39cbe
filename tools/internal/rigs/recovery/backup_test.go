//go:build integration

package recovery

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	"ashlar/daemon/meta/backup"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/operate"
)

// TestRestoreFromBackup takes a backup while clients write, loses every metadata
// directory and the whole placement quorum, and brings all back over the disks.
func TestRestoreFromBackup(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.MissingAfter = clustertest.MissingSoon
	cfg.Disks, cfg.Members = 2, 3
	cfg.MissingPeriod, cfg.OrphanGrace = time.Second, 4*time.Second
	c := clustertest.StartOne(t, cfg)
	client := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, client)
	objects := clustertest.Samples(41, "saved")
	clustertest.PutAll(t, client, objects)
	heads := headAll(t, client, objects)

	clustertest.PutAll(t, client, []clustertest.Object{{Key: "noise", Seq: 0, Body: []byte("first")}})
	// Somebody writes all the time: whatever was answered before the backup began
	// must be in it.
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			_ = clustertest.Put(ctx, client, clustertest.Object{Key: "noise", Seq: i, Body: []byte{byte(i)}})
		}
	})
	path := filepath.Join(t.TempDir(), "backup")
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	info, err := backup.Create(t.Context(), backup.Cluster{Maps: c.Placement().Map, Dial: c.Registry().Shards}, file)
	stop()
	wg.Wait()
	if err != nil || info.Rows == 0 {
		t.Fatal(err, info.Rows)
	}
	if err := file.Close(); err != nil {
		t.Fatal(err)
	}
	devtest.Eventually(t, time.Minute, func() error { // a busy machine causes elections
		err = c.Placement().Restore(t.Context(), info.ID, ashlar.NewID(), info.Created, info.Map)
		if ashlar.Is(err, ashlar.Unavailable) {
			return err
		}
		return nil
	})
	if !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("restored into a cluster that is not empty: %v", err)
	}
	clustertest.PutAll(t, client, clustertest.ShortSamples(43, "newer"))
	before := c.Placement().Map()
	c.Close()
	damaged(t, path, backup.Visitor{Unlock: backup.WithKey(before.NamesKey())})

	if err := os.RemoveAll(filepath.Join(cfg.Dir, "placement")); err != nil {
		t.Fatal(err)
	}
	for _, h := range c.Config().Layout() {
		if err := os.RemoveAll(filepath.Join(cfg.HostDir(h.Name), "state", "meta")); err != nil {
			t.Fatal(err)
		}
	}
	c, err = dev.Start(t.Context(), cfg, dev.Options{Restore: path})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	after := c.Placement().Map()
	if after.Cluster != before.Cluster || len(after.Disks) != len(before.Disks) || len(after.Hosts) != len(before.Hosts) || after.Epoch <= before.Epoch {
		t.Errorf("restored as cluster %v, %d disks, epoch %d; was %v, %d, %d",
			after.Cluster, len(after.Disks), after.Epoch, before.Cluster, len(before.Disks), before.Epoch)
	}
	client = clustertest.S3Client(t, c.S3(), cfg)
	clustertest.CheckAll(t, client, objects, "after the restore")
	for key, head := range headAll(t, client, objects) {
		if was := heads[key]; aws.ToString(head.ETag) != aws.ToString(was.ETag) || !head.LastModified.Equal(*was.LastModified) ||
			aws.ToInt64(head.ContentLength) != aws.ToInt64(was.ContentLength) {
			t.Errorf("%s: %v, was %v", key, head, was)
		}
	}
	if _, err := clustertest.Get(t.Context(), client, "noise", ""); err != nil {
		t.Errorf("what was written during the backup: %v", err)
	}
	clustertest.PutAll(t, client, clustertest.ShortSamples(42, "later"))
	devtest.AwaitHealthy(t, clustertest.HealBound, c.Status)
	// What was written after the backup has no row: it stays until it is released.
	sums := func() (kept, freed uint64) {
		for _, h := range clustertest.GarbageOf(t, c).Hosts {
			kept, freed = kept+h.Kept, freed+h.Freed
		}
		return kept, freed
	}
	devtest.Eventually(t, clustertest.HealBound, func() error {
		if kept, freed := sums(); kept == 0 || freed != 0 {
			return fmt.Errorf("%d stripes newer than the backup are kept, %d freed", kept, freed)
		}
		return nil
	})
	if _, err := c.Ask(t.Context(), operate.GarbageRelease, nil); err != nil {
		t.Fatal(err)
	}
	devtest.Eventually(t, clustertest.HealBound, func() error {
		if kept, freed := sums(); kept != 0 || freed == 0 {
			return fmt.Errorf("%d stripes are kept after the release, %d freed", kept, freed)
		}
		return nil
	})
	clustertest.CheckAll(t, client, objects, "after the release")
}

// TestRestoreOfABackupFromBeforeMoves loses two disks after the backup, so that the groups
// of its map name other disks than those that have the pieces.
func TestRestoreOfABackupFromBeforeMoves(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.MissingAfter = clustertest.MissingSoon
	cfg.Members, cfg.OutAfter = 1, 10*time.Second
	clustertest.AttachLoops(t, &cfg)
	c := clustertest.StartOne(t, cfg)
	client := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, client)
	objects := clustertest.Samples(44, "moved")
	clustertest.PutAll(t, client, objects)
	path := filepath.Join(t.TempDir(), "backup")
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := backup.Create(t.Context(), backup.Cluster{Maps: c.Placement().Map, Dial: c.Registry().Shards}, file); err != nil {
		t.Fatal(err)
	}
	if err := file.Close(); err != nil {
		t.Fatal(err)
	}
	in := clustertest.Inspect(c)
	for _, victim := range in.DisksOf(t, objects[len(objects)-1].Key)[:2] {
		if err := c.Fault(t.Context(), dev.KillDisk, victim); err != nil {
			t.Fatal(err)
		}
		clustertest.AwaitWhole(t, c, in, objects, victim+" died")
	}
	c.Close()
	if err := os.RemoveAll(filepath.Join(cfg.Dir, "placement")); err != nil {
		t.Fatal(err)
	}
	for _, h := range c.Config().Layout() {
		if err := os.RemoveAll(filepath.Join(cfg.HostDir(h.Name), "state", "meta")); err != nil {
			t.Fatal(err)
		}
	}
	if c, err = dev.Start(t.Context(), cfg, dev.Options{Restore: path}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	client = clustertest.S3Client(t, c.S3(), cfg)
	clustertest.CheckAll(t, client, objects, "after the restore")
	clustertest.AwaitWhole(t, c, clustertest.Inspect(c), objects, "restored")
	clustertest.CheckAll(t, client, objects, "when all is home")
}

// damaged demands that a backup with one bit changed anywhere, or cut short, is
// refused.
func damaged(t *testing.T, path string, v backup.Visitor) {
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := backup.Read(bytes.NewReader(whole), v); err != nil {
		t.Fatal(err)
	}
	for at := 0; at < len(whole); at += 1 + len(whole)/300 {
		bad := bytes.Clone(whole)
		bad[at] ^= 0x10
		if _, err := backup.Read(bytes.NewReader(bad), v); err == nil {
			t.Errorf("a bit at %d of %d is changed and nobody notices", at, len(whole))
		}
		if _, err := backup.Read(bytes.NewReader(whole[:at]), v); err == nil {
			t.Errorf("%d of %d bytes are taken for a backup", at, len(whole))
		}
	}
}

func headAll(t *testing.T, c *s3.Client, objects []clustertest.Object) map[string]*s3.HeadObjectOutput {
	t.Helper()
	heads := map[string]*s3.HeadObjectOutput{}
	for _, o := range objects {
		out, err := c.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: aws.String(clustertest.BucketName), Key: &o.Key})
		if err != nil {
			t.Fatal(err)
		}
		heads[o.Key] = out
	}
	return heads
}
