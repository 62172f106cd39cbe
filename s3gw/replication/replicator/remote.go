package replicator

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

const (
	partsAtOnce = 4
	// partAttempts is how often a part is tried before the upload is abandoned.
	partAttempts = 6
	abortTimeout = 5 * time.Second
)

// destination keeps copies of versions. If it lacks one, absent is true for the error.
type destination interface {
	// create makes a copy and returns its version id.
	create(ctx context.Context, o *store.Object, rule *replication.Rule) (string, error)
	// update gives a copy the changes to tags and lock that o has had since the delivery.
	update(ctx context.Context, o *store.Object, d store.Delivery) error
	// has looks up a copy, and changes nothing.
	has(ctx context.Context, w witness) (bool, error)
	// remove deletes a copy; with bypass, in spite of a governance retention.
	remove(ctx context.Context, key string, id store.VersionID, copyID string, bypass bool) error
}

// remote is a bucket of a target, with what both kinds of destination share.
type remote struct {
	replication.Remote
	target *Target
	source *store.Store
}

func (r *remote) do(ctx context.Context, q request) (http.Header, error) {
	return r.target.do(ctx, r.Bucket, q)
}

func (r *remote) destination() destination {
	if r.Native {
		return native{r}
	}
	return plain{r}
}

// bypassed reports whether a client has bypassed the version's governance retention, and the
// remote has not got that change yet.
func (r *remote) bypassed(o *store.Object) bool {
	return o.Replication.Bypassed > o.Replication.Delivery(r.ID()).Stamps.Retention
}

func (r *remote) content(ctx context.Context, o *store.Object, off, length uint64) content {
	own := *o // OpenObject keeps the data key in it
	return content{length, func() (io.ReadCloser, error) { return r.source.OpenObject(ctx, &own, off, length) }}
}

// upload sends an object in the parts that it came in, so that it keeps its ETag, and calls
// complete with the list of the parts. sums are their checksums, or nil.
func (r *remote) upload(ctx context.Context, o *store.Object, h http.Header, sums [][]byte, complete func(id string, list content) error) error {
	if sums != nil {
		h.Set("X-Amz-Checksum-Algorithm", o.Checksum.Algorithm)
		h.Set("X-Amz-Checksum-Type", s3.ChecksumType(o.Checksum))
	}
	var started struct {
		ID string `xml:"UploadId"`
	}
	if _, err := r.do(ctx, request{method: http.MethodPost, key: o.Key, query: url.Values{"uploads": {""}}, header: h, document: &started}); err != nil {
		return err
	}
	if started.ID == "" {
		return fmt.Errorf("%s gave no id for an upload", r.target.Endpoint)
	}
	list, err := r.parts(ctx, o, started.ID, sums)
	if err == nil {
		err = complete(started.ID, list)
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_, _ = r.do(ctx, request{method: http.MethodDelete, key: o.Key, query: url.Values{"uploadId": {started.ID}}}) // else it is left to a lifecycle rule
	}
	return err
}

func (r *remote) parts(ctx context.Context, o *store.Object, upload string, sums [][]byte) (content, error) {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(partsAtOnce)
	etags, off := make([]string, len(o.PartBytes)), uint64(0)
	for i, length := range o.PartBytes {
		q := request{
			method: http.MethodPut, key: o.Key, query: url.Values{"uploadId": {upload}, "partNumber": {strconv.Itoa(i + 1)}},
			body: r.content(ctx, o, off, length),
		}
		if off += length; sums != nil {
			q.header = withChecksum(http.Header{}, &store.Checksum{Algorithm: o.Checksum.Algorithm, Value: sums[i]})
		}
		group.Go(func() error {
			return retry(ctx, partAttempts, func() error {
				h, err := r.do(ctx, q)
				etags[i] = s3.CleanETag(h.Get("Etag"))
				return err
			})
		})
	}
	if err := group.Wait(); err != nil {
		return content{}, err
	}
	return document("CompleteMultipartUpload", func(w *s3.Writer) {
		for i, etag := range etags {
			w.Open("Part")
			w.Int("PartNumber", int64(i+1))
			w.Text("ETag", `"`+etag+`"`)
			if sums != nil {
				w.Text(s3.AlgorithmOf(o.Checksum.Algorithm).Element, base64.StdEncoding.EncodeToString(sums[i]))
			}
			w.Close("Part")
		}
	}), nil
}

func document(root string, inner func(*s3.Writer)) content {
	w := &s3.Writer{}
	w.Begin(root)
	inner(w)
	w.Close(root)
	return contentOf(w.B)
}

// retry calls fn until it succeeds or is rejected, with growing pauses.
func retry(ctx context.Context, attempts int, fn func() error) error {
	return s3client.Retry(ctx, attempts, 500*time.Millisecond, func(err error) bool { return !isPermanent(err) }, fn)
}
