package clustertest

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/dev/internal/devspec"
)

// BucketName is the one bucket of most tests.
const BucketName = "stones"

// S3Client is the AWS SDK on one gateway: it never tries again, and does not
// verify checksums, so that wrong bytes reach the test.
func S3Client(t testing.TB, url string, cfg dev.Config) *s3.Client {
	tr := &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true, ExpectContinueTimeout: time.Second}
	t.Cleanup(tr.CloseIdleConnections)
	return s3.New(s3.Options{
		BaseEndpoint: aws.String(url), Region: "us-east-1", UsePathStyle: true,
		Credentials:      credentials.NewStaticCredentialsProvider(cfg.AccessKey, cfg.SecretKey, ""),
		HTTPClient:       &http.Client{Transport: tr},
		RetryMaxAttempts: 1, ResponseChecksumValidation: aws.ResponseChecksumValidationWhenRequired,
	})
}

// HTTPStatus returns the HTTP status of a failed request, 0 if none was answered.
func HTTPStatus(err error) int {
	var r *awshttp.ResponseError
	if errors.As(err, &r) {
		return r.HTTPStatusCode()
	}
	return 0
}

// Bounded is a context for one request, and the check that it ended in time.
func Bounded(t testing.TB, bound time.Duration, what string) (context.Context, func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	return ctx, func() {
		t.Helper()
		if ctx.Err() != nil {
			t.Errorf("%s: no end after %v", what, bound)
		}
		cancel()
	}
}

// Content is what an object holds: a function of the seed, the key and the
// number of the write.
func Content(seed uint64, key string, seq, size int) []byte {
	b := make([]byte, size)
	rand.NewChaCha8(sha256.Sum256(fmt.Appendf(nil, "%d/%s/%d", seed, key, seq))).Read(b)
	return b
}

// ETag is the ETag that S3 gives to content uploaded in parts, or in one piece
// for no parts.
func ETag(b []byte, parts []int) string {
	if len(parts) == 0 {
		sum := md5.Sum(b)
		return fmt.Sprintf(`"%x"`, sum)
	}
	all := md5.New()
	for _, n := range parts {
		sum := md5.Sum(b[:n])
		all.Write(sum[:])
		b = b[n:]
	}
	return fmt.Sprintf(`"%s-%d"`, hex.EncodeToString(all.Sum(nil)), len(parts))
}

// MakeBucket makes the bucket, however long the cluster takes to be ready.
func MakeBucket(t testing.TB, c *s3.Client) {
	t.Helper()
	devtest.Eventually(t, time.Minute, func() error {
		_, err := c.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String(BucketName)})
		return err
	})
}

// Object is what a test put and expects back.
type Object struct {
	Key  string
	Seq  int
	Body []byte
}

// Samples are objects of all kinds of size: empty, one byte, copies on both
// sides of the border to erasure coding, one stripe, two stripes.
func Samples(seed uint64, prefix string) []Object {
	var all []Object
	for i, size := range []int{0, 1, 4097, devspec.SmallMax, devspec.SmallMax + 1, 777_777, 3 << 20, devspec.StripeBytes, devspec.StripeBytes + 123_456} {
		key := fmt.Sprintf("%s/%d", prefix, i)
		all = append(all, Object{key, 1, Content(seed, key, 1, size)})
	}
	return all
}

func Put(ctx context.Context, c *s3.Client, o Object) error {
	_, err := c.PutObject(ctx, &s3.PutObjectInput{Bucket: aws.String(BucketName), Key: &o.Key, Body: bytes.NewReader(o.Body)})
	return err
}

func PutAll(t testing.TB, c *s3.Client, objects []Object) {
	t.Helper()
	for _, o := range objects {
		ctx, done := Bounded(t, RequestBound, "PUT "+o.Key)
		err := Put(ctx, c, o)
		done()
		if err != nil {
			t.Fatalf("PUT %s of %d bytes: %v", o.Key, len(o.Body), err)
		}
	}
}

// Get reads an object whole.
func Get(ctx context.Context, c *s3.Client, key, byteRange string) ([]byte, error) {
	in := &s3.GetObjectInput{Bucket: aws.String(BucketName), Key: &key}
	if byteRange != "" {
		in.Range = &byteRange
	}
	out, err := c.GetObject(ctx, in)
	if err != nil {
		return nil, err
	}
	defer out.Body.Close()
	body := bytes.NewBuffer(make([]byte, 0, aws.ToInt64(out.ContentLength)+bytes.MinRead))
	_, err = body.ReadFrom(out.Body)
	return body.Bytes(), err
}

// CheckAll reads every object whole and in ranges.
func CheckAll(t testing.TB, c *s3.Client, objects []Object, when string) {
	t.Helper()
	for _, o := range objects {
		CheckOne(t, c, o, when)
	}
}

func CheckOne(t testing.TB, c *s3.Client, o Object, when string) {
	t.Helper()
	ranges := []struct{ off, end int }{{0, len(o.Body)}} // the first is asked without a Range
	if n := len(o.Body); n > 2 {
		ranges = append(ranges, struct{ off, end int }{n / 3, n/3 + 1}, struct{ off, end int }{n / 2, n},
			struct{ off, end int }{n - 1, n}, struct{ off, end int }{max(0, n/2-70_000), min(n, n/2+70_000)})
	}
	if n := len(o.Body); n > devspec.StripeBytes {
		ranges = append(ranges, struct{ off, end int }{devspec.StripeBytes - 5, devspec.StripeBytes + 5})
	}
	for i, r := range ranges {
		spec := ""
		if i > 0 {
			spec = fmt.Sprintf("bytes=%d-%d", r.off, r.end-1)
		}
		ctx, done := Bounded(t, RequestBound, "GET "+o.Key)
		b, err := Get(ctx, c, o.Key, spec)
		done()
		if err != nil {
			t.Errorf("%s: GET %s %s of %d bytes: %v", when, o.Key, spec, len(o.Body), err)
		} else if !bytes.Equal(b, o.Body[r.off:r.end]) {
			t.Errorf("%s: GET %s %s: %d wrong bytes", when, o.Key, spec, len(b))
		}
	}
}
