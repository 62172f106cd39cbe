//go:build integration

package moves

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"ashlar"
	"ashlar/tools/internal/rigs/clustertest"
)

var (
	bucket      = aws.String(clustertest.BucketName)
	customerKey = clustertest.Content(1, "customer", 1, 32)
)

// version is what the client was told of one write.
type version struct {
	key, id, etag string
	modified      time.Time
	seq, size     int
	secret        bool // SSE-C
}

func (v *version) content() []byte { return clustertest.Content(1, v.key, v.seq, v.size) }

func (v *version) encryption() (algorithm, key, sum *string) {
	if !v.secret {
		return nil, nil, nil
	}
	digest := md5.Sum(customerKey)
	return aws.String("AES256"), aws.String(base64.StdEncoding.EncodeToString(customerKey)), aws.String(base64.StdEncoding.EncodeToString(digest[:]))
}

// client remembers every version that it has written. It repeats no request.
type client struct {
	s3       *s3.Client
	requests atomic.Int64
	writes   atomic.Int64

	mu       sync.Mutex
	versions []version
}

func (c *client) newVersion(key string, size int) version {
	seq := int(c.writes.Add(1))
	return version{key: key, seq: seq, size: size, secret: seq%7 == 0}
}

func (c *client) put(ctx context.Context, key string, size int, class types.StorageClass) error {
	v := c.newVersion(key, size)
	in := &s3.PutObjectInput{Bucket: bucket, Key: &key, Body: bytes.NewReader(v.content()), StorageClass: class}
	in.SSECustomerAlgorithm, in.SSECustomerKey, in.SSECustomerKeyMD5 = v.encryption()
	c.requests.Add(1)
	out, err := c.s3.PutObject(ctx, in)
	if err != nil {
		return err
	}
	v.id, v.etag = aws.ToString(out.VersionId), aws.ToString(out.ETag)
	return c.remember(ctx, v)
}

func (c *client) putParts(ctx context.Context, key string) error {
	const first = 5 * ashlar.MiB
	v := c.newVersion(key, first+1234)
	v.secret = false
	up, err := c.s3.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: bucket, Key: &key})
	if err != nil {
		return err
	}
	parts := &types.CompletedMultipartUpload{}
	for i, content := range [][]byte{v.content()[:first], v.content()[first:]} {
		n := aws.Int32(int32(i + 1))
		part, err := c.s3.UploadPart(ctx, &s3.UploadPartInput{Bucket: bucket, Key: &key, UploadId: up.UploadId, PartNumber: n, Body: bytes.NewReader(content)})
		if err != nil {
			return err
		}
		parts.Parts = append(parts.Parts, types.CompletedPart{PartNumber: n, ETag: part.ETag})
	}
	out, err := c.s3.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: bucket, Key: &key, UploadId: up.UploadId, MultipartUpload: parts})
	if err != nil {
		return err
	}
	v.id, v.etag = aws.ToString(out.VersionId), aws.ToString(out.ETag)
	return c.remember(ctx, v)
}

// remember reads a new version for its time.
func (c *client) remember(ctx context.Context, v version) error {
	if err := c.check(ctx, &v); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.versions = append(c.versions, v)
	return nil
}

// check reads a version, and compares its content, ETag and time.
func (c *client) check(ctx context.Context, v *version) error {
	in := &s3.GetObjectInput{Bucket: bucket, Key: &v.key, VersionId: &v.id}
	in.SSECustomerAlgorithm, in.SSECustomerKey, in.SSECustomerKeyMD5 = v.encryption()
	c.requests.Add(1)
	out, err := c.s3.GetObject(ctx, in)
	if err != nil {
		return fmt.Errorf("%+v: %w", *v, err)
	}
	defer out.Body.Close()
	if v.modified.IsZero() {
		v.modified = *out.LastModified
	}
	content, err := io.ReadAll(out.Body)
	if err != nil || !bytes.Equal(content, v.content()) || *out.ETag != v.etag || !out.LastModified.Equal(v.modified) {
		return fmt.Errorf("%+v is now %d bytes with ETag %s of %v: %v", *v, len(content), *out.ETag, out.LastModified, err)
	}
	return nil
}

func (c *client) known() []version {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.versions
}

// list requires that a listing in pages has every version that was written before it began, once.
// It returns their storage classes by version id.
func (c *client) list(ctx context.Context) (map[string]string, error) {
	before, classes := c.known(), map[string]string{}
	pages := s3.NewListObjectVersionsPaginator(c.s3, &s3.ListObjectVersionsInput{Bucket: bucket, MaxKeys: aws.Int32(200)})
	for pages.HasMorePages() {
		c.requests.Add(1)
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, err
		}
		for _, v := range page.Versions {
			if _, twice := classes[*v.VersionId]; twice {
				return nil, fmt.Errorf("%s %s is listed twice", *v.Key, *v.VersionId)
			}
			classes[*v.VersionId] = string(v.StorageClass)
		}
	}
	for _, v := range before {
		if classes[v.id] == "" {
			return nil, fmt.Errorf("%+v is not listed", v)
		}
	}
	return classes, nil
}

func (c *client) checkAll(t *testing.T) {
	t.Helper()
	listed, err := c.list(t.Context())
	for _, v := range c.known() {
		err = errors.Join(err, c.check(t.Context(), &v))
	}
	must(t, err)
	if len(listed) != len(c.known()) {
		t.Fatalf("%d versions are listed, %d were written", len(listed), len(c.known()))
	}
}

func someSize(r *rand.Rand) int {
	return r.IntN([]int{2, 4000, 64 << 10, 64 << 10, 300_000, 300_000, 300_000, 2 * ashlar.MiB}[r.IntN(8)])
}

// load sends requests until stop is called. Each one that fails fails the test.
func (c *client) load(t *testing.T, clients int, pause time.Duration) (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	for n := range clients {
		running.Go(func() {
			for r := rand.New(rand.NewPCG(2, uint64(n))); !stopped.Load(); time.Sleep(pause) {
				if err := c.request(r); err != nil {
					t.Errorf("%s: %v", time.Now().Format(time.StampMilli), err)
				}
			}
		})
	}
	return func() { stopped.Store(true); running.Wait() }
}

func (c *client) request(r *rand.Rand) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), clustertest.RequestBound)
	defer cancel()
	known := c.known()
	old := known[r.IntN(len(known))]
	switch n := r.IntN(20); {
	case n < 3:
		return c.put(ctx, fmt.Sprintf("load/%x", r.Uint32()), someSize(r), "")
	case n < 5:
		return c.put(ctx, old.key, someSize(r), "")
	case n < 6:
		c.requests.Add(1)
		_, err = c.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: &old.key})
	case n < 7:
		_, err = c.list(ctx)
	default:
		err = c.check(ctx, &old)
	}
	return err
}
