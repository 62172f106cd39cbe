//go:build integration

package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/daemon/meta/backup"
	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestRestoreReportsFreedObjects restores the row of an object whose pieces were freed after the backup.
func TestRestoreReportsFreedObjects(t *testing.T) {
	integrationtest.Slow(t, "waits for the trash and for a data check")
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.MissingAfter = clustertest.MissingSoon
	cfg.Disks, cfg.Members, cfg.TrashGrace = 1, 1, time.Second
	c := clustertest.StartOne(t, cfg)
	client := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, client)
	objects := []clustertest.Object{{Key: "freed", Body: []byte("one")}, {Key: "kept", Body: []byte("two")}}
	clustertest.PutAll(t, client, objects)
	inspector := clustertest.Inspect(c)
	clustertest.AwaitWhole(t, c, inspector, objects, "written")
	stripes, err := inspector.Locate(t.Context(), "freed")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "backup")
	file, err := os.Create(path)
	if err == nil {
		_, err = backup.Create(t.Context(), backup.Cluster{Maps: c.Placement().Map, Dial: c.Registry().Shards}, file)
	}
	_, deleted := client.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: aws.String(clustertest.BucketName), Key: aws.String("freed")})
	if err := errors.Join(err, file.Close(), deleted); err != nil {
		t.Fatal(err)
	}
	devtest.Eventually(t, clustertest.HealBound, func() error {
		if now := inspector.Ask(t.Context(), stripes[0].Stripe); slices.ContainsFunc(now.Has, func(has string) bool { return has != "no" }) {
			return errors.New(now.String())
		}
		return nil
	})
	c.Close()
	err = os.RemoveAll(filepath.Join(cfg.Dir, "placement"))
	if err == nil {
		c, err = dev.Start(t.Context(), cfg, dev.Options{Restore: path})
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	clustertest.AwaitStatus(t, c, func(st health.Status) bool {
		return len(st.UnreadableObjects) == 1 && strings.HasSuffix(st.UnreadableObjects[0], "/freed")
	})
}
