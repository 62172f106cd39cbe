package search

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

const bucket = "bucket"

// sink forgets the content of objects.
type sink struct{ wire.Stripes }

func (sink) WriteStripes(_ context.Context, _ wire.WriteRequest, r io.Reader) (ashlar.Extent, error) {
	n, err := io.Copy(io.Discard, r)
	code := ashlar.Code{K: 1, M: 2}
	return ashlar.Extent{Write: ashlar.NewWriteID(), Bytes: uint64(n), StripeBytes: ashlar.MiB, SmallMax: 4096, Large: code, Small: code}, err
}

type body struct{ *strings.Reader }

func (b body) Bytes() int64                    { return b.Size() }
func (body) Algorithm() string                 { return "" }
func (body) Sums() ([16]byte, *store.Checksum) { return [16]byte{}, nil }

// scanHook is the key of a function in a context that sees the scans made with it.
type scanHook struct{}

type hooked struct {
	meta.Store
}

func (h *hooked) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if hook, _ := ctx.Value(scanHook{}).(func(*meta.ScanRequest)); hook != nil {
		hook(&req)
	}
	return h.Store.Scan(ctx, shard, req)
}

// rig is a real store with a bucket whose index moves only when a test says so.
type rig struct {
	*store.Store
	t       *testing.T
	cluster *topology.Map
	times   []time.Time // of the PUTs
	feed    *store.Feed
}

func newRig(t *testing.T, slots int) *rig {
	r := &rig{t: t, times: []time.Time{time.Now()}, cluster: &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 4)}}
	r.Store = store.New(&hooked{Store: metatest.NewModel()}, sink{}, func() *topology.Map { return r.cluster }, store.Options{})
	t.Cleanup(r.Close)
	r.must(r.CreateBucketWith(t.Context(), "me", bucket, "", store.BucketOptions{Slots: slots}))
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// rebuild starts a new index.
func (r *rig) rebuild() {
	for _, setting := range [][]byte{nil, []byte("on")} {
		r.must(r.Subscribe(r.t.Context(), bucket, Reader, func(store.Access) ([]byte, error) { return setting, nil }))
	}
	feed, err := r.OpenFeed(r.t.Context(), bucket)
	r.must(err)
	r.feed = feed
}

func (r *rig) put(key string, size int, a store.Attributes) {
	o, err := r.PutObject(r.t.Context(), &store.PutRequest{Bucket: bucket, Key: key, Owner: "me", Attributes: a}, body{strings.NewReader(strings.Repeat("x", size))})
	r.times = append(r.times, o.Modified)
	r.must(err)
}

func (r *rig) subscription(slot int) *store.Subscription {
	sub, err := r.feed.Subscription(r.t.Context(), Reader.Name, slot)
	r.must(err)
	return sub
}

// step is one of a worker that is killed afterwards, and whose pages have that many rows at most.
func (r *rig) step(slot, rows int) bool {
	more, err := step(context.WithValue(r.t.Context(), scanHook{}, func(req *meta.ScanRequest) { req.Limit = min(req.Limit, rows) }), r.subscription(slot))
	r.must(err)
	return more
}

func (r *rig) settle() {
	for slot := range r.feed.Slots() {
		for r.step(slot, meta.ScanRowsMax) {
		}
	}
}

type result struct {
	found []Match
	last  Line
}

func (*result) Flush() error { return nil }

func (r *result) Line(v any) error {
	if r.last = *v.(*Line); r.last.Type == Object {
		r.found = append(r.found, *r.last.Match)
	}
	return nil
}

func parse(query string) (*Request, error) {
	q, err := s3.ParseQuery(query)
	if err != nil {
		return nil, err
	}
	return ParseRequest(q)
}

func (r *rig) search(query string, share bounds, hook func(*meta.ScanRequest)) (*result, error) {
	req, err := parse(query)
	r.must(err)
	got := &result{}
	return got, respond(context.WithValue(r.t.Context(), scanHook{}, hook), r.feed, req, share, got)
}
