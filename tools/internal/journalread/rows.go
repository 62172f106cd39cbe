package journalread

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
)

const batchBytes = ashlar.MiB

// Options say how Rows works.
type Options struct {
	// TempDir takes the changes while they are sorted; empty is the system's. They are removed at the end.
	TempDir string
	// FS holds TempDir; nil is the operating system's.
	FS vfs.FS
	// SkipGaps applies the changes after gaps too. The result is newer, but is no state that the
	// shard ever had.
	SkipGaps bool
}

// Rows calls fn for every row of the shard in the order of their keys, until fn fails. Fn may keep
// the rows, which have no version. One of them, of journal.RowKind, makes the next journal of the
// shard outrank everything on these disks.
func (sh *Shard) Rows(ctx context.Context, opt Options, fn func(meta.Row) error) (err error) {
	opt.FS = cmp.Or(opt.FS, vfs.Default)
	dir := opt.FS.PathJoin(cmp.Or(opt.TempDir, os.TempDir()), "journal-"+ashlar.NewID().String())
	if opt.FS == vfs.Default { // only for this user: the rows are as sensitive as a backup
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	defer func() { err = errors.Join(err, opt.FS.RemoveAll(dir)) }()
	db, err := pebble.Open(dir, &pebble.Options{FS: opt.FS, DisableWAL: true, Logger: quiet{pebble.DefaultLogger}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	records := sh.records
	if !opt.SkipGaps {
		records = records[:sh.Records]
	}
	if err := sh.sort(ctx, db, records); err != nil {
		return err
	}
	return sh.merge(ctx, db, fn)
}

// quiet keeps Pebble's progress out of the output of a command.
type quiet struct{ pebble.Logger }

func (quiet) Infof(string, ...any) {}

// sort stores the last change of each row: nothing for a deletion, else one byte and the value.
func (sh *Shard) sort(ctx context.Context, db *pebble.DB, records []record) error {
	batch, rows := db.NewBatch(), bufio.NewReader(nil)
	defer func() { batch.Close() }()
	put := func(key, value []byte) error {
		if value != nil {
			value = append([]byte{1}, value...)
		}
		if err := batch.Set(key, value, nil); err != nil || batch.Len() < batchBytes {
			return err
		}
		err := errors.Join(batch.Commit(pebble.NoSync), batch.Close())
		batch = db.NewBatch()
		return err
	}
	for _, r := range records {
		rows.Reset(&recordReader{ctx: ctx, name: r.stream, stream: sh.set.streams[r.stream], next: r.first})
		for {
			key, value, err := journal.ReadRow(rows)
			if err == io.EOF {
				break
			}
			if err == nil {
				err = put(key, value)
			}
			if err != nil {
				return err
			}
		}
	}
	newest := journal.SessionRow(sh.newest)
	if err := put(newest.Key, newest.Value); err != nil {
		return err
	}
	return batch.Commit(pebble.NoSync)
}

// merge lays the sorted changes over the checkpoint.
func (sh *Shard) merge(ctx context.Context, db *pebble.DB, fn func(meta.Row) error) (err error) {
	changes, err := db.NewIter(nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, changes.Close()) }()
	more := changes.First()
	for rows := bufio.NewReader(sh.set.extent(ctx, sh.base)); ; {
		key, value, err := journal.ReadRow(rows)
		if err != nil && err != io.EOF {
			return err
		}
		for ; more && (key == nil || bytes.Compare(changes.Key(), key) <= 0); more = changes.Next() {
			if bytes.Equal(changes.Key(), key) {
				value = nil
			}
			change, err := changes.ValueAndErr()
			if err == nil && len(change) > 0 {
				err = fn(meta.Row{Key: bytes.Clone(changes.Key()), Value: bytes.Clone(change[1:])})
			}
			if err != nil {
				return err
			}
		}
		if err := changes.Error(); err != nil || key == nil {
			return err
		}
		if value != nil {
			if err := fn(meta.Row{Key: key, Value: value}); err != nil {
				return err
			}
		}
	}
}
