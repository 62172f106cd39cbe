// Package auditlog keeps the audit log: it chains committed records, moves them to the locked
// bucket, queues them for notification targets, and reads them back.
//
// Writers only put pending rows, so they never contend. Any gateway chains those, conditionally on
// the head row. Object requests bypass the metadata: each gateway stores them in batches in the
// audit bucket, and the chain has the hash of each batch. The package knows no HTTP and no policies.
//
// All rows but the indexes are JSON, on shard 0. One scan reads 'c' to 'j'.
//
//	'A' 'a'          the names of all audit buckets, present and former
//	'A' 'b'          the last object whose bucket is known to be marked
//	'A' 'c'          settings
//	'A' 'd'          tail: what has left the metadata, and what has expired
//	'A' 'h'          head: the last record
//	'A' 'i' id(16)   a pending record
//	'A' 'j' id(16)   a gateway has records in memory
//	'A' 'k' key      a deleted access key; package directory keeps it, as protobuf
//	'A' 'l' seq(8)   a chained record
//	'A' 's' seq(8)   an object in the audit bucket, by its last record
//
// The indexes (index.go) have their last record and their checksum in the key.
//
//	'A' 'r' seq(8) sum(8)   of a block of chained records
//	'A' 'x' seq(8) sum(8)   of an object, on the shard that the object's row names
package auditlog

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

const (
	sortSettings, sortTail, sortHead   = 'c', 'd', 'h'
	sortMarker, sortRecord, sortObject = 'j', 'l', 's'
	sortBuckets, sortSearched          = 'a', 'b'
	sortBlockIndex, sortObjectIndex    = 'r', 'x'

	format   = 1
	pageRows = 256
	// pollEvery is the interval of the job, and the longest time that object requests stay in memory.
	pollEvery = 10 * time.Second
	// callTimeout bounds what a request, or a gateway that stops, waits for the log.
	callTimeout   = 2 * time.Second
	objectTimeout = time.Minute
)

// Objects is the audit bucket.
type Objects interface {
	// Create returns the name of the bucket that the log has created for itself. The first call creates it.
	Create(ctx context.Context) (string, error)
	// Put stores a locked object, and sets b.Version.
	Put(ctx context.Context, b *audit.Batch, content []byte) error
	// Get and LockedUntil fail with kind NotFound if the version is gone.
	Get(ctx context.Context, b *audit.Batch) ([]byte, error)
	LockedUntil(ctx context.Context, b *audit.Batch) (time.Time, error)
	// Locked lists the keys of the versions that are still locked.
	Locked(ctx context.Context, bucket, prefix string) iter.Seq2[string, error]
}

// Marks finds and marks audit buckets.
type Marks interface {
	// Mark gives a bucket MarkSetting, unless it has it or cannot be an audit bucket.
	Mark(ctx context.Context, bucket string) error
	// Candidates lists the buckets that can be audit buckets.
	Candidates(ctx context.Context) ([]string, error)
	// Recognize reports whether a bucket has the mark, or an object that the log wrote.
	Recognize(ctx context.Context, bucket string) (bool, error)
}

// Quorum has the records of operator commands. See the placement client.
type Quorum interface {
	CollectAudit(ctx context.Context, collected []string) ([][]byte, error)
}

// Config connects a Log.
type Config struct {
	// Queues includes the job runner.
	*notifyqueue.Queues
	Meta    meta.Store
	Objects Objects
	// Marks may be nil.
	Marks Marks
	// Quorum may be nil.
	Quorum  Quorum
	Gateway string
	// Operator is the id of the operator's account.
	Operator string
}

// Log is a gateway's access to the audit log.
type Log struct {
	Config
	// KeepBytes is the size of the records in the metadata at which the log creates an audit bucket.
	KeepBytes int64
	// ShareBytes is what one account may record at once.
	ShareBytes int64
	// Runner is that of the Queues, with the fence.
	*job.Runner
	// fence is zero, except in the result of fenced.
	fence meta.Options
	*shared
}

// shared is what all views of a Log have in common.
type shared struct {
	worker    *job.Worker
	collected time.Time // when the job last asked the quorum
	// catchingUp: the last turn removed records, and more than KeepBytes are left.
	catchingUp bool
	// overflowing: the metadata has twice KeepBytes, so the records do not reach the bucket.
	overflowing atomic.Bool
	// targetFull: the queue of a target is full.
	targetFull atomic.Bool

	shares   shares
	backlog  backlog
	requests requests
	unmarked unmarked
}

// New returns a Log, which needs Run.
func New(c Config) *Log {
	l := &Log{Config: c, KeepBytes: 128 << 20, ShareBytes: shareBytes, Runner: c.Runner, shared: &shared{}}
	l.shares.refills = map[holder]time.Time{}
	l.worker = c.Worker(job.Job{Name: "audit", Turn: l.turn, Shards: 1, Every: pollEvery, Lease: 3 * pollEvery, Yield: true})
	l.backlog.init()
	l.requests.init()
	l.unmarked.found = make(chan struct{})
	return l
}

// fenced returns a view of l whose calls fail after a recovery that ends the generation. That includes
// the calls to the audit bucket.
func (l *Log) fenced(generation uint64) *Log {
	view := *l
	view.fence = meta.Options{Generation: &generation}
	view.Runner = l.View(view.fence, nil)
	view.Meta = meta.Bind(l.Meta, view.fence)
	view.Objects = withOptions(l.Objects, store.CallOptions{Generation: &generation})
	view.Marks = withOptions(l.Marks, store.CallOptions{Generation: &generation})
	return &view
}

// Run works until ctx ends, and then writes what is still in memory.
func (l *Log) Run(ctx context.Context) {
	var all sync.WaitGroup
	all.Go(func() { l.worker.Run(ctx) })
	all.Go(func() { l.protectExisting(ctx) })
	all.Go(func() { l.runBacklog(ctx) })
	all.Go(func() { l.runRequests(ctx) })
	all.Wait()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*callTimeout)
	defer cancel()
	if err := l.stop(ctx); err != nil {
		l.Log.Error("audit records in memory are lost because the gateway stops", "error", err)
	}
}

// chainEvery lets the records of a burst share one transaction.
const chainEvery = 250 * time.Millisecond

func (l *Log) turn(ctx context.Context, t *job.Turn) error {
	catchingUp := l.catchingUp
	l.catchingUp = false
	if l.Shards() == 0 || !catchingUp && ashlar.Sleep(ctx, chainEvery) != nil {
		return job.ErrSkipped
	}
	l = l.fenced(l.Map().Generation)
	collect := time.Since(l.collected) >= pollEvery/2
	if collect {
		l.collected = time.Now()
	}
	st, err := l.chainAll(ctx, collect)
	if err != nil {
		return job.Skip(err)
	}
	l.overflowing.Store(st.head.Value.Bytes-st.tail.Value.Bytes > 2*l.KeepBytes)
	l.checkTargets(ctx, st.settings.Value.Notify)
	_ = l.protect(ctx, st.settings.Value.Bucket) // the next turn tries again
	if err = l.archive(ctx, t, st); conflict(err) {
		return nil
	}
	l.catchingUp = t.Advanced && st.head.Value.Bytes-st.tail.Value.Bytes > l.KeepBytes
	return err
}

func conflict(err error) bool { return errors.As(err, new(*meta.ConditionError)) }

// stored is the value of a row that changes by compare-and-set.
type stored[T any] struct {
	Format  int `json:"format"`
	Value   T   `json:"value"`
	version uint64
}

func (s *stored[T]) decode(r *meta.Row) error {
	err := json.Unmarshal(r.Value, s)
	s.version = r.Version
	if err == nil && s.Format != format {
		err = fmt.Errorf("format %d is of a newer release", s.Format)
	}
	if err != nil {
		return ashlar.E("audit: read", fmt.Sprintf("row %q", r.Key), ashlar.Corrupt, err)
	}
	return nil
}

func put[T any](key []byte, value T) meta.Put {
	b, _ := json.Marshal(stored[T]{Format: format, Value: value}) // fails only beyond the year 9999
	return meta.Put{Key: key, Value: b}
}

// replace makes txn write the value, provided that the row is still as it was read.
func (s *stored[T]) replace(txn *meta.Txn, sort byte) *meta.Txn {
	cond := meta.Cond{Key: row.AuditKey(sort, nil), Kind: meta.CondVersion, Version: s.version}
	if s.version == 0 {
		cond.Kind = meta.CondAbsent
	}
	txn.Conds, txn.Puts = append(txn.Conds, cond), append(txn.Puts, put(cond.Key, s.Value))
	return txn
}

type head struct {
	Last audit.Link `json:"last"`
	// Bytes counts all records that were ever chained.
	Bytes      int64  `json:"bytes"`
	Generation uint64 `json:"generation"`
	// Collected are the ids of the records last taken from the quorum, which may still have them.
	Collected []string `json:"collected"`
	// Notify are the targets as of the last record, so that a target learns of its removal.
	Notify []string `json:"notify"`
}

type tail struct {
	// Expired is the last record that has left the log, and Moved the last that has left the metadata.
	Expired audit.Link `json:"expired"`
	Moved   uint64     `json:"moved"`
	MovedAt time.Time  `json:"moved_at"`
	Bytes   int64      `json:"bytes"`
	// Expires is when to look at the oldest object; zero if there is none.
	Expires time.Time `json:"expires"`
}

type state struct {
	settings         stored[audit.Settings]
	tail             stored[tail]
	head             stored[head]
	pending, markers []meta.Row
	more             bool // records wait beyond those that were read
}

func (l *Log) load(ctx context.Context) (*state, error) {
	page, err := l.Scan(ctx, 0, meta.ScanRequest{Start: row.AuditKey(sortSettings, nil), End: row.AuditKey(sortMarker+1, nil), Limit: 4 * pageRows})
	st := &state{}
	for i := 0; err == nil && i < len(page.Rows); i++ {
		switch r := &page.Rows[i]; r.Key[1] {
		case sortSettings:
			err = st.settings.decode(r)
		case sortTail:
			err = st.tail.decode(r)
		case sortHead:
			err = st.head.decode(r)
		case row.AuditPending:
			st.pending, st.more = append(st.pending, *r), page.Next != nil
		case sortMarker:
			st.markers = append(st.markers, *r)
		}
	}
	return st, err
}

func seqKey(sort byte, seq uint64) []byte { return meta.SequenceKey(row.AuditKey(sort, nil), seq) }

func seqOf(r *meta.Row) uint64 { return binary.BigEndian.Uint64(r.Key[2:]) }

// after reads a page of the records or objects that follow a sequence number.
func (l *Log) after(ctx context.Context, sort byte, seq uint64, limit int) ([]meta.Row, error) {
	page, err := l.Scan(ctx, 0, meta.ScanRequest{Start: seqKey(sort, seq+1), End: row.AuditKey(sort+1, nil), Limit: limit})
	return page.Rows, err
}

// Settings returns the current settings.
func (l *Log) Settings(ctx context.Context) (audit.Settings, error) {
	st, err := l.load(ctx)
	return st.settings.Value, err
}

// ChangeSettings stores what edit makes of the settings, with the record of change, which may be nil. edit
// may run again.
func (l *Log) ChangeSettings(ctx context.Context, change *audit.Change, edit func(*audit.Settings) error) error {
	for {
		st, err := l.chainAll(ctx, false) // earlier records go to the targets that were configured when they happened
		if err == nil {
			err = edit(&st.settings.Value)
		}
		if err == nil && l.Marks != nil && st.settings.Value.Bucket != "" {
			err = l.markAndList(ctx, st.settings.Value.Bucket)
		}
		if err == nil {
			err = l.View(meta.Options{}, change).Commit(ctx, 0, st.settings.replace(&meta.Txn{}, sortSettings))
		}
		if !conflict(err) {
			return err
		}
	}
}
