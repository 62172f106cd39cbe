package zonebench

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"time"

	"ashlar"
	"ashlar/bench/s3"
	"ashlar/tools/dev"
)

const (
	bucketPath     = "/zones"
	requestTimeout = time.Minute
	// warmups precede the measured requests of an operation. They open its connections and their windows.
	warmups = 4
)

// operation is a row of the result. It uses the objects of its size, which an earlier PUT has stored.
type operation struct {
	name      string
	sizeBytes int
}

const list = "LIST"

var operations = []operation{
	{http.MethodPut, 4 * ashlar.KiB}, {http.MethodHead, 4 * ashlar.KiB}, {http.MethodGet, 4 * ashlar.KiB},
	{http.MethodPut, 512 * ashlar.KiB}, {http.MethodGet, 512 * ashlar.KiB},
	{http.MethodPut, 8 * ashlar.MiB}, {http.MethodGet, 8 * ashlar.MiB},
	{list, 4 * ashlar.KiB}, {http.MethodDelete, 4 * ashlar.KiB},
}

// timing is the outcome of the requests of one operation.
type timing struct {
	first, mean time.Duration
	failed      int
}

type client struct {
	s3      *s3.Client
	options Options
}

// newClient also creates the bucket.
func newClient(ctx context.Context, cluster *dev.Processes, o Options) (*client, error) {
	cfg := cluster.Config()
	conn, err := s3.NewClient(cluster.S3(), cfg.AccessKey, cfg.SecretKey, "us-east-1", requestTimeout)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for {
		_, err := conn.Do(http.MethodPut, bucketPath, "")
		if err == nil {
			return &client{s3: conn, options: o}, nil
		}
		if ashlar.Sleep(ctx, time.Second) != nil { // the shards may have no leaders yet
			conn.Close()
			return nil, fmt.Errorf("create the bucket: %w", err)
		}
	}
}

// measure returns a timing for each of the operations, on objects with the prefix. They are incomplete if ctx ends.
func (c *client) measure(ctx context.Context, prefix string, pause time.Duration) []timing {
	all := make([]timing, len(operations))
	_ = ashlar.Sleep(ctx, settleTime) // the loop sees the end of ctx
	for i, op := range operations {
		t, content := &all[i], make([]byte, op.sizeBytes)
		rand.Read(content)
		for n := 0; n < warmups+c.options.Requests && ashlar.Sleep(ctx, pause) == nil; n++ {
			began := time.Now()
			if err := c.send(op, fmt.Sprint(prefix, op.sizeBytes), n, content); err != nil {
				c.options.Progress(fmt.Sprintf("%s of %s failed: %v", op.name, ashlar.FormatSize(int64(op.sizeBytes)), err))
				t.failed++
			}
			took := time.Since(began)
			if n == 0 {
				t.first = took
			} else if n >= warmups {
				t.mean += took / time.Duration(c.options.Requests)
			}
		}
	}
	return all
}

func (c *client) send(op operation, prefix string, n int, content []byte) (err error) {
	path := fmt.Sprintf("%s/%s-%d", bucketPath, prefix, n)
	switch op.name {
	case http.MethodPut:
		_, err = c.s3.Send(op.name, path, "", content)
	case list:
		_, err = c.s3.Do(http.MethodGet, bucketPath, "list-type=2&prefix="+prefix)
	default:
		_, err = c.s3.Do(op.name, path, "")
	}
	return err
}
