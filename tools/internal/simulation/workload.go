package simulation

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"ashlar"
	"ashlar/s3gw/store"
	"ashlar/segment"
)

const (
	bucket         = "simulation"
	account        = "owner"
	requestTimeout = 20 * time.Second
)

// model is what clients were told. world.mu guards it.
type model struct {
	objects []*object
	// stripes has those of the versions that were acknowledged, and that no request may have
	// removed since: these must not be lost.
	stripes map[ashlar.StripeID]*liveStripe
	// written has the content that each piece had when it was first stored.
	written map[segment.Key][]byte
	keys    int
}

func newModel() model {
	return model{stripes: map[ashlar.StripeID]*liveStripe{}, written: map[segment.Key][]byte{}}
}

// object is a key, or one version of a key in a bucket with versioning.
type object struct {
	key, version string
	// contents are what a read may return; nil stands for "no such object". There are several
	// after a request whose outcome is unknown.
	contents [][]byte
	stripes  []*liveStripe
	busy     bool // a request for it is in flight
}

type liveStripe struct {
	ashlar.Stripe
	of    *object
	since time.Time
}

func (o *object) String() string { return bucket + "/" + o.key }

// live reports whether the object certainly exists.
func (o *object) live() bool { return len(o.stripes) > 0 }

func (m *model) protect(o *object, stored store.Object) {
	for _, x := range stored.Extents {
		for s := range x.Stripes(stored.Bucket, o.key, 0, x.Bytes) {
			live := &liveStripe{s, o, time.Now()}
			m.stripes[s.ID], o.stripes = live, append(o.stripes, live)
		}
	}
}

// doubt adds the outcome of a request that is about to be sent.
func (m *model) doubt(o *object, content []byte) {
	for _, s := range o.stripes {
		delete(m.stripes, s.ID)
	}
	o.stripes, o.contents = nil, append(o.contents, content)
}

type body struct {
	*bytes.Reader
	sum [md5.Size]byte
}

func (b body) Bytes() int64                      { return b.Size() }
func (b body) Algorithm() string                 { return "" }
func (b body) Sums() ([16]byte, *store.Checksum) { return b.sum, nil }

// request sends one random request and waits for it.
func (w *world) request(r *rand.Rand) {
	n := r.IntN(10)
	var o *object
	if n >= 5 {
		o = w.acquire(r.Uint32())
	}
	switch {
	case o == nil:
		w.put(r, nil)
		return
	case n < 7:
		_ = w.get(o) // it may fail; what it must not do, get checks
	case n < 8:
		w.put(r, o)
	default:
		_ = w.delete(o) // the model keeps both outcomes
	}
	w.release(o)
}

// acquire returns an object without a request in flight, or nil.
func (w *world) acquire(pick uint32) *object {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.model.objects) == 0 {
		return nil
	}
	o := w.model.objects[int(pick)%len(w.model.objects)]
	if o.busy {
		return nil
	}
	o.busy = true
	return o
}

func (w *world) release(o *object) {
	w.mu.Lock()
	defer w.mu.Unlock()
	o.busy = false
}

func (w *world) count(what string, err error) {
	if err != nil {
		what += " failed"
	}
	w.result.Counts.Requests[what]++
}

// put writes a new key, or over an object.
func (w *world) put(r *rand.Rand, over *object) {
	content := make([]byte, oneOf(r, 1+r.IntN(smallMax), 1+r.IntN(smallMax), stripeBytes, 1+r.IntN(3*stripeBytes), 1+r.IntN(3*stripeBytes)))
	for i := 0; i < len(content); i += 7 {
		content[i] = byte(r.Uint32())
	}
	w.mu.Lock()
	o := over
	if o == nil || w.shape.Versioned {
		w.model.keys++
		o = &object{key: fmt.Sprint("k", w.model.keys), contents: [][]byte{nil}, busy: true}
		if over != nil && over.version != "" {
			o.key = over.key
		}
		w.model.objects = append(w.model.objects, o)
		defer w.release(o)
	}
	w.model.doubt(o, content)
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(w.ctx, requestTimeout)
	defer cancel()
	stored, err := w.s3.PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: o.key, Owner: account}, body{bytes.NewReader(content), md5.Sum(content)})
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count("PUT", err)
	if err != nil {
		w.checkError("PUT", o, err)
		if w.shape.Versioned { // without its id the version cannot be asked for
			w.model.objects = slices.DeleteFunc(w.model.objects, func(x *object) bool { return x == o })
		}
		return
	}
	o.contents, o.version = [][]byte{content}, stored.Version
	w.model.protect(o, stored)
	w.checkAcknowledged(o)
}

func (w *world) delete(o *object) error {
	w.mu.Lock()
	w.model.doubt(o, nil)
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(w.ctx, requestTimeout)
	defer cancel()
	_, err := w.s3.DeleteObject(ctx, bucket, o.key, o.version, account, store.Conditions{})
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count("DELETE", err)
	if err != nil {
		w.checkError("DELETE", o, err)
		return err
	}
	o.contents = [][]byte{nil}
	return nil
}

// get reads an object and compares the response with the model. A correct 404 is no error.
func (w *world) get(o *object) error {
	ctx, cancel := context.WithTimeout(w.ctx, requestTimeout)
	defer cancel()
	var content []byte
	found, err := w.s3.HeadObject(ctx, bucket, o.key, o.version)
	if errors.Is(err, store.ErrNoSuchKey) || errors.Is(err, store.ErrNoSuchVersion) {
		err = nil
	} else if err == nil {
		var r io.ReadCloser
		if r, err = w.s3.OpenObject(ctx, &found, 0, found.Bytes); err == nil {
			content, err = io.ReadAll(r)
			r.Close()
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count("GET", err)
	switch {
	case err != nil:
		w.checkError("GET", o, err)
	case slices.ContainsFunc(o.contents, func(c []byte) bool { return bytes.Equal(c, content) }):
	case content == nil:
		w.failLocked(HonestLoss, "GET %v returns 404, but the object was acknowledged", o)
	default:
		w.failLocked(Readable, "GET %v returns %d bytes that it must not have", o, len(content))
	}
	return err
}

// checkError accepts the errors that become a 503, or say that the disks are full.
func (w *world) checkError(method string, o *object, err error) {
	switch ashlar.KindOf(err) {
	case ashlar.Unavailable, ashlar.Busy, ashlar.Stale, ashlar.Full:
	default:
		if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, store.ErrConflict) {
			w.failLocked(HonestLoss, "%s %v fails with an error that is no 503: %v", method, o, err)
		}
	}
}

// requests sends n requests in the background, at random times within the span.
func (w *world) requests(r *rand.Rand, n int, span time.Duration) {
	for range n {
		own := rand.New(rand.NewPCG(r.Uint64(), 0))
		w.clients.Go(func() {
			sleep(w.ctx, time.Duration(own.Int64N(int64(span)+1)))
			w.request(own)
		})
	}
}
