//go:build integration

package integrity

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/wire"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/config/devparams"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/operate"
)

// TestGarbage plants what may be freed and what may not: uploads that were never
// committed beside objects, versions, an open upload, and a trash row that names
// what lives. The first go, everything else stays, and `ashlar gc` says why.
func TestGarbage(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Disks, cfg.Members, cfg.TrashGrace = 2, 1, 2*time.Second
	c := clustertest.StartOne(t, cfg)
	g := clustertest.S3Client(t, c.S3(), cfg)
	in := clustertest.Inspect(c)
	clustertest.MakeBucket(t, g)
	objects := clustertest.Samples(41, "live")
	clustertest.PutAll(t, g, objects)
	old := versionsOf(t, g)
	part := openUpload(t, g)
	var planted []clustertest.StripeAt
	for i, size := range []int{4097, 3 << 20, devparams.StripeBytes + 77} {
		planted = append(planted, plant(t, in, fmt.Sprint("nobody/", i), size)...)
	}
	planted = append(planted, plant(t, in, objects[5].Key, 100_000)...) // under the key of an object that lives

	explained := explain(t, in, c, planted[0].ID.String())
	if len(explained.Why) != 1 || !strings.HasPrefix(explained.Why[0].What, "nothing refers") || explained.Key != "nobody/0" {
		t.Errorf("an orphan is explained by %+v", explained)
	}

	// The grace period is short only from here on, so that it overtakes no upload and no check above.
	c.Close()
	cfg.MissingPeriod, cfg.OrphanGrace = time.Second, 4*time.Second
	c = clustertest.StartOne(t, cfg)
	g, in = clustertest.S3Client(t, c.S3(), cfg), clustertest.Inspect(c)
	throwLive(t, in, objects[6].Key)
	devtest.Eventually(t, clustertest.HealBound, func() error {
		left := 0
		for _, s := range planted {
			for _, has := range in.Ask(t.Context(), s.Stripe).Has {
				if has != "no" {
					left++
				}
			}
		}
		status := clustertest.GarbageOf(t, c)
		freed, held := uint64(0), uint64(0)
		for _, h := range status.Hosts {
			freed, held = freed+h.Freed, held+h.TrashHeld
		}
		if left > 0 || freed != uint64(len(planted)) || held == 0 {
			return fmt.Errorf("%d pieces of orphans are left, %d of %d stripes freed, %d trash rows held", left, freed, len(planted), held)
		}
		return nil
	})
	clustertest.CheckAll(t, g, objects, "after the orphans went")
	checkVersions(t, g, old)
	part(t, g)
	for _, k := range []string{objects[5].Key, "versioned", "parts"} {
		if h := explain(t, in, c, clustertest.BucketName+"/"+k); len(h.Why) == 0 {
			t.Errorf("%s: nothing holds it", k)
		}
	}
	if h := explain(t, in, c, clustertest.BucketName+"/"+objects[6].Key); len(h.Why) != 2 {
		t.Errorf("a key with a version and a trash row: %+v", h)
	}
	out, err := exec.Command(devtest.Program(t), "gc", "status", "--dir", cfg.Dir).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "ORPHANS FREED") {
		t.Errorf("ashlar gc status: %v\n%s", err, out)
	}
	t.Logf("\n%s", out)
	out, err = exec.Command(devtest.Program(t), "gc", "explain", "--dir", cfg.Dir, clustertest.BucketName+"/versioned").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "older version") {
		t.Errorf("ashlar gc explain: %v\n%s", err, out)
	}
	t.Logf("\n%s", out)
}

// plant stores a body as a coordinator would and commits nothing.
func plant(t *testing.T, in *clustertest.Inspector, key string, size int) (all []clustertest.StripeAt) {
	t.Helper()
	bucket, _, err := in.Extents(t.Context(), "live/0")
	if err != nil {
		t.Fatal(err)
	}
	m := in.Place.Map()
	host, err := in.Registry.Stripes(m.Hosts[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	b := clustertest.Content(41, key, 1, size)
	ext, err := host.WriteStripes(t.Context(), wire.WriteRequest{Bucket: bucket, Key: key, Bytes: int64(size), Epoch: m.Epoch}, bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	for s := range ext.Stripes(bucket, key, 0, ext.Bytes) {
		devtest.Eventually(t, clustertest.HealBound, func() error { // the write has returned at its quorum
			at := in.Ask(t.Context(), s)
			if slices.ContainsFunc(at.Has, func(has string) bool { return has != "yes" }) {
				return errors.New(at.String())
			}
			all = append(all, at)
			return nil
		})
	}
	return all
}

// throwLive puts the extents of an object that lives on the trash.
func throwLive(t *testing.T, in *clustertest.Inspector, key string) {
	t.Helper()
	bucket, extents, err := in.Extents(t.Context(), key)
	if err != nil || len(extents) == 0 {
		t.Fatal(extents, err)
	}
	put, err := trash.Row(trash.Entry{Bucket: bucket, Key: key, Extents: extents, Dropped: time.Now().Add(-time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{put}}
	if err := in.Meta.Commit(t.Context(), 0, txn); err != nil {
		t.Fatal(err)
	}
}

func explain(t *testing.T, in *clustertest.Inspector, c *dev.Cluster, what string) (h operate.Held) {
	t.Helper()
	b, err := c.Ask(t.Context(), operate.GarbageExplain, []string{what})
	if err == nil {
		err = json.Unmarshal(b, &h)
	}
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// versionsOf writes three versions of a key and returns them.
func versionsOf(t *testing.T, g *s3.Client) map[string][]byte {
	t.Helper()
	_, err := g.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{
		Bucket: aws.String(clustertest.BucketName), VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled},
	})
	if err != nil {
		t.Fatal(err)
	}
	all := map[string][]byte{}
	for seq := range 3 {
		b := clustertest.Content(41, "versioned", seq, 300_000)
		out, err := g.PutObject(t.Context(), &s3.PutObjectInput{Bucket: aws.String(clustertest.BucketName), Key: aws.String("versioned"), Body: bytes.NewReader(b)})
		if err != nil {
			t.Fatal(err)
		}
		all[aws.ToString(out.VersionId)] = b
	}
	return all
}

func checkVersions(t *testing.T, g *s3.Client, want map[string][]byte) {
	t.Helper()
	for id, b := range want {
		out, err := g.GetObject(t.Context(), &s3.GetObjectInput{Bucket: aws.String(clustertest.BucketName), Key: aws.String("versioned"), VersionId: &id})
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(out.Body)
		out.Body.Close()
		if err != nil || !bytes.Equal(got, b) {
			t.Errorf("version %s: %v", id, err)
		}
	}
}

// openUpload uploads a part, and returns what completes the upload and reads it.
func openUpload(t *testing.T, g *s3.Client) func(*testing.T, *s3.Client) {
	t.Helper()
	key, b := aws.String("parts"), clustertest.Content(41, "parts", 1, 5<<20)
	up, err := g.CreateMultipartUpload(t.Context(), &s3.CreateMultipartUploadInput{Bucket: aws.String(clustertest.BucketName), Key: key})
	if err != nil {
		t.Fatal(err)
	}
	p, err := g.UploadPart(t.Context(), &s3.UploadPartInput{
		Bucket: aws.String(clustertest.BucketName), Key: key, UploadId: up.UploadId, PartNumber: aws.Int32(7), Body: bytes.NewReader(b),
	})
	if err != nil {
		t.Fatal(err)
	}
	return func(t *testing.T, g *s3.Client) {
		_, err := g.CompleteMultipartUpload(t.Context(), &s3.CompleteMultipartUploadInput{
			Bucket: aws.String(clustertest.BucketName), Key: key, UploadId: up.UploadId,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: aws.Int32(7), ETag: p.ETag}}},
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), clustertest.RequestBound)
		defer cancel()
		if got, err := clustertest.Get(ctx, g, *key, ""); err != nil || !bytes.Equal(got, b) {
			t.Errorf("an upload that was open while orphans went: %v", err)
		}
	}
}
