package journalread

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
)

// Options say how Rows works.
type Options struct {
	// TempDir holds the changes while they are sorted; empty is the system's. They are removed at the end.
	TempDir string
	// FS holds TempDir; nil is the operating system's.
	FS vfs.FS
	// SkipGaps applies the changes after gaps too. The result is newer, but is no state that the
	// shard ever had.
	SkipGaps bool
}

// Rows calls fn for every row of the shard in the order of their keys, until fn fails. Fn may keep
// the rows, which have no version. One of them is the session row. It gives the shard's next session a
// higher number than any on these disks, so that a later read prefers it.
func (sh *Shard) Rows(ctx context.Context, opt Options, fn func(meta.Row) error) (err error) {
	changes := &sorter{fs: cmp.Or(opt.FS, vfs.Default), runBytes: runBytes}
	changes.dir = changes.fs.PathJoin(cmp.Or(opt.TempDir, os.TempDir()), "journal-"+ashlar.NewID().String())
	defer func() { err = errors.Join(err, changes.close()) }()
	records := sh.records
	if !opt.SkipGaps {
		records = records[:sh.Records]
	}
	if sh.replica != nil {
		if err := sh.replica.addTo(changes); err != nil {
			return err
		}
	}
	if err := sh.sort(ctx, changes, records); err != nil {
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

// sort adds the rows of some records to changes, oldest first, and then the session row.
func (sh *Shard) sort(ctx context.Context, changes *sorter, records []record) error {
	ahead, rows := &readAhead{ctx: ctx}, bufio.NewReader(nil)
	defer ahead.wait()
	for _, r := range records {
		ahead.stripes = append(ahead.stripes, r.stripes...)
	}
	for _, r := range records {
		rows.Reset(&recordReader{name: r.stream, ahead: ahead})
		for {
			key, value, err := journal.ReadRow(rows)
			if err == io.EOF {
				break
			}
			if err == nil {
				err = changes.add(key, value)
			}
			if err != nil {
				return err
			}
		}
	}
	newest := journal.SessionRow(sh.newest)
	return changes.add(newest.Key, newest.Value)
}
