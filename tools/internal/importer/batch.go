package importer

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"ashlar"
	"ashlar/s3gw/bulk"
	"ashlar/s3gw/s3client"
)

// Small versions travel in bulk writes. That is only a shortcut: one that is not stored this way is
// read again and sent alone, which also yields its error. Its id makes the repetition safe.

const (
	batchesAtOnce = 3
	batchObjects  = 640
	// batchWait is the least that a batch waits for more objects.
	batchWait = 10 * time.Millisecond
	// batchedVersionsMax excludes keys with long histories, whose versions would wait one after the other.
	batchedVersionsMax = 8
	// batchedKeysMax and batchedBytesMax bound what waits for a result.
	batchedKeysMax  = (batchesAtOnce + 1) * batchObjects
	batchedBytesMax = (batchesAtOnce + 1) * bulk.BodyBytesMax
	// Bulk writes pause when the destination is overloaded, and when it or a proxy does not accept them.
	pauseIfBusy, pauseIfRejected = 2 * time.Second, time.Minute
)

var errSendAlone = errors.New("the bulk write did not store it")

// batcher collects the small versions of one walk.
type batcher struct {
	*bucket
	// working has a token for each key that is being worked on, and sending one for each request. A key returns
	// its token while it waits for its batch, so that other keys can fill that.
	working, sending chan struct{}
	memory           *semaphore.Weighted

	mu   sync.Mutex
	open *batch // nil if no batch accepts objects
}

type batch struct {
	objects []bulk.Object
	bytes   int
	done    chan struct{} // closed by the sender of the first object
	results []bulk.Result // nil if the request failed
}

func (b *bucket) newBatcher() *batcher {
	return &batcher{bucket: b, working: make(chan struct{}, b.opt.Parallel), sending: make(chan struct{}, min(batchesAtOnce, b.opt.Parallel)),
		memory: semaphore.NewWeighted(batchedBytesMax)}
}

// accepts reports whether a version should be offered to put. A nil batcher accepts none.
func (q *batcher) accepts(p *pair) bool {
	return q != nil && p.Size >= 0 && p.Size <= bulk.DataBytesMax && time.Now().UnixNano() >= q.bulkPausedUntil.Load()
}

// put stores data in a bulk write. C is the call that would store it alone. Every failure is errSendAlone.
func (q *batcher) put(ctx context.Context, c s3client.Call, data []byte) error {
	o := bulk.Object{Key: c.Key, Query: c.Query.Encode(), Header: c.Header, Data: data}
	size := o.Size()
	if len(o.Header) > bulk.HeadersMax || size > bulk.BodyBytesMax || q.memory.Acquire(ctx, int64(size)) != nil {
		return errSendAlone
	}
	<-q.working
	t, at := q.add(o, size)
	if at == 0 { // the first object's goroutine sends the batch
		q.send(ctx, t)
	}
	<-t.done
	q.memory.Release(int64(size))
	q.working <- struct{}{}
	if t.results == nil || t.results[at].Err() != nil {
		return errSendAlone
	}
	return nil
}

// add adds an object to the open batch, or to a new one if that is full, and returns its index there.
func (q *batcher) add(o bulk.Object, size int) (t *batch, at int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	t = q.open
	if t == nil || len(t.objects) == batchObjects || t.bytes+size > bulk.BodyBytesMax {
		t = &batch{done: make(chan struct{})}
	}
	q.open = t
	t.objects = append(t.objects, o)
	t.bytes += size
	return t, len(t.objects) - 1
}

// send sends a batch. That stays open to more objects until a request may start.
func (q *batcher) send(ctx context.Context, t *batch) {
	defer close(t.done)
	_ = ashlar.Sleep(ctx, batchWait) // the request fails if ctx has ended
	q.sending <- struct{}{}
	defer func() { <-q.sending }()
	q.mu.Lock()
	if q.open == t {
		q.open = nil
	}
	q.mu.Unlock()
	results, err := bulk.Put(ctx, &q.to.Client, q.name, t.objects)
	t.objects, t.results = nil, results
	if s3client.Transient(err) || slices.ContainsFunc(results, func(r bulk.Result) bool { return r.Status >= 500 }) {
		q.bulkPausedUntil.Store(time.Now().Add(pauseIfBusy).UnixNano())
	} else if err != nil {
		q.bulkPausedUntil.Store(time.Now().Add(pauseIfRejected).UnixNano())
	}
}
