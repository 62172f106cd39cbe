package journalread

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"math"
	"slices"

	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
)

// Options say how Rows works.
type Options struct {
	// TempDir holds the changes while they are sorted; empty is the system's. They are removed at the end.
	TempDir string
	// SkipGaps applies the changes after gaps too. The result is newer, but is no state that the
	// shard ever had.
	SkipGaps bool
	// InGaps, if set, adds the rows that count as written in the gap with an index. It is called for each gap
	// that a change follows, in their order. A nil value deletes the row.
	InGaps func(gap int, add func(key, value []byte) error) error
}

// Rows calls fn for every row of the shard in the order of their keys, until fn fails. Fn may keep
// the rows, which have no version. One of them is the session row. It gives the shard's next session a
// higher number than any on these disks, so that a later read prefers it.
func (sh *Shard) Rows(ctx context.Context, opt Options, fn func(meta.Row) error) (err error) {
	changes := NewSorter(opt)
	defer changes.Close()
	records := sh.records
	if !opt.SkipGaps {
		records = records[:sh.Records]
	}
	if sh.replica != nil {
		if err := sh.replica.addTo(changes); err != nil {
			return err
		}
	}
	if err := sh.sort(ctx, changes, slices.Concat(records, sh.access), opt.InGaps); err != nil {
		return err
	}
	if fn, err = sh.withBucketAccess(ctx, fn); err != nil {
		return err
	}
	withoutLineage := func(r meta.Row) error { // its log indexes mean nothing in a new log
		if isLineage(r.Key) {
			return nil
		}
		return fn(r)
	}
	if sh.base.Kind != journal.Checkpoint { // there is none to merge with: see Set.Changes and Set.After
		return changes.merge(bytes.NewReader(nil), withoutLineage)
	}
	base := sh.set.extent(ctx, sh.base)
	defer base.ahead.wait()
	return changes.merge(base, withoutLineage)
}

// sort adds the rows of some records and of the gaps between them to changes, oldest first, and then the session row.
func (sh *Shard) sort(ctx context.Context, changes Sorter, records []record, inGaps func(int, func(key, value []byte) error) error) error {
	filled := 0
	err := eachChange(ctx, records, func(gaps int, key, value []byte) error {
		for ; inGaps != nil && filled < gaps; filled++ {
			if err := inGaps(filled, changes.Add); err != nil {
				return err
			}
		}
		return changes.Add(key, value)
	})
	if err != nil {
		return err
	}
	newest := journal.SessionRow(sh.newest)
	return changes.Add(newest.Key, newest.Value)
}

// EachChange calls fn for every change that can be read, oldest first, with the number of gaps before it.
// A nil value deletes the row. Fn may keep key and value.
func (sh *Shard) EachChange(ctx context.Context, fn func(gaps int, key, value []byte) error) error {
	return eachChange(ctx, slices.Concat(sh.records, sh.access), fn)
}

func eachChange(ctx context.Context, records []record, fn func(gaps int, key, value []byte) error) error {
	ahead, rows := &readAhead{ctx: ctx}, bufio.NewReader(nil)
	defer ahead.wait()
	for _, r := range records {
		ahead.stripes = append(ahead.stripes, r.stripes...)
	}
	for _, r := range records {
		rows.Reset(&recordReader{name: r.stream, ahead: ahead})
		if err := eachRow(rows, func(row meta.Row) error { return fn(r.gaps, row.Key, row.Value) }); err != nil {
			return err
		}
	}
	return nil
}

// EachBaseRow calls fn for every row of the checkpoint, or of the replica in its place.
func (sh *Shard) EachBaseRow(ctx context.Context, fn func(meta.Row) error) error {
	if sh.replica != nil {
		return sh.replica.Rows(fn)
	}
	if sh.base.Kind != journal.Checkpoint {
		return nil
	}
	base := sh.set.extent(ctx, sh.base)
	defer base.ahead.wait()
	return eachRow(bufio.NewReader(base), fn)
}

// EachWritten calls fn for every row in any readable record, also in those that a checkpoint has replaced. The
// rows of older sessions come first. Fn must not keep a row. It fails only when ctx ends.
func (s *Set) EachWritten(ctx context.Context, fn func(meta.Row)) error {
	see := func(key, value []byte) {
		if value != nil {
			fn(meta.Row{Key: key, Value: value})
		}
	}
	for _, name := range slices.Backward(s.names(func(n journal.Stream) bool { return n.Kind != journal.Map })) {
		if name.Kind == journal.Changes {
			w := &walk{ctx: ctx, sh: &Shard{set: s}, see: see}
			w.scan(name, 0, math.MaxUint64)
			continue
		}
		checkpoint := s.extent(ctx, name)
		err := eachRow(bufio.NewReader(checkpoint), func(r meta.Row) error { // the rows before any damage are verified
			see(r.Key, r.Value)
			return nil
		})
		checkpoint.ahead.wait()
		s.noteMissingKey(err)
	}
	return context.Cause(ctx)
}

func eachRow(rows *bufio.Reader, fn func(meta.Row) error) error {
	for {
		key, value, err := journal.ReadRow(rows)
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = fn(meta.Row{Key: key, Value: value})
		}
		if err != nil {
			return err
		}
	}
}
