//go:build integration

package recovery

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/operate"
)

var bucket = aws.String(clustertest.BucketName)

// version is a version or a delete marker that was acknowledged.
type version struct {
	key, id, etag    string
	written, deleted time.Time
	deleting         bool // a delete was sent
}

// history is what clients were told.
type history struct {
	mu       sync.Mutex
	versions []*version
}

type asker interface {
	Ask(context.Context, string, []string) ([]byte, error)
}

// prepare creates a versioned bucket whose writes wait for all pieces, and so survive m lost disks.
func prepare(t *testing.T, cluster asker, c *s3.Client) {
	clustertest.MakeBucket(t, c)
	_, err := c.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: bucket,
		VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}})
	must(t, err)
	_, err = cluster.Ask(t.Context(), operate.BucketAck, []string{*bucket, "all"})
	must(t, err)
}

// step makes request number n: a PUT, a multipart upload, a delete marker or the deletion of a version.
func (h *history) step(ctx context.Context, c *s3.Client, n int) error {
	random := rand.New(rand.NewPCG(1, uint64(n)))
	v := &version{key: fmt.Sprint("key-", random.IntN(20))}
	body := clustertest.Content(1, v.key, n, []int{0, 100, 5000, 300_000}[random.IntN(4)])
	described := map[string]string{"n": strconv.Itoa(n), "size": strconv.Itoa(len(body))}
	switch n % 6 {
	case 3:
		up, err := c.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: bucket, Key: &v.key, Metadata: described, ServerSideEncryption: types.ServerSideEncryptionAes256})
		if err != nil {
			return err
		}
		part, err := c.UploadPart(ctx, &s3.UploadPartInput{Bucket: bucket, Key: &v.key, UploadId: up.UploadId, PartNumber: aws.Int32(1), Body: bytes.NewReader(body)})
		if err != nil {
			return err
		}
		out, err := c.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: bucket, Key: &v.key, UploadId: up.UploadId,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: aws.Int32(1), ETag: part.ETag}}}})
		if err != nil {
			return err
		}
		v.id, v.etag = *out.VersionId, *out.ETag
	case 4:
		out, err := c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: &v.key})
		if err != nil {
			return err
		}
		v.id = *out.VersionId
	case 5:
		return h.deleteOne(ctx, c, random)
	default:
		out, err := c.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: &v.key, Body: bytes.NewReader(body), Metadata: described, ServerSideEncryption: types.ServerSideEncryptionAes256})
		if err != nil {
			return err
		}
		v.id, v.etag = *out.VersionId, *out.ETag
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	v.written, h.versions = time.Now(), append(h.versions, v)
	return nil
}

func (h *history) deleteOne(ctx context.Context, c *s3.Client, random *rand.Rand) error {
	h.mu.Lock()
	v := h.versions[random.IntN(len(h.versions))]
	taken := v.deleting
	v.deleting = true
	h.mu.Unlock()
	if taken {
		return nil
	}
	_, err := c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: &v.key, VersionId: &v.id})
	if err == nil {
		v.deleted = time.Now()
	}
	return err
}

const firstSteps = 36

// fill makes requests of every kind.
func fill(t *testing.T, c *s3.Client) *history {
	h := &history{}
	for n := range firstSteps {
		must(t, h.step(t.Context(), c, n))
	}
	return h
}

// load continues until the returned function is called.
func (h *history) load(t *testing.T, c *s3.Client) (stop func()) {
	const clients = 3
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for i := range clients {
		wg.Go(func() {
			for n := firstSteps + i<<24; ctx.Err() == nil; n++ {
				_ = h.step(ctx, c, n) // only what is acknowledged counts
				time.Sleep(30 * time.Millisecond)
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

// check fails unless everything acknowledged before a time holds, and every version has the right
// bytes. It returns the times of later acknowledgements that do not hold.
func (h *history) check(t *testing.T, c *s3.Client, before time.Time) (lost []time.Time) {
	t.Helper()
	devtest.Eventually(t, patience, func() error {
		_, err := c.ListObjectVersions(t.Context(), &s3.ListObjectVersionsInput{Bucket: bucket})
		return err
	})
	listed := map[string]string{}
	for pages := s3.NewListObjectVersionsPaginator(c, &s3.ListObjectVersionsInput{Bucket: bucket}); pages.HasMorePages(); {
		page, err := pages.NextPage(t.Context())
		must(t, err)
		for _, m := range page.DeleteMarkers {
			listed[*m.Key+*m.VersionId] = ""
		}
		for _, v := range page.Versions {
			listed[*v.Key+*v.VersionId] = *v.ETag
			out, err := c.GetObject(t.Context(), &s3.GetObjectInput{Bucket: bucket, Key: v.Key, VersionId: v.VersionId})
			must(t, err)
			got, err := io.ReadAll(out.Body)
			out.Body.Close()
			n, _ := strconv.Atoi(out.Metadata["n"])
			size, _ := strconv.Atoi(out.Metadata["size"])
			if err != nil || !bytes.Equal(got, clustertest.Content(1, *v.Key, n, size)) || out.ServerSideEncryption != types.ServerSideEncryptionAes256 {
				t.Errorf("%s version %s has wrong bytes or is unencrypted: %v", *v.Key, *v.VersionId, err)
			}
		}
	}
	for _, v := range h.versions {
		var at time.Time
		switch etag, there := listed[v.key+v.id]; {
		case there && etag != v.etag:
			t.Errorf("%s version %s has ETag %s, want %s", v.key, v.id, etag, v.etag)
		case there:
			at = v.deleted
		case !v.deleting:
			at = v.written
		}
		if at.IsZero() {
			continue
		}
		lost = append(lost, at)
		if at.Before(before) {
			t.Errorf("%s version %s: a change that was acknowledged %v before the limit is lost", v.key, v.id, before.Sub(at))
		}
	}
	t.Logf("%d versions were acknowledged, %d are listed, %d changes are lost", len(h.versions), len(listed), len(lost))
	return lost
}
