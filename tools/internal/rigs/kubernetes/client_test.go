//go:build integration && kubernetes

package kubernetes

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"ashlar/internal/seedtest"
)

const (
	bucket         = "photos"
	requestTimeout = 30 * time.Second
)

// client sends every request once, and remembers the objects below its prefix.
type client struct {
	s3       *minio.Client
	prefix   string
	stored   []int
	requests int
	slowest  time.Duration
}

// connect uses a new connection for each request unless keepAlive is set. Only on a reused one
// would net/http repeat a GET by itself.
func (c *client) connect(t *testing.T, address, accessKey, secret string, keepAlive bool) *client {
	var err error
	c.s3, err = minio.New(address, &minio.Options{Creds: credentials.NewStaticV4(accessKey, secret, ""), Region: "us-east-1", MaxRetries: 1,
		Transport: &http.Transport{DisableKeepAlives: !keepAlive}})
	check(t, err)
	c.prefix = fmt.Sprintf("keep-alive-%v/", keepAlive)
	return c
}

func (c *client) key(n int) string { return fmt.Sprintf("%s%06d", c.prefix, n) }

func (c *client) content(n int) []byte {
	data := make([]byte, n*997%20000)
	if n%50 == 0 {
		data = make([]byte, 1<<20+n)
	}
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(c.key(n)))).Read(data) // never fails
	return data
}

func (c *client) request(t *testing.T, what string, f func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	start := time.Now()
	err := f(ctx)
	took := time.Since(start).Round(time.Millisecond)
	c.requests, c.slowest = c.requests+1, max(c.slowest, took)
	if err != nil {
		t.Errorf("%s: %s failed after %v: %v", start.Format(time.TimeOnly), what, took, err)
	} else if took > 3*time.Second {
		t.Logf("%s: %s took %v", start.Format(time.TimeOnly), what, took)
	}
	return err == nil
}

func (c *client) put(t *testing.T, n int) {
	if c.request(t, "PUT "+c.key(n), func(ctx context.Context) error {
		data := c.content(n)
		_, err := c.s3.PutObject(ctx, bucket, c.key(n), bytes.NewReader(data), int64(len(data)), minio.PutObjectOptions{DisableContentSha256: true})
		return err
	}) {
		c.stored = append(c.stored, n)
	}
}

func (c *client) get(t *testing.T, n int) {
	c.request(t, "GET "+c.key(n), func(ctx context.Context) error {
		body, _, _, err := minio.Core{Client: c.s3}.GetObject(ctx, bucket, c.key(n), minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer body.Close()
		data, err := io.ReadAll(body)
		if err == nil && !bytes.Equal(data, c.content(n)) {
			err = fmt.Errorf("its %d bytes differ", len(data))
		}
		return err
	})
}

// list compares the keys of the objects from stored[from] on.
func (c *client) list(t *testing.T, from int) {
	c.request(t, "LIST "+c.prefix, func(ctx context.Context) error {
		options := minio.ListObjectsOptions{Prefix: c.prefix}
		if from > 0 {
			options.StartAfter = c.key(c.stored[from-1])
		}
		var keys []string
		for o := range c.s3.ListObjectsIter(ctx, bucket, options) {
			if o.Err != nil {
				return o.Err
			}
			keys = append(keys, o.Key)
		}
		if !slices.EqualFunc(keys, c.stored[from:], func(key string, n int) bool { return key == c.key(n) }) {
			return fmt.Errorf("its %d keys are not the %d stored ones", len(keys), len(c.stored[from:]))
		}
		return nil
	})
}

// work sends requests until stop is called.
func (c *client) work(t *testing.T) (stop func()) {
	random := seedtest.Rand(t)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			time.Sleep(400 * time.Millisecond)
			c.put(t, n)
			if len(c.stored) == 0 {
				continue
			}
			i := random.IntN(len(c.stored))
			c.get(t, c.stored[i])
			if n%5 != 4 {
				continue
			}
			c.request(t, "DELETE "+c.key(c.stored[i]), func(ctx context.Context) error {
				return c.s3.RemoveObject(ctx, bucket, c.key(c.stored[i]), minio.RemoveObjectOptions{})
			})
			c.stored = slices.Delete(c.stored, i, i+1)
			c.list(t, max(0, len(c.stored)-10))
		}
	})
	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
		t.Logf("%s: %d requests, the slowest took %v", c.prefix, c.requests, c.slowest)
	}
}

func (c *client) compareAll(t *testing.T) {
	c.list(t, 0)
	for _, n := range c.stored {
		c.get(t, n)
	}
	t.Logf("%s: %d objects compared", c.prefix, len(c.stored))
}
