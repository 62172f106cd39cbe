package auditlog

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
)

// Lines receives a response: records as json.RawMessage, and audit.Control.
type Lines interface {
	Line(any) error
	Flush() error
	// Withholds reports whether the reader must not see an object key.
	Withholds(bucket, key string) (bool, error)
}

// positionEvery keeps the connection of a search that finds nothing alive.
const positionEvery = 5 * time.Second

type reader struct {
	*Log
	audit.Query
	out     Lines
	at, end uint64 // the last record that was read, and the last to read
	moved   uint64 // the last that had left the metadata at the start
	flushed time.Time

	// wanted is nil unless indexes can narrow the query.
	wanted  []term
	indexes indexPages
	// verifying is the index of the block that ends with the record verifyingTo.
	verifying   *block
	verifyingTo uint64
}

// Read writes the records that q selects. They include every change that was acknowledged before the call.
func (l *Log) Read(ctx context.Context, q audit.Query, out Lines) error {
	if l.Shards() == 0 {
		return ashlar.E("audit: read", "", ashlar.Unavailable, nil)
	}
	generation := l.Map().Generation
	l = l.fenced(generation)
	r := &reader{Log: l, Query: q, out: out, flushed: time.Now(), wanted: wantedBy(&q)}
	r.catchUp(ctx)
	if q.Verify { // before the head is read, so that none lies beyond it
		if err := r.anchors(ctx); err != nil {
			return err
		}
	}
	st, err := l.chainAll(ctx, true)
	if err != nil {
		return err
	}
	start, end := st.tail.Value.Expired, st.head.Value.Last
	if q.After > start.Seq {
		start = audit.Link{Seq: q.After}
	}
	if q.Verify && start.Seq > q.After && st.settings.Value.Bucket == "" {
		if err := out.Line(audit.Control{Dropped: start.Seq - q.After}); err != nil {
			return err
		}
	}
	r.end, r.moved = end.Seq, st.tail.Value.Moved
	if err := r.start(start); err != nil {
		return err
	}
	if err := r.blocks(ctx); err != nil {
		return err
	}
	if err := r.readTo(ctx, r.end); err != nil {
		return err
	}
	return out.Line(audit.Control{End: &end, Generation: generation})
}

// catchUp writes what this gateway has in memory. If that fails, the records appear later.
func (r *reader) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
	defer cancel()
	_, _ = r.drain(ctx, lossEvery)
	if r.Requests && r.After == 0 && r.Account == "" { // followers and tenants must not cause an object per call
		_ = r.flush(ctx, true)
	}
}

func (r *reader) anchors(ctx context.Context) error {
	settings, err := r.Settings(ctx)
	if err != nil || settings.Bucket == "" {
		return err
	}
	for key, err := range r.Objects.Locked(ctx, settings.Bucket, audit.LogPrefix) {
		if ashlar.Is(err, ashlar.NotFound) {
			return r.problem("the audit bucket %s is missing", settings.Bucket)
		}
		if link, ok := audit.LinkOfKey(key); ok && link.Seq > r.After {
			err = r.out.Line(audit.Control{Anchor: &link})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) start(after audit.Link) error {
	r.at = after.Seq
	return r.out.Line(audit.Control{Start: &after})
}

func (r *reader) problem(format string, args ...any) error {
	return r.out.Line(audit.Control{Problem: fmt.Sprintf(format, args...)})
}

// readTo reads on to a record, or further if that is in an object.
func (r *reader) readTo(ctx context.Context, seq uint64) (err error) {
	for err == nil && r.at < seq {
		limit := min(seq-r.at, 4*pageRows)
		if r.at < r.moved { // the rows only show where a gap ends
			limit = 1
		}
		err = r.page(ctx, int(limit))
	}
	return err
}

// page reads on from r.at. Records move from rows to objects and then expire, so it looks in that order.
func (r *reader) page(ctx context.Context, limit int) error {
	rows, err := r.after(ctx, sortRecord, r.at, limit)
	if err != nil {
		return err
	}
	if len(rows) == 0 || seqOf(&rows[0]) != r.at+1 {
		objects, err := r.after(ctx, sortObject, r.at, 4*pageRows)
		if err != nil {
			return err
		}
		switch st, err := r.load(ctx); {
		case err != nil:
			return err
		case st.tail.Value.Expired.Seq > r.at:
			return r.start(st.tail.Value.Expired)
		case len(objects) > 0:
			return r.objects(ctx, objects)
		case len(rows) == 0:
			r.at = r.end // the verifier names the gap
		}
	}
	for i := 0; err == nil && i < len(rows); i++ {
		if r.at = seqOf(&rows[i]); r.at <= r.end {
			err = r.record(ctx, rows[i].Value)
		}
	}
	return err
}

func (r *reader) objects(ctx context.Context, rows []meta.Row) error {
	for i := 0; i < len(rows) && r.at < r.end; i++ {
		var row stored[object]
		if err := row.decode(&rows[i]); err != nil {
			return err
		}
		o := &row.Value
		if r.skipsObject(ctx, o) {
			r.at = seqOf(&rows[i])
			if err := r.keepAlive(); err != nil {
				return err
			}
			continue
		}
		lines, expired, err := r.open(ctx, &o.Batch)
		if expired {
			err = r.start(o.Last)
		} else if err == nil && lines != nil && r.Verify {
			err = r.verifyObjectIndex(ctx, o, lines)
		}
		seq := o.Last.Seq - uint64(o.Records)
		for line := range bytes.Lines(lines) {
			seq++
			if err == nil && seq > r.at && seq <= r.end {
				r.at = seq
				err = r.record(ctx, line)
			}
		}
		r.at = seqOf(&rows[i])
		if err != nil {
			return err
		}
	}
	return nil
}

// open returns the lines of an object, or none if they are of another period, have expired or were reported as a problem.
func (r *reader) open(ctx context.Context, b *audit.Batch) (lines []byte, expired bool, err error) {
	if !r.Overlaps(b.From, b.To) {
		return nil, false, nil
	}
	switch lines, err = r.fetch(ctx, b); {
	case ashlar.Is(err, ashlar.NotFound) && r.Now().After(b.LockedUntil):
		return nil, true, nil
	case ashlar.Is(err, ashlar.NotFound):
		err = r.problem("the object %s is missing from the audit bucket", b.Key)
	case ashlar.Is(err, ashlar.Corrupt):
		err = r.problem("the object %s in the audit bucket was changed", b.Key)
	}
	return lines, false, err
}

func (r *reader) record(ctx context.Context, line []byte) (err error) {
	rec := parse(line)
	switch {
	case rec == nil:
		return r.problem("record %d is unreadable", r.at)
	case r.Matches(rec):
		err = r.out.Line(json.RawMessage(line))
	}
	if err == nil && r.at <= r.verifyingTo && !slices.Equal(r.verifying[(r.at-1)%blockRecords], termsInBlock(rec)) {
		err = r.problem("the index disagrees with record %d", r.at)
	}
	if err == nil && rec.Batch != nil && (r.Requests || r.Verify) {
		err = r.batch(ctx, rec.Batch)
	}
	if err != nil {
		return err
	}
	return r.keepAlive()
}

func (r *reader) keepAlive() error {
	if time.Since(r.flushed) < positionEvery {
		return nil
	}
	r.flushed = time.Now()
	if err := r.out.Line(audit.Control{Position: r.at}); err != nil {
		return err
	}
	return r.out.Flush()
}

func (r *reader) batch(ctx context.Context, b *audit.Batch) error {
	terms, indexed := termsOfBatch(b)
	if indexed && r.wanted != nil && !hasAny(terms, r.wanted) {
		return nil
	}
	lines, _, err := r.open(ctx, b)
	if err == nil && lines != nil && indexed && r.Verify && b.Index != indexOfRequests(lines) {
		err = r.problem("the index in record %d disagrees with the object %s", r.at, b.Key)
	}
	for line := range bytes.Lines(lines) {
		if err == nil && r.Requests {
			err = r.request(line)
		}
	}
	return err
}

func (r *reader) request(line []byte) error {
	var rec audit.Record
	if err := json.Unmarshal(line, &rec); err != nil || !r.Matches(&rec) {
		return err
	}
	switch withheld, err := r.out.Withholds(rec.Bucket, rec.Resource); {
	case err != nil, withheld && r.Prefix != "":
		return err
	case withheld:
		rec.Resource, rec.Details = "", map[string]string{"Key": "withheld"}
		line = rec.Append(nil)
	}
	return r.out.Line(json.RawMessage(line))
}
