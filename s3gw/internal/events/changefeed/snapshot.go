package changefeed

import (
	"bytes"
	"container/heap"
	"context"
	"fmt"
	"runtime"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

const (
	// SnapshotRows is how many rows or changes a snapshot reads at once.
	SnapshotRows = 2000
	// undoBytesMax bounds what a snapshot remembers of rows that changed ahead of it. While
	// all of a Store have UndoBytesAll, none gets more than undoBytesMin. undoRowBytes is about
	// what a row costs beside its key and value.
	UndoBytesAll = 1 << 30
	undoBytesMin = 1 << 20
	undoBytesMax = 256 << 20
	undoRowBytes = 100
)

// Snapshot lists the versions of one partition exactly as they were at a cursor: by key, under
// a key the newest first. It holds nothing open in the metadata. It reads the live rows,
// and takes back what the feed says was done to them since.
type Snapshot[T any] struct {
	format     Format[T]
	f          *Feed
	partition  metadb.Partition
	start, end []byte // of the rows still to read; start is nil at the end
	seen       Cursor // the changes up to here are in undo
	// undo holds, by row key, what rows that have changed were at the cursor: nil if absent.
	undo      map[string][]byte
	order     keyHeap // the keys of undo
	undoBytes *atomic.Int64

	at         Cursor
	prefix     string
	successors []*successor[T] // read the rest once the partition has split or moved
}

// Format is how a Snapshot presents versions.
type Format[T any] struct {
	// Describe converts the row of a version.
	Describe func(b *catalog.Bucket, key string, m *row.Object, latest bool) T
	// Key returns the object key of a result of Describe.
	Key func(*T) string
}

// NewSnapshot begins a snapshot of those keys of a partition that have the prefix and are greater than after.
func NewSnapshot[T any](f *Feed, format Format[T], partition int, at Cursor, prefix, after string) *Snapshot[T] {
	pt := f.Bucket.Partition(partition)
	s := &Snapshot[T]{format: format, f: f, partition: pt, at: at, prefix: prefix, seen: at, undo: map[string][]byte{}, start: append(pt.Header(row.KindObject), prefix...)}
	s.undoBytes = new(atomic.Int64)
	runtime.AddCleanup(s, func(left *atomic.Int64) { f.Service.UndoBytes.Add(-left.Load()) }, s.undoBytes) // it need not be read to its end
	s.end = row.Successor(s.start)
	if after != "" && after >= prefix {
		s.start = append(append(pt.Header(row.KindObject), after...), 1)
	}
	return s
}

// Next returns the next versions, at least one, or io.EOF. Those of one key may come in
// several calls. After an error of kind Unavailable it can be called again. Errors:
// ErrCursorGone.
func (s *Snapshot[T]) Next(ctx context.Context) ([]T, error) {
	for s.start != nil {
		list, err := s.page(ctx)
		if err == storeerr.ErrPartitionMoved {
			err = s.handOver(ctx)
		}
		if err != nil || len(list) > 0 {
			return list, storeerr.Wrap("snapshot", s.f.Bucket.Name, err)
		}
	}
	return s.merged(ctx)
}

func (s *Snapshot[T]) page(ctx context.Context) ([]T, error) {
	page, err := s.f.Service.DB.ScanIn(ctx, s.partition, meta.ScanRequest{Start: s.start, End: s.end, Limit: SnapshotRows})
	if err != nil {
		return nil, err
	}
	if err := s.catchUp(ctx); err != nil { // after the scan: it must know every change that the page shows
		return nil, err
	}
	rows := s.takeBack(page)
	list := make([]T, 0, len(rows))
	from, to := s.f.Bucket.KeyRange(s.partition)
	for i := range rows {
		key, suffix, _ := row.UserKey(rows[i].Key)
		if key < from || to != "" && key >= to { // a recovery has left it in the slot, and no listing shows it
			continue
		}
		m, err := rowconv.DecodeObject(&rows[i])
		if err != nil {
			return nil, err
		}
		list = append(list, s.format.Describe(s.f.Bucket, key, m, len(suffix) == 1))
	}
	return list, nil
}

// takeBack merges a page with what undo has in its range, and moves start behind the result.
func (s *Snapshot[T]) takeBack(page meta.ScanPage) []meta.Row {
	rows, live := make([]meta.Row, 0, len(page.Rows)), page.Rows
	for len(s.order) > 0 && (page.Next == nil || s.order[0] < string(page.Next)) {
		key := s.order[0]
		for ; len(live) > 0 && string(live[0].Key) <= key; live = live[1:] {
			if string(live[0].Key) != key {
				rows = append(rows, live[0])
			}
		}
		if len(rows) >= 2*SnapshotRows { // much was deleted
			s.start = []byte(key)
			return rows
		}
		value := s.undo[key]
		if value != nil {
			rows = append(rows, meta.Row{Key: []byte(key), Value: value})
		}
		heap.Pop(&s.order)
		delete(s.undo, key)
		s.account(-undoRowBytes - len(key) - len(value))
	}
	s.start = page.Next
	return append(rows, live...)
}

// catchUp reads the changes that were committed before the call.
func (s *Snapshot[T]) catchUp(ctx context.Context) error {
	for goal := ^uint64(0); s.seen.Seq < goal; {
		changes, last, err := s.f.Read(ctx, s.partition, s.seen, SnapshotRows)
		if err != nil {
			return err
		}
		goal = min(goal, last)
		for _, c := range changes {
			if err := s.note(c); err != nil {
				return err
			}
			s.seen.Seq++
		}
		if own := s.undoBytes.Load(); own > undoBytesMax || own > undoBytesMin && s.f.Service.UndoBytes.Load() > UndoBytesAll {
			return fmt.Errorf("%w: %d MiB of rows changed during the snapshot", storeerr.ErrCursorGone, own>>20)
		}
	}
	return nil
}

// note remembers the rows that a change found, and that the others that it wrote were absent.
func (s *Snapshot[T]) note(c *row.Change) error {
	for _, e := range c.Edits {
		if e.Before != nil {
			e.Before.Format = row.Format
			value, err := proto.Marshal(e.Before)
			if err != nil {
				return err
			}
			s.remember(c.Key, e.Before, e.WasLatest, value)
		}
	}
	for _, e := range c.Edits {
		if e.Same {
			s.remember(c.Key, e.Before, e.Latest, nil)
		} else if e.After != nil {
			s.remember(c.Key, e.After, e.Latest, nil)
		}
	}
	return nil
}

func (s *Snapshot[T]) remember(key string, m *row.Object, latest bool, value []byte) {
	at := s.partition.Object(key)
	if !latest {
		at = s.partition.OldObject(key, row.VersionID(m.Version))
	}
	if _, known := s.undo[string(at)]; known || bytes.Compare(at, s.start) < 0 || bytes.Compare(at, s.end) >= 0 {
		return
	}
	name := string(at)
	s.undo[name] = value
	heap.Push(&s.order, name)
	s.account(undoRowBytes + len(name) + len(value))
}

func (s *Snapshot[T]) account(bytes int) {
	s.undoBytes.Add(int64(bytes))
	s.f.Service.UndoBytes.Add(int64(bytes))
}

type keyHeap []string

func (h keyHeap) Len() int { return len(h) }

func (h keyHeap) Less(i, j int) bool { return h[i] < h[j] }

func (h keyHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

func (h *keyHeap) Push(key any) { *h = append(*h, key.(string)) }

func (h *keyHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
