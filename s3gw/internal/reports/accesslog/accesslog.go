// Package accesslog gathers the access logs of buckets, in the format of S3's server access log.
//
// Each request that got as far as its bucket adds a line. The lines of one bucket and day form a batch
// in memory, which is delivered as one object when it is large or old enough. A batch that cannot be stored
// now is kept for the next round; one that its destination does not permit is dropped.
//
// The log is best effort, as on AWS, because no request waits for it: a gateway that is killed loses the
// lines of its last AgeMax, and lines that do not fit into its memory are counted. Problem reports both
// such lines and a destination that keeps failing.
package accesslog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar"
	"ashlar/internal/parallel"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// Setting is the name under which a bucket stores its logging configuration. It is part of the format
// of the metadata.
const Setting = "logging"

// ErrUnwanted says that the logging has ended and its destination was deleted. That is no problem to report.
var ErrUnwanted = fmt.Errorf("the logging has ended: %w", store.ErrNoSuchBucket)

const (
	// bytesMax bounds all batches together. One whose delivery has failed grows only while all have less
	// than half of that, so that a failing destination costs other buckets no line. Up to batchBytes it may
	// use another quarter, so that one that fails for long leaves space for the short failures of others.
	bytesMax = 32 << 20
	// A batch is due when it has batchBytes, when its first line has waited for AgeMax, or when all
	// batches together have crowdedBytes.
	batchBytes   = 1 << 20
	crowdedBytes = bytesMax / 4
	AgeMax       = 30 * time.Second
	// checkEvery is how often Run looks for batches that are due, and how long one rests after a failure.
	checkEvery       = 5 * time.Second
	deliveriesAtOnce = 16
	// Timeout bounds one delivery, and also all that are left when the gateway stops.
	Timeout = 10 * time.Second
	// Problem names a destination once it has failed for failingAfter, and forgets after reportFor.
	failingAfter = time.Minute
	reportFor    = time.Hour
)

// Config connects a Log. All fields are required.
type Config struct {
	// Deliver stores a bucket's lines of one day, which has the form of time.DateOnly. bucket is its record
	// at the last of them. After a transient error, the lines are delivered again later.
	Deliver func(ctx context.Context, bucket store.Access, day string, lines []byte) error
	// Lost counts the records that are dropped.
	Lost prometheus.Counter
	Now  func() time.Time
	Log  *slog.Logger
}

// Log holds the lines of all buckets until they are delivered.
type Log struct {
	config Config
	grown  chan struct{} // wakes Run after each batchBytes of new lines
	mu     struct {
		sync.Mutex
		batches  map[batchKey]*batch
		bytes    int     // of all batches, including what is being delivered
		added    int     // bytes since Run was last woken
		loss     failure // of any bucket's lines
		failures map[ashlar.BucketID]failure
	}
}

// failure is a series of failed deliveries, or of losses.
type failure struct {
	text        string // of the first, because each change of the report reaches the placement quorum
	first, last time.Time
}

type batchKey struct {
	bucket ashlar.BucketID
	day    string
}

type batch struct {
	bucket  store.Access
	lines   []byte
	records int
	since   time.Time
	sending bool      // a delivery has the first lines
	retry   time.Time // zero unless the last delivery failed
}

// New returns a Log, which needs Run.
func New(config Config) *Log {
	l := &Log{config: config, grown: make(chan struct{}, 1)}
	l.mu.batches, l.mu.failures = map[batchKey]*batch{}, map[ashlar.BucketID]failure{}
	return l
}

// Add adds the line of a request that ended at now, in UTC, or counts it as lost if it does not fit.
func (l *Log) Add(bucket store.Access, line []byte, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	key, limit := batchKey{bucket.ID, now.Format(time.DateOnly)}, bytesMax
	b := l.mu.batches[key]
	switch {
	case b == nil || b.retry.IsZero():
	case len(b.lines) < batchBytes:
		limit = bytesMax / 4 * 3
	default:
		limit = bytesMax / 2
	}
	if l.mu.bytes+len(line) > limit {
		l.config.Lost.Inc()
		l.noteLossLocked(now, "they could not be written in time")
		return
	}
	if b == nil {
		b = &batch{since: now}
		l.mu.batches[key] = b
	}
	if bucket.Rev >= b.bucket.Rev {
		b.bucket = bucket
	}
	b.lines = append(b.lines, line...)
	b.records++
	l.mu.bytes += len(line)
	l.mu.added += len(line)
	if l.mu.added >= batchBytes {
		l.mu.added = 0
		select {
		case l.grown <- struct{}{}:
		default: // Run will wake already
		}
	}
}

// noteLossLocked makes Problem report a loss, even if the next delivery succeeds.
func (l *Log) noteLossLocked(now time.Time, cause string) {
	if now.Sub(l.mu.loss.last) >= reportFor {
		l.mu.loss.text = "lines were dropped in the last hour, because " + cause
	}
	l.mu.loss.last = now
}

// Problem says why lines are lost or do not arrive, or returns an empty string.
func (l *Log) Problem() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, problem := l.config.Now(), ""
	for _, f := range l.mu.failures {
		if f.last.Sub(f.first) >= failingAfter && now.Sub(f.last) < reportFor && (problem == "" || f.text < problem) {
			problem = f.text
		}
	}
	if problem == "" && now.Sub(l.mu.loss.last) < reportFor {
		return l.mu.loss.text
	}
	return problem
}

// take returns copies of the batches that are due, each of which needs settle. isDue runs under the lock.
func (l *Log) take(isDue func(*batch) bool) map[batchKey]batch {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.config.Now()
	maps.DeleteFunc(l.mu.failures, func(_ ashlar.BucketID, f failure) bool { return now.Sub(f.last) >= reportFor })
	due := map[batchKey]batch{}
	for key, b := range l.mu.batches {
		if !b.sending && isDue(b) {
			b.sending, b.since = true, now // no line that follows is older
			due[key] = *b
		}
	}
	return due
}

// Run delivers batches until ctx ends, and then what is left.
func (l *Log) Run(ctx context.Context) {
	ticker := time.NewTicker(checkEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), Timeout)
			defer cancel()
			l.DeliverAll(last)
			if left := l.records(); left > 0 {
				l.config.Log.Warn("s3gw: the gateway stops before it has delivered its access logs", "records", left)
			}
			return
		case <-ticker.C:
			ticker.Reset(ashlar.PollPause(ctx, checkEvery))
		case <-l.grown:
		}
		l.DeliverDue(ctx)
	}
}

func (l *Log) records() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range l.mu.batches {
		n += b.records
	}
	return n
}

// DeliverDue delivers the batches that are due.
func (l *Log) DeliverDue(ctx context.Context) {
	now := l.config.Now()
	l.deliver(ctx, l.take(func(b *batch) bool {
		if !b.retry.IsZero() {
			return !now.Before(b.retry)
		}
		return len(b.lines) >= batchBytes || now.Sub(b.since) >= AgeMax || l.mu.bytes >= crowdedBytes
	}))
}

// DeliverAll delivers every batch.
func (l *Log) DeliverAll(ctx context.Context) {
	l.deliver(ctx, l.take(func(*batch) bool { return true }))
}

// DeliverBucket delivers the batches of one bucket.
func (l *Log) DeliverBucket(ctx context.Context, name s3.Bucket) {
	l.deliver(ctx, l.take(func(b *batch) bool { return b.bucket.Name == string(name) }))
}

func (l *Log) deliver(ctx context.Context, batches map[batchKey]batch) {
	parallel.Each(deliveriesAtOnce, maps.All(batches), func(key batchKey, b batch) {
		delivering, cancel := context.WithTimeout(ctx, Timeout)
		defer cancel()
		err := l.config.Deliver(delivering, b.bucket, key.day, b.lines)
		again := err != nil && (delivering.Err() != nil || transient(err))
		if err != nil && !again {
			l.config.Lost.Add(float64(b.records))
			l.config.Log.Warn("s3gw: an access log cannot be delivered", "bucket", b.bucket.Name, "records", b.records, "error", err)
		}
		l.settle(key, &b, err, again)
	})
}

// transient reports whether the same delivery can succeed without a change of permissions or of the destination.
func transient(err error) bool {
	code := s3.Classify(err).Code
	return code.Status() >= http.StatusInternalServerError || code.Status() == http.StatusConflict || code == s3.QuotaExceeded
}

// settle notes how the delivery of sent has ended, and removes its lines unless they are to be sent again.
func (l *Log) settle(key batchKey, sent *batch, err error, again bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.config.Now()
	if err == nil || errors.Is(err, ErrUnwanted) || s3.Classify(err).Code == s3.ReadOnlySite { // a standby is not meant to keep access logs
		delete(l.mu.failures, key.bucket)
	} else {
		f, known := l.mu.failures[key.bucket]
		if !known {
			f = failure{text: fmt.Sprintf("the lines of the bucket %s cannot be written: %v", sent.bucket.Name, err), first: now}
		}
		f.last = now
		l.mu.failures[key.bucket] = f
		if !again {
			l.noteLossLocked(now, fmt.Sprintf("those of the bucket %s were rejected: %v", sent.bucket.Name, err))
		}
	}
	b := l.mu.batches[key]
	b.sending = false
	if again {
		b.retry = now.Add(checkEvery)
		return
	}
	b.lines, b.records, b.retry = slices.Clone(b.lines[len(sent.lines):]), b.records-sent.records, time.Time{}
	l.mu.bytes -= len(sent.lines)
	if b.records == 0 {
		delete(l.mu.batches, key)
	}
}
