package replicator

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"ashlar/s3gw/internal/replication/transfer"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// destination keeps copies of versions. If it lacks one, absent is true for the error.
type destination interface {
	// create makes a copy and returns its version id. It does not change the headers.
	create(ctx context.Context, o *store.Object, creation http.Header) (string, error)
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

	meter      transfer.Meter
	transfers  transfers
	uploads    openUploads
	rules      atomic.Pointer[remoteRules]
	encryption atomic.Pointer[remoteEncryption]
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
