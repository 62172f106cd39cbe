// Package accesslog gathers the access logs of buckets, in the format of S3's server access log.
//
// Each request that got as far as its bucket adds a line. The lines of one bucket and day form a batch
// in memory, which is delivered as one object when it is large or old enough. A batch that the cluster
// cannot store now is kept for the next round; one that its destination rejects is dropped.
//
// The log is best effort, as on AWS: a gateway that crashes loses what it had gathered, and lines that
// do not fit into its memory are only counted.
package accesslog

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// Setting is the name under which a bucket stores its logging configuration. It is part of the format
// of the metadata.
const Setting = "logging"

const (
	// bytesMax bounds all batches together.
	bytesMax = 16 << 20
	// A batch is due when it has batchBytes, or when its first line has waited for AgeMax.
	batchBytes = 1 << 20
	AgeMax     = 5 * time.Minute
	// checkEvery is how often Run looks for batches that are due.
	checkEvery = 5 * time.Second
	// Timeout bounds one delivery, and also all that are left when the gateway stops.
	Timeout = 10 * time.Second
)

// Config connects a Log. All fields are required.
type Config struct {
	// Deliver stores a bucket's lines of one day, which has the form of time.DateOnly. bucket is its record
	// at the last of them. After an error that S3 reports with a status of 500 or more, the lines are
	// delivered again later.
	Deliver func(ctx context.Context, bucket store.Access, day string, lines []byte) error
	// Lost counts the records that are dropped.
	Lost prometheus.Counter
	Now  func() time.Time
	Log  *slog.Logger
}

// Log holds the lines of all buckets until they are delivered.
type Log struct {
	config Config
	full   chan struct{} // wakes Run when a batch has batchBytes
	mu     struct {
		sync.Mutex
		batches map[batchKey]*batch
		bytes   int
	}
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
}

// New returns a Log, which needs Run.
func New(config Config) *Log {
	l := &Log{config: config, full: make(chan struct{}, 1)}
	l.mu.batches = map[batchKey]*batch{}
	return l
}

// Add adds the line of a request that ended at now, in UTC.
func (l *Log) Add(bucket store.Access, line []byte, now time.Time) {
	l.add(batchKey{bucket.ID, now.Format(time.DateOnly)}, &batch{bucket: bucket, lines: line, records: 1, since: now})
}

// add appends more to the batch under key, or counts it as lost if it does not fit.
func (l *Log) add(key batchKey, more *batch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.bytes+len(more.lines) > bytesMax {
		l.config.Lost.Add(float64(more.records))
		return
	}
	b := l.mu.batches[key]
	if b == nil {
		b = &batch{since: more.since}
		l.mu.batches[key] = b
	}
	if more.bucket.Rev >= b.bucket.Rev {
		b.bucket = more.bucket
	}
	b.lines = append(b.lines, more.lines...)
	b.records += more.records
	l.mu.bytes += len(more.lines)
	if len(b.lines) >= batchBytes {
		select {
		case l.full <- struct{}{}:
		default: // Run will wake already
		}
	}
}

// take removes and returns the batches that are due.
func (l *Log) take(isDue func(*batch) bool) map[batchKey]*batch {
	l.mu.Lock()
	defer l.mu.Unlock()
	due := map[batchKey]*batch{}
	for key, b := range l.mu.batches {
		if isDue(b) {
			due[key] = b
			delete(l.mu.batches, key)
			l.mu.bytes -= len(b.lines)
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
			return
		case <-ticker.C:
			ticker.Reset(ashlar.PollPause(ctx, checkEvery))
		case <-l.full:
		}
		l.DeliverDue(ctx)
	}
}

// DeliverDue delivers the batches that are large or old enough.
func (l *Log) DeliverDue(ctx context.Context) {
	l.deliver(ctx, l.take(func(b *batch) bool { return len(b.lines) >= batchBytes || l.config.Now().Sub(b.since) >= AgeMax }))
}

// DeliverAll delivers every batch.
func (l *Log) DeliverAll(ctx context.Context) {
	l.deliver(ctx, l.take(func(*batch) bool { return true }))
}

// DeliverBucket delivers the batches of one bucket.
func (l *Log) DeliverBucket(ctx context.Context, name s3.Bucket) {
	l.deliver(ctx, l.take(func(b *batch) bool { return b.bucket.Name == string(name) }))
}

func (l *Log) deliver(ctx context.Context, batches map[batchKey]*batch) {
	for key, b := range batches {
		delivering, cancel := context.WithTimeout(ctx, Timeout)
		err := l.config.Deliver(delivering, b.bucket, key.day, b.lines)
		cancel()
		switch {
		case err == nil:
		case ctx.Err() != nil, s3.Classify(err).Code.Status() >= 500: // it may succeed later
			l.add(key, b)
		default:
			l.config.Lost.Add(float64(b.records))
			l.config.Log.Warn("s3gw: an access log cannot be delivered", "bucket", b.bucket.Name, "records", b.records, "error", err)
		}
	}
}
