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
	// contentMin keeps any two contents different.
	contentMin = 8
)

// Consistent is the property of what clients see.
const Consistent Property = "(h) responses agree with one order of the requests"

type body struct {
	*bytes.Reader
	sum [md5.Size]byte
	// stall, if set, holds the end of the request back after the last byte is stored.
	stall func()
}

func newBody(content []byte) body {
	return body{Reader: bytes.NewReader(content), sum: md5.Sum(content)}
}

func (b body) Bytes() int64      { return b.Size() }
func (b body) Algorithm() string { return "" }

func (b body) Sums() ([16]byte, *store.Checksum) {
	if b.stall != nil {
		b.stall()
	}
	return b.sum, nil
}

func randomContent(r *rand.Rand, size int) []byte {
	content := make([]byte, size)
	for i := range content {
		if i < contentMin || i%7 == 0 {
			content[i] = byte(r.Uint32())
		}
	}
	return content
}

// request sends one random request, or a few that belong together, and waits for the responses.
func (w *world) request(r *rand.Rand) {
	defer w.readFeed()
	g, n := oneOf(r, w.gateways...), r.IntN(20)
	var o *object
	if n >= 8 {
		o = w.acquire(r.Uint32())
	}
	if o != nil {
		defer w.release(o)
	}
	switch {
	case n == 0:
		w.stepUpload(g, r)
	case n == 1:
		_ = w.list(g, 2+r.IntN(8)) // it may fail; what it must not do, list checks
	case n == 8 && r.IntN(3) == 0:
		w.importRace(r, o)
	case n == 8:
		w.race(r, o)
	case n == 2:
		_ = w.write(w.importing(g, r, nil)) // the model keeps both outcomes
	case n == 3:
		w.bulkLoad(g, r)
	case o == nil:
		w.put(r, nil)
	case n == 19 || n > 16 && w.wasImported(o):
		w.removeAndUndo(g, r, o)
	case n == 9:
		w.copy(g, r, o)
	case n < 14:
		_ = w.getVia(g, o) // the same
	default:
		w.alter(g, r, o)
	}
}

// alter overwrites, deletes, tags or locks an object.
func (w *world) alter(g *gateway, r *rand.Rand, o *object) {
	switch r.IntN(3) {
	case 0:
		w.put(r, o)
	case 1:
		w.mark(g, r, o)
	default:
		if !w.deleteLocked(g, r, o) {
			_ = w.deleteVia(g, o) // the model keeps both outcomes
		}
	}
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
		w.watchLocked(err.Error())
	}
	w.result.Counts.Requests[what]++
}

func (w *world) countFor(o *object, method string, err error) {
	w.count(method, err)
	if w.trace != nil {
		w.trace.Debug("SIMULATION: response", "method", method, "key", o.key, "version", o.version, "error", err)
	}
}

// newKey returns a key that no request has named. The caller holds mu.
func (w *world) newKey() string {
	w.model.keys++
	if w.model.keys%4 == 0 {
		return fmt.Sprint(expiringPrefix, w.model.keys)
	}
	return fmt.Sprint("k", w.model.keys)
}

// write is a request that gives a key its content.
type write struct {
	method  string
	content []byte
	// It replaces over, which the caller has acquired. Otherwise it writes key, or a new key.
	over *object
	key  string
	// slow is how much longer than other requests it may take.
	slow time.Duration
	// old says that its pieces may have been stored long before the response.
	old bool
	// contested says that it is an import's, and that other versions of the key may make the store reject it.
	contested bool
	send      func(ctx context.Context, key string) (store.Object, error)
}

// write sends the request, and enters its outcome in the model.
func (w *world) write(req write) error {
	w.mu.Lock()
	o := req.over
	if o == nil || w.shape.Versioned {
		if o != nil && o.version != "" {
			req.key = o.key
		} else if req.key == "" {
			req.key = w.newKey()
		}
		o = w.model.add(req.key)
		defer w.release(o)
	}
	w.model.doubt(o, req.content)
	recoveries, admitted := w.model.recoveries, w.admission()
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(w.ctx, requestTimeout+req.slow)
	defer cancel()
	stored, err := req.send(w.inSession(ctx), o.key)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.countFor(o, req.method, err)
	if err != nil {
		if !req.contested || !importRejected(err) && !errors.Is(err, store.ErrReplicaExists) {
			w.checkWriteError(req.method, o, err)
		}
		if w.shape.Versioned { // without its id the version cannot be asked for
			w.model.remove(o)
		}
		return err
	}
	o.version = stored.Version
	if !w.shape.Versioned {
		o.version = ""
	}
	if w.model.settle(o, recoveries, req.content) {
		w.model.protect(o, stored)
		if !req.old {
			w.checkAcknowledged(o)
		}
		if !req.old && o != req.over {
			admitted(o)
		}
	}
	return nil
}

// put writes a new key, or over an object.
func (w *world) put(r *rand.Rand, over *object) {
	_ = w.putKey(r, write{over: over}) // the model keeps both outcomes
}

// putKey sends a random content to the target of a write.
func (w *world) putKey(r *rand.Rand, req write) error {
	g, encryption := oneOf(r, w.gateways...), w.someEncryption(r)
	req.method, req.content = "PUT", w.someContent(r)
	req.send = func(ctx context.Context, key string) (store.Object, error) {
		return g.PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: account, Encryption: encryption}, newBody(req.content))
	}
	return w.write(req)
}

// copy copies an object to a new key, or onto itself, which may keep its stripes.
func (w *world) copy(g *gateway, r *rand.Rand, source *object) {
	w.mu.Lock()
	live, content, recoveries := source.live(), source.contents[0], w.model.recoveries
	w.mu.Unlock()
	if !live {
		return
	}
	req := &store.CopyRequest{Put: store.PutRequest{Bucket: bucket, Owner: account, Encryption: w.someEncryption(r)}, Replace: true}
	req.Source.Bucket, req.Source.Key, req.Source.Version = bucket, source.key, source.version
	ctx, cancel := w.requestContext()
	defer cancel()
	found, err := g.HeadObject(ctx, bucket, source.key, source.version)
	w.mu.Lock()
	if err != nil {
		w.checkExisting("HEAD", source, err)
	}
	undisturbed := w.model.undisturbed(recoveries)
	w.mu.Unlock()
	req.Found = &found
	if err != nil || !undisturbed {
		return
	}
	copying := write{method: "copy", content: content, send: func(ctx context.Context, key string) (store.Object, error) {
		req.Put.Key = key
		return g.CopyObject(ctx, req)
	}}
	if r.IntN(3) == 0 {
		copying.over, copying.old = source, true
	}
	_ = w.write(copying) // the model keeps both outcomes
}

func (w *world) delete(o *object) error { return w.deleteVia(w.gateways[0], o) }

// deleteVia deletes an object, unless it has a retention in compliance mode.
func (w *world) deleteVia(g *gateway, o *object) (err error) {
	ctx, cancel := w.requestContext()
	defer cancel()
	w.mu.Lock()
	recoveries, lockable, was := w.model.recoveries, o.lockable, o.marks
	w.model.doubt(o, nil)
	w.mu.Unlock()
	if lockable {
		err = w.unlockAndDelete(ctx, g, o, was, recoveries)
	} else {
		_, err = g.DeleteObject(ctx, bucket, o.key, o.version, account, store.Conditions{})
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.countFor(o, "DELETE", err)
	if err == nil {
		w.model.settle(o, recoveries, nil)
	} else if !lockable || !errors.Is(err, store.ErrLocked) {
		w.checkError("DELETE", o, err)
	}
	return err
}

func notFound(err error) bool {
	return errors.Is(err, store.ErrNoSuchKey) || errors.Is(err, store.ErrNoSuchVersion)
}

// fetch returns a version with its content, which is nil after a 404.
func (w *world) fetch(g *gateway, o *object) (found store.Object, content []byte, err error) {
	ctx, cancel := w.requestContext()
	defer cancel()
	w.mu.Lock()
	if o.live() { // the session knows neither failed writes nor expiries
		ctx = w.inSession(ctx)
	}
	w.mu.Unlock()
	if found, err = g.HeadObject(ctx, bucket, o.key, o.version); notFound(err) {
		return found, nil, nil
	} else if err != nil {
		return found, nil, err
	}
	w.checkReferenced(o, found)
	r, err := g.OpenObject(ctx, &found, 0, found.Bytes)
	if err != nil {
		return found, nil, err
	}
	defer r.Close()
	content, err = io.ReadAll(r)
	return found, content, err
}

// checkReferenced requires that the cluster has not deleted the stripes of a row that it serves. This
// also covers the versions whose outcome the model does not know.
func (w *world) checkReferenced(o *object, found store.Object) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range found.Extents {
		for s := range x.Stripes(found.Bucket, o.key, 0, x.Bytes) {
			n := w.countPieces(s, func(d *disk, key segment.Key) bool { return d.pieces[key] != nil || !d.lost[key].IsZero() })
			if n < int(s.Code.K) && !w.dangling[x.Write] {
				w.failLocked(SafeDelete, "%v refers to stripe %v (%v), of which all but %d pieces were deleted", o, s.ID, s.Code, n)
			}
		}
	}
}

// get reads an object and compares the response with the model. A correct 404 is no error.
func (w *world) get(o *object) error { return w.getVia(w.gateways[0], o) }

func (w *world) getVia(g *gateway, o *object) error {
	found, content, err := w.fetch(g, o)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.countFor(o, "GET", err)
	switch {
	case err != nil:
		w.checkError("GET", o, err)
	case !slices.ContainsFunc(o.contents, func(c []byte) bool { return bytes.Equal(c, content) }):
		if content == nil {
			w.failLocked(HonestLoss, "GET %v returns 404, but the object was acknowledged", o)
		}
		w.failLocked(Readable, "GET %v returns %d bytes that it must not have", o, len(content))
	case content != nil:
		w.checkMarks(o, found)
		if savedBytes(found) > 0 {
			w.count(pathCompressedRead, nil)
		}
	}
	return err
}

// checkExisting is checkError for a request that gets a 404 if there is no such object.
func (w *world) checkExisting(method string, o *object, err error) {
	if !notFound(err) || o.live() {
		w.checkError(method, o, err)
	}
}

// checkWriteError is checkError for a request that may name an encryption key that is being removed.
func (w *world) checkWriteError(method string, o *object, err error) {
	if !errors.Is(err, store.ErrNoSuchEncryptionKey) || w.keyring == nil || w.keyring.rotations == 0 {
		w.checkError(method, o, err)
	}
}

// checkError accepts the errors that become a 503, or say that the disks are full or a quota is reached.
func (w *world) checkError(method string, o *object, err error) {
	if path := quotaPath(err); path != "" && w.shape.Metered && method != "DELETE" {
		w.count(path, nil)
		return
	}
	if errors.Is(err, store.ErrQueueFull) {
		w.count(pathQueueFull, nil)
	}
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
	w.administer(n, span)
	for range n {
		own := rand.New(rand.NewPCG(r.Uint64(), 0))
		w.clients.Go(func() {
			_ = ashlar.Sleep(w.ctx, time.Duration(own.Int64N(int64(span)+1)))
			w.request(own)
		})
	}
}
