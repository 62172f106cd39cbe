package clustertest

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/md5"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"

	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/config/devparams"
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

// HTTPStatus returns the HTTP status of a failed request, 0 if there was no response.
func HTTPStatus(err error) int {
	var r *awshttp.ResponseError
	if errors.As(err, &r) {
		return r.HTTPStatusCode()
	}
	return 0
}

// Bounded returns a context for one request, and a function that checks that it ended in time.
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
	sum := sha256.Sum256(fmt.Appendf(nil, "%d/%s/%d", seed, key, seq))
	block, _ := aes.NewCipher(sum[:aes.BlockSize]) // the length is valid
	cipher.NewCTR(block, sum[aes.BlockSize:]).XORKeyStream(b, b)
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
	return samples(seed, prefix, devparams.StripeBytes)
}

// ShortStripeBytes is a length of stripes with which a test moves less data.
const ShortStripeBytes = 1 << 20

// ShortSamples are the Samples for stripes of ShortStripeBytes. They also serve where only the number
// of objects matters.
func ShortSamples(seed uint64, prefix string) []Object {
	return samples(seed, prefix, ShortStripeBytes)
}

// ManySamples are sets of ShortSamples between two sets of Samples.
func ManySamples(sets int, prefix string) (all []Object) {
	for i := range sets {
		set := ShortSamples
		if i == 0 || i == sets-1 {
			set = Samples
		}
		all = append(all, set(uint64(i), fmt.Sprint(prefix, i))...)
	}
	return all
}

func samples(seed uint64, prefix string, stripeBytes int) []Object {
	var all []Object
	for i, size := range []int{0, 1, 4097, devparams.SmallMax, devparams.SmallMax + 1, 777_777, stripeBytes * 3 / 8, stripeBytes, stripeBytes + 123_456} {
		key := fmt.Sprintf("%s/%d", prefix, i)
		all = append(all, Object{key, 1, Content(seed, key, 1, size)})
	}
	return all
}

func Put(ctx context.Context, c *s3.Client, o Object, options ...func(*s3.Options)) error {
	_, err := c.PutObject(ctx, &s3.PutObjectInput{Bucket: aws.String(BucketName), Key: &o.Key, Body: bytes.NewReader(o.Body)}, options...)
	return err
}

// unsignedBody leaves the body out of the signature. It still has its checksum.
func unsignedBody(o *s3.Options) {
	skipHash := func(ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler) (middleware.InitializeOutput, middleware.Metadata, error) {
		return next.HandleInitialize(v4.SetPayloadHash(ctx, "UNSIGNED-PAYLOAD"), in)
	}
	o.APIOptions = append(o.APIOptions, func(stack *middleware.Stack) error {
		return stack.Initialize.Add(middleware.InitializeMiddlewareFunc("unsignedBody", skipHash), middleware.Before)
	})
}

// PutAll stores a test's objects. Unlike Put it does not sign large bodies, which both sides would hash.
func PutAll(t testing.TB, c *s3.Client, objects []Object) {
	t.Helper()
	for _, o := range objects {
		var options []func(*s3.Options)
		if len(o.Body) > ShortStripeBytes {
			options = append(options, unsignedBody)
		}
		ctx, done := Bounded(t, RequestBound, "PUT "+o.Key)
		err := Put(ctx, c, o, options...)
		done()
		if err != nil {
			t.Fatalf("PUT %s of %d bytes: %v", o.Key, len(o.Body), err)
		}
	}
}

func open(ctx context.Context, c *s3.Client, key, byteRange string) (*s3.GetObjectOutput, error) {
	in := &s3.GetObjectInput{Bucket: aws.String(BucketName), Key: &key}
	if byteRange != "" {
		in.Range = &byteRange
	}
	return c.GetObject(ctx, in)
}

// Get reads an entire object.
func Get(ctx context.Context, c *s3.Client, key, byteRange string) ([]byte, error) {
	out, err := open(ctx, c, key, byteRange)
	if err != nil {
		return nil, err
	}
	defer out.Body.Close()
	body := bytes.NewBuffer(make([]byte, 0, aws.ToInt64(out.ContentLength)+bytes.MinRead))
	_, err = body.ReadFrom(out.Body)
	return body.Bytes(), err
}

// compare reads an object in small pieces, and fails unless it is exactly want.
func compare(ctx context.Context, c *s3.Client, key, byteRange string, want []byte) error {
	out, err := open(ctx, c, key, byteRange)
	if err != nil {
		return err
	}
	defer out.Body.Close()
	buf := make([]byte, min(len(want)+1, 128<<10))
	for at := 0; ; {
		n, err := out.Body.Read(buf)
		if !bytes.HasPrefix(want[at:], buf[:n]) {
			return fmt.Errorf("wrong bytes between %d and %d", at, at+n)
		}
		at += n
		if err == io.EOF && at == len(want) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("after %d of %d bytes: %w", at, len(want), err)
		}
	}
}

// CheckAll reads every object, entirely and in ranges.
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
	for _, border := range []int{devparams.StripeBytes, ShortStripeBytes} {
		if len(o.Body) >= border+5 {
			ranges = append(ranges, struct{ off, end int }{border - 5, border + 5})
			break
		}
	}
	for i, r := range ranges {
		spec := ""
		if i > 0 {
			spec = fmt.Sprintf("bytes=%d-%d", r.off, r.end-1)
		}
		ctx, done := Bounded(t, RequestBound, "GET "+o.Key)
		err := compare(ctx, c, o.Key, spec, o.Body[r.off:r.end])
		done()
		if err != nil {
			t.Errorf("%s: GET %s %s of %d bytes: %v", when, o.Key, spec, len(o.Body), err)
		}
	}
}
