// Package dirindex finds rows of shard 0 by a term: buckets by owner, or users by group.
//
//	'e' "index " name 0x00 term 0x00 row   0x01; for a row that is gone, also since when (8 bytes, seconds)
//	'e' "index " name                      the state of the last build, as JSON
//
// An entry is only a hint, so readers check the row that it names. Writers add entries in the row's
// transaction. Versions 1 to 3 did not, so the first build is step 6 of the migrations (see placement/state).
// An index is complete only if it was built since Map.Level last changed. Otherwise readers scan the rows,
// and ask for a build.
// The journal leaves the index out: a recovery or restore also requires a build.
package dirindex

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

const (
	// A search scans firstPageRows before it considers the index, so a small cluster never needs one.
	firstPageRows = 32
	pageRows      = 1000
	readsAtOnce   = 16
	format        = 1
)

// Index covers the rows whose keys begin with Prefix. Set the exported fields first.
type Index struct {
	*job.Runner
	Name   string
	Prefix []byte
	// Terms returns those of a row. They contain no zero byte.
	Terms func(*meta.Row) ([]string, error)
	// Lasting, if set, selects the terms whose entries outlive their row by lastingFor.
	Lasting func(term string) bool

	worker         atomic.Pointer[job.Worker]
	sectionEntries int // for tests; zero: the constant
}

func (x *Index) stateKey() []byte { return row.LeaseKey("index " + x.Name) }

func (x *Index) under(term string) []byte { return append(x.stateKey(), "\x00"+term+"\x00"...) }

func (x *Index) entry(term string, key []byte) []byte { return append(x.under(term), key...) }

func (x *Index) parse(entry []byte) (term string, key []byte) {
	t, key, _ := bytes.Cut(entry[len(x.stateKey())+1:], []byte{0})
	return string(t), key
}

func (x *Index) lasts(term string) bool { return x.Lasting != nil && x.Lasting(term) }

// Update adds to a transaction that the row under key changes its terms.
func (x *Index) Update(txn *meta.Txn, key []byte, before, after []string) {
	for _, term := range before {
		if !slices.Contains(after, term) && !x.lasts(term) {
			txn.Deletes = append(txn.Deletes, x.entry(term, key))
		}
	}
	for _, term := range after {
		if !slices.Contains(before, term) {
			txn.Puts = append(txn.Puts, meta.Put{Key: x.entry(term, key), Value: []byte{format}})
		}
	}
}

// Hint returns the key of a row that has or had a term. Nil does not prove that there is none.
func (x *Index) Hint(ctx context.Context, term string) ([]byte, error) {
	prefix := x.under(term)
	page, err := x.Scan(ctx, 0, meta.ScanRequest{Start: prefix, End: row.Successor(prefix), Limit: 1, KeysOnly: true})
	if err != nil || len(page.Rows) == 0 {
		return nil, err
	}
	return page.Rows[0].Key[len(prefix):], nil
}

// Search passes rows from start up to end to match, in order, until limit of them have matched. It
// may skip those that lack the term. It scans while most rows match, which is cheaper than single reads.
func (x *Index) Search(ctx context.Context, term string, start, end []byte, limit int, match func(*meta.Row) (bool, error)) error {
	for size, asked := min(firstPageRows, limit), false; ; size = min(4*size, pageRows) {
		page, err := x.Scan(ctx, 0, meta.ScanRequest{Start: start, End: end, Limit: size})
		if err != nil {
			return err
		}
		matched, err := offer(page.Rows, limit, match)
		limit, start = limit-matched, page.Next
		if err != nil || limit == 0 || start == nil {
			return err
		}
		if asked || 2*matched >= len(page.Rows) {
			continue
		}
		asked = true
		if complete, err := x.complete(ctx); err != nil {
			return err
		} else if complete {
			return x.follow(ctx, meta.ScanRequest{Start: x.entry(term, start), End: x.entry(term, end)}, limit, match)
		}
	}
}

func offer(rows []meta.Row, limit int, match func(*meta.Row) (bool, error)) (matched int, err error) {
	for i := 0; i < len(rows) && matched < limit && err == nil; i++ {
		var ok bool
		if ok, err = match(&rows[i]); ok {
			matched++
		}
	}
	return matched, err
}

// follow offers the rows that a range of entries names.
func (x *Index) follow(ctx context.Context, entries meta.ScanRequest, limit int, match func(*meta.Row) (bool, error)) error {
	entries.Limit, entries.KeysOnly = min(limit, pageRows), true
	for page, err := range x.Shard(0).Pages(ctx, entries) {
		if err != nil {
			return err
		}
		rows := make([]meta.Row, len(page.Rows))
		reads, reading := errgroup.WithContext(ctx)
		reads.SetLimit(readsAtOnce)
		for i, entry := range page.Rows {
			reads.Go(func() error {
				_, key := x.parse(entry.Key)
				r, err := x.Get(reading, 0, key)
				if r != nil {
					rows[i] = meta.Row{Key: key, Value: r.Value, Version: r.Version}
				}
				return err
			})
		}
		if err := reads.Wait(); err != nil {
			return err
		}
		matched, err := offer(slices.DeleteFunc(rows, func(r meta.Row) bool { return r.Key == nil }), limit, match)
		limit -= matched
		if err != nil || limit == 0 {
			return err
		}
	}
	return nil
}
