package auditlog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/store/row"
)

const (
	batchBytes, batchesMax = 2 << 20, 32
	// One unauthenticated failure a second is recorded. It counts once more for each keyBytes of its key.
	keyBytes = 64
	// A gateway removes its marker after markerIdle without requests. One that is not renewed for
	// markerLife is that of a gateway that died.
	markerIdle, markerLife = time.Minute, 2 * time.Minute
)

// marker says that a gateway has records in memory only. If it expires, the log records that.
type marker struct {
	Gateway string    `json:"gateway"`
	Since   time.Time `json:"since"`
	Expires time.Time `json:"expires"`
	Records int64     `json:"records"`
}

func (m *marker) add(records int64, since time.Time) {
	m.Records += records
	if records > 0 && since.Before(m.Since) {
		m.Since = since
	}
}

type batch struct {
	audit.Batch
	lines  []byte
	terms  termSet
	closed bool
	txn    *meta.Txn // set once the object is stored
}

// requests buffers the records of object requests.
type requests struct {
	anonymous *rate.Limiter // of failures
	wake      chan struct{}
	writing   *semaphore.Weighted

	mu      sync.Mutex
	batches []*batch
	spare   []byte
	last    time.Time
	marked  chan struct{} // nil while idle; runRequests closes it after the first attempt to write the marker
}

func (q *requests) init() {
	q.anonymous, q.wake, q.writing = rate.NewLimiter(1, anonymousBurst), make(chan struct{}, 1), semaphore.NewWeighted(1)
}

// active has the marker written, unless it exists.
func (q *requests) active(now time.Time) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.activeLocked(now)
}

func (q *requests) activeLocked(now time.Time) <-chan struct{} {
	q.last = now
	if q.marked == nil {
		q.marked = make(chan struct{})
		signal(q.wake)
	}
	return q.marked
}

// Prepare precedes a request that will be recorded. After an idle minute it waits for the marker,
// so that a crash cannot lose records unnoticed.
func (l *Log) Prepare(now time.Time) {
	if marked := l.requests.active(now); !isClosed(marked) {
		select {
		case <-marked:
		case <-time.After(callTimeout):
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Request records an object request, or counts it as lost. It does not wait.
func (l *Log) Request(r *audit.Record) {
	q := &l.requests
	if r.Account == "" && r.Failed() && !q.anonymous.AllowN(l.Now(), 1+(len(r.Resource)+len(r.Version))/keyBytes) {
		l.lose("failures of "+r.Source, 1)
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.activeLocked(r.Time)
	if n := len(q.batches); n == 0 || q.batches[n-1].closed {
		if n == batchesMax {
			l.lose("requests to "+r.Bucket, 1)
			return
		}
		q.batches, q.spare = append(q.batches, &batch{lines: q.spare, terms: termSet{}}), nil
	}
	b := q.batches[len(q.batches)-1]
	start := len(b.lines)
	b.lines, b.Records = append(r.Append(b.lines), '\n'), b.Records+1
	b.terms.addRequest(r, b.lines[start:])
	widen(&b.Batch, r.Time)
	if len(b.lines) >= batchBytes {
		b.closed = true
		signal(q.wake)
	}
}

// flush stores the full batches, and with all the open one too.
func (l *Log) flush(ctx context.Context, all bool) error {
	q := &l.requests
	if err := q.writing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer q.writing.Release(1)
	q.mu.Lock()
	batches := q.batches
	q.mu.Unlock()
	for i, b := range batches {
		q.mu.Lock()
		closed := b.closed || all
		b.closed = closed
		q.mu.Unlock()
		if !closed {
			break
		}
		if err := l.storeBatch(ctx, b); err != nil {
			return err
		}
		q.mu.Lock()
		batches[i], q.batches, q.spare = nil, q.batches[1:], b.lines[:0]
		q.mu.Unlock()
	}
	return nil
}

// requestsLayout is the time of the first request in the key of an object.
const requestsLayout = "2006/01/02/150405"

func (l *Log) storeBatch(ctx context.Context, b *batch) error {
	if b.txn == nil {
		settings, err := l.Settings(ctx)
		if err != nil {
			return err
		}
		b.Key = fmt.Sprintf("%s%s-%s%s", audit.RequestsPrefix, b.From.Format(requestsLayout), ashlar.NewID(), audit.ObjectSuffix)
		if len(b.terms) <= requestTermsMax {
			b.Index = b.terms.encodeText()
		}
		if err := l.store(ctx, settings, &b.Batch, b.lines); err != nil {
			return err
		}
		b.txn = (&audit.Record{Time: l.Now(), Actor: "ashlar", Via: l.Gateway, Action: audit.ActionBatch, Result: audit.OK, Batch: &b.Batch}).Txn()
	}
	return l.write(ctx, b.txn)
}

// mark renews the marker, or removes it if nothing is in memory and no request came for idleFor.
func (l *Log) mark(ctx context.Context, idleFor time.Duration) (idle bool, err error) {
	q, now := &l.requests, l.Now()
	m := marker{Gateway: l.Gateway, Since: now, Expires: now.Add(markerLife)}
	q.mu.Lock()
	for _, b := range q.batches {
		m.add(int64(b.Records), b.From)
	}
	l.backlog.describe(&m)
	marked := q.marked
	if idle = m.Records == 0 && now.Sub(q.last).Abs() >= idleFor; idle {
		q.marked, q.spare = nil, nil
	}
	q.mu.Unlock()
	key, txn := row.AuditKey(sortMarker, l.Holder[:]), &meta.Txn{}
	if idle {
		txn.Deletes = [][]byte{key}
	} else {
		txn.Puts = []meta.Put{put(key, m)}
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err = l.Bind(meta.Options{Removal: true}).Commit(ctx, 0, txn) // a full store can afford one row per gateway
	if marked != nil && !isClosed(marked) {
		close(marked)
	}
	return idle && err == nil, err
}

func (q *requests) marker() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.marked
}

func (l *Log) runRequests(ctx context.Context) {
	warn := rate.Sometimes{Interval: time.Minute}
	whileBusy(ctx, l.requests.wake, func(due bool) (idle bool) {
		err := l.flush(ctx, due)
		if due || !isClosed(l.requests.marker()) {
			var markErr error
			idle, markErr = l.mark(ctx, markerIdle)
			err = errors.Join(err, markErr)
		}
		if err != nil && ctx.Err() == nil {
			warn.Do(func() { l.Log.Warn("audit records wait in memory", "error", err) })
		}
		return idle
	})
}

// stop writes what is in memory, or at least how much it was.
func (l *Log) stop(ctx context.Context) error {
	flushing, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	q, flushErr := &l.requests, l.flush(flushing, true)
	if err := q.writing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer q.writing.Release(1)
	q.mu.Lock()
	for _, b := range q.batches {
		l.lose("audit bucket not writable", b.Records)
	}
	q.batches = nil
	q.mu.Unlock()
	_, err := l.drain(ctx, 0)
	if err == nil && q.marker() != nil || ashlar.Is(err, ashlar.Full) {
		_, markErr := l.mark(ctx, 0)
		err = errors.Join(err, markErr)
	}
	return errors.Join(flushErr, err)
}
