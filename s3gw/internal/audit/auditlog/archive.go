package auditlog

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store"
)

const (
	// Chained records go to the bucket every archiveEvery, or when they amount to archiveBytes.
	archiveEvery, archiveBytes = time.Minute, 1 << 20
	// objectBytesMax bounds what is read of an object, before and after decompression.
	objectBytesMax = 64 << 20
	// expiryGrace outlasts clock skew, and the lock of a duplicate that a second gateway stored.
	expiryGrace = time.Hour
	// defaultDays is how long the records in the bucket that the log creates are locked.
	defaultDays = 90
)

// object is the row of an object with chained records.
type object struct {
	audit.Batch
	Last     audit.Link `json:"last"`
	IndexRow *indexRow  `json:"index_row,omitempty"`
}

// archive does one step of moving records to the bucket, or of dropping those that have expired.
func (l *Log) archive(ctx context.Context, t *job.Turn, st *state) error {
	settings, tail, now := st.settings.Value, &st.tail.Value, l.Now()
	size := st.head.Value.Bytes - tail.Bytes
	var step func(context.Context, *state) (*meta.Txn, error)
	switch {
	case settings.Bucket == "" && size > l.KeepBytes:
		return l.createBucket(ctx, t)
	case settings.Bucket != "" && st.head.Value.Last.Seq > tail.Moved &&
		(size >= min(archiveBytes, l.KeepBytes) || now.Sub(tail.MovedAt).Abs() >= archiveEvery):
		step = l.move
	case !tail.Expires.IsZero() && now.After(tail.Expires):
		step = l.expire
	default:
		return nil
	}
	if mine, err := t.HoldWith(ctx, l.fence.With(meta.Options{Removal: true})); !mine {
		return job.Skip(err)
	}
	txn, err := step(ctx, st)
	if err == nil {
		err = l.Bind(meta.Options{Removal: true}).Commit(ctx, 0, st.tail.replace(txn, sortTail))
	}
	t.Advanced = err == nil
	return err
}

// createBucket gives a log that has outgrown the metadata an audit bucket, unless the operator names one first.
func (l *Log) createBucket(ctx context.Context, t *job.Turn) error {
	if mine, err := t.HoldWith(ctx, l.fence.With(meta.Options{Removal: true})); !mine {
		return job.Skip(err)
	}
	name, err := l.Objects.Create(ctx)
	if err != nil {
		return fmt.Errorf("cannot create an audit bucket, so the records stay in the metadata: %w", err)
	}
	record := l.notice(audit.ActionBucket, "days", strconv.Itoa(defaultDays))
	record.Bucket = name
	err = l.ChangeSettings(ctx, audit.NewChange(*record), func(s *audit.Settings) error {
		if s.Bucket != "" {
			return job.ErrSkipped
		}
		s.Bucket, s.Days = name, defaultDays
		return nil
	})
	t.Advanced = err == nil
	return err
}

// move takes the oldest records from the metadata to the bucket.
func (l *Log) move(ctx context.Context, st *state) (*meta.Txn, error) {
	tail, txn := &st.tail.Value, &meta.Txn{}
	rows, err := l.after(ctx, sortRecord, tail.Moved, audit.ObjectRecordsMax)
	if err != nil {
		return nil, err
	}
	if len(rows) == 0 {
		return nil, job.ErrSkipped // another gateway was quicker
	}
	var o object
	var lines []byte
	for i := range rows {
		var r audit.Record
		_ = json.Unmarshal(rows[i].Value, &r) // a damaged record is kept as it is, for verify to find
		widen(&o.Batch, r.Time)
		if r.Batch != nil {
			widen(&o.Batch, r.Batch.From)
			widen(&o.Batch, r.Batch.To)
		}
		o.Last, o.Records = audit.Link{Seq: seqOf(&rows[i]), Hash: r.Hash}, o.Records+1
		lines, txn.Deletes = append(append(lines, rows[i].Value...), '\n'), append(txn.Deletes, rows[i].Key)
		tail.Bytes += int64(len(rows[i].Value))
	}
	indexes, err := l.indexesUpTo(ctx, 0, sortBlockIndex, o.Last.Seq)
	if err != nil {
		return nil, err
	}
	txn.Deletes = append(txn.Deletes, indexes...)
	tail.Moved = o.Last.Seq
	o.Key = o.Last.Key()
	if err := l.store(ctx, st.settings.Value, &o.Batch, lines); err != nil {
		return nil, err
	}
	o.IndexRow = l.indexObject(ctx, o.Last.Seq, lines)
	tail.MovedAt = l.Now()
	if tail.Expires.IsZero() {
		tail.Expires = o.LockedUntil.Add(expiryGrace)
	}
	txn.Puts = append(txn.Puts, put(seqKey(sortObject, o.Last.Seq), o))
	return txn, nil
}

func widen(b *audit.Batch, at time.Time) {
	if b.From.IsZero() || at.Before(b.From) {
		b.From = at.UTC().Truncate(time.Millisecond)
	}
	if at.After(b.To) {
		b.To = at.UTC()
	}
}

// expire drops the row of the oldest object once its lock has ended. The object is left to the bucket's lifecycle rules.
func (l *Log) expire(ctx context.Context, st *state) (*meta.Txn, error) {
	tail, txn := &st.tail.Value, &meta.Txn{}
	rows, err := l.after(ctx, sortObject, tail.Expired.Seq, 1)
	tail.Expires = time.Time{}
	if err != nil || len(rows) == 0 {
		return txn, err
	}
	var o stored[object]
	if err := o.decode(&rows[0]); err != nil {
		return nil, err
	}
	until, err := l.Objects.LockedUntil(ctx, &o.Value.Batch) // it may have been extended
	if err != nil && !ashlar.Is(err, ashlar.NotFound) {
		return nil, err
	}
	if until.Before(o.Value.LockedUntil) {
		until = o.Value.LockedUntil
	}
	if tail.Expires = l.Now().Add(min(until.Sub(l.Now()), 24*time.Hour) + expiryGrace); l.Now().After(tail.Expires) {
		tail.Expired, txn.Deletes = o.Value.Last, [][]byte{rows[0].Key}
		l.dropIndex(ctx, &o.Value)
	}
	return txn, nil
}

var compressors = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return w
}}

// store puts lines under b.Key, and completes b.
func (l *Log) store(ctx context.Context, s audit.Settings, b *audit.Batch, lines []byte) error {
	content, w := bytes.NewBuffer(make([]byte, 0, len(lines)/8)), compressors.Get().(*gzip.Writer)
	w.Reset(content)
	_, _ = w.Write(lines) // writing to a buffer cannot fail
	_ = w.Close()
	compressors.Put(w)
	b.Bucket, b.SHA256 = s.Bucket, fmt.Sprintf("%x", sha256.Sum256(content.Bytes()))
	b.LockedUntil = l.Now().UTC().AddDate(0, 0, s.Days).Truncate(time.Second)
	// The object's row is on another shard than the reference to it. The write waits for the journal, so
	// that a recovery cannot keep the reference and lose the object.
	journaled := withOptions(l.Objects, store.CallOptions{Journaled: true})
	ctx, cancel := context.WithTimeout(ctx, objectTimeout)
	defer cancel()
	if err := journaled.Put(ctx, b, content.Bytes()); err != nil {
		return fmt.Errorf("cannot write to the audit bucket %q: %w", s.Bucket, err)
	}
	return nil
}

// fetch returns the lines of an object. The error has kind Corrupt if the object was changed.
func (l *Log) fetch(ctx context.Context, b *audit.Batch) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, objectTimeout)
	defer cancel()
	content, err := l.Objects.Get(ctx, b)
	if err != nil {
		return nil, err
	}
	r, err := gzip.NewReader(bytes.NewReader(content))
	if err != nil || fmt.Sprintf("%x", sha256.Sum256(content)) != b.SHA256 {
		return nil, ashlar.E("audit: read", b.Key, ashlar.Corrupt, errors.New("the object does not match its hash"))
	}
	return io.ReadAll(io.LimitReader(r, objectBytesMax))
}
