package recovery

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/meta/journal"
	"ashlar/internal/parallel"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/ui"
)

const (
	// shardsAtOnceMax bounds the memory: a shard in progress holds about 40 MiB.
	shardsAtOnceMax = 64
	progressRows    = 1024
)

// eachShard runs do for n shards in parallel, and returns the first error. A shard that fails does
// not stop the others, whose work the next run then keeps.
func eachShard(ctx context.Context, n int, do func(i int) error) error {
	limit := min(max(2*runtime.GOMAXPROCS(0), 4), shardsAtOnceMax)
	return parallel.Try(limit, n, func(i int) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return do(i)
	})
}

// rows returns the rows that a shard is written with. It counts them, and calls see for each. Changes that
// follow damage are applied too.
func (f *Findings) rows(ctx context.Context, sh *Shard, see func(meta.Row)) backup.Source {
	return func(_ ashlar.ShardID, fn func(meta.Row) error) error {
		sh.Rows = 0
		return sh.withLineage(f.journalRows(ctx, sh.journal))(func(r meta.Row) error {
			if !sh.counts(r) {
				return fn(r)
			}
			sh.Rows++
			if sh.Rows%progressRows == 0 && ctx.Err() != nil {
				return context.Cause(ctx)
			}
			see(r)
			return fn(r)
		})
	}
}

// counts reports whether a row comes from the journal. The report leaves out those that withLineage adds.
func (sh *Shard) counts(r meta.Row) bool {
	return sh.journal != nil && !bytes.Equal(r.Key, journal.LineageKey())
}

// withLineage returns the rows of a shard's journal, and replaces their session row by the lineage and the
// session row of an imported shard.
func (sh *Shard) withLineage(rows rowSource) rowSource {
	return func(fn func(meta.Row) error) error {
		writeLineage := func() error {
			if len(sh.lineage) == 0 {
				return nil
			}
			lineage, session := sh.lineage.Row(), journal.SessionRow(sh.lineage[len(sh.lineage)-1].ImportedSession())
			if err := fn(meta.Row{Key: lineage.Key, Value: lineage.Value}); err != nil {
				return err
			}
			return fn(meta.Row{Key: session.Key, Value: session.Value})
		}
		if sh.journal == nil {
			return writeLineage()
		}
		sessionKey := journal.SessionRow(0).Key
		return rows(func(r meta.Row) error {
			if len(sh.lineage) > 0 && bytes.Equal(r.Key, sessionKey) {
				return writeLineage()
			}
			return fn(r)
		})
	}
}

// WriteBackup writes all shards and the map as a backup. Restoring it keeps every piece without a row.
func (f *Findings) WriteBackup(ctx context.Context, w io.Writer) (err error) {
	files := &shardFiles{findings: f, keys: newKeyCheck(nil)}
	files.dir = files.fs().PathJoin(cmp.Or(f.opt.TempDir, os.TempDir()), shardsDir+"-"+f.ID.String())
	if err = files.write(ctx); err == nil {
		err = files.join(ctx, w)
	}
	return errors.Join(err, files.fs().RemoveAll(files.dir))
}

// shardFiles holds the rows of each shard in a file, which a later run can continue with. A file is
// named by the digest of the journal as this run has read it, so it is never used for other disks or
// a changed journal. It is verified before it is used, and so needs no sync.
type shardFiles struct {
	findings *Findings
	dir      string
	keys     *keyCheck
	bar      *ui.Progress // may be nil

	names              []string
	rows, done, reused atomic.Uint64
}

func (s *shardFiles) fs() vfs.FS        { return cmp.Or(s.findings.opt.FS, vfs.Default) }
func (s *shardFiles) path(i int) string { return s.fs().PathJoin(s.dir, s.names[i]) }

// write creates the files that are missing, and checks the keys in all.
func (s *shardFiles) write(ctx context.Context) error {
	for _, sh := range s.findings.Shards {
		digest := sha256.New()
		digest.Write(sh.lineage.Row().Value)
		if sh.journal != nil {
			digest.Write(sh.journal.Digest())
		}
		s.names = append(s.names, fmt.Sprintf("shard-%d-%x", sh.Shard, digest.Sum(nil)))
	}
	if err := s.removeOutdated(); err != nil {
		return err
	}
	keys := make([]*keyCheck, len(s.names))
	err := eachShard(ctx, len(s.names), func(i int) error {
		defer s.done.Add(1)
		see := func(row meta.Row) {
			keys[i].see(ctx, row)
			if s.findings.Shards[i].Rows%progressRows == 0 {
				done := s.done.Load()
				s.bar.Set(done, uint64(len(keys)), "%d rows read, %d of %d shards complete", s.rows.Add(progressRows), done, len(keys))
			}
		}
		keys[i] = newKeyCheck(s.keys.ring)
		if s.read(ctx, i, see) == nil {
			s.reused.Add(1)
			return nil
		}
		if ctx.Err() != nil { // the file may be intact
			return context.Cause(ctx)
		}
		keys[i] = newKeyCheck(s.keys.ring)
		return s.create(ctx, i, see)
	})
	if err != nil {
		return err
	}
	for _, k := range keys {
		s.keys.add(k)
	}
	return nil
}

func (s *shardFiles) removeOutdated() error {
	if err := s.fs().MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	found, err := s.fs().List(s.dir)
	for _, name := range found {
		if !slices.Contains(s.names, name) {
			err = errors.Join(err, s.fs().Remove(s.fs().PathJoin(s.dir, name)))
		}
	}
	return err
}

func (s *shardFiles) read(ctx context.Context, i int, see func(meta.Row)) error {
	file, err := s.fs().Open(s.path(i))
	if err != nil {
		return err
	}
	defer file.Close()
	sh := &s.findings.Shards[i]
	sh.Rows = 0
	return backup.ReadShard(file, sh.Shard, backup.Visitor{Rows: func(_ ashlar.ShardID, rows []meta.Row) error {
		for _, row := range rows {
			if sh.counts(row) {
				sh.Rows++
				see(row)
			}
		}
		return ctx.Err()
	}})
}

func (s *shardFiles) create(ctx context.Context, i int, see func(meta.Row)) error {
	file, err := s.fs().Create(s.path(i), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	sh := &s.findings.Shards[i]
	return errors.Join(backup.WriteShard(file, sh.Shard, s.findings.rows(ctx, sh, see)), file.Close())
}

// join writes the files and the map as one backup.
func (s *shardFiles) join(ctx context.Context, w io.Writer) error {
	var files []io.Reader
	for i := range s.names {
		file, err := s.fs().Open(s.path(i))
		if err != nil {
			return err
		}
		defer file.Close()
		files = append(files, file)
	}
	f := s.findings
	return backup.Join(ctx, w, backup.Info{ID: f.ID, Created: topology.KeepAll, Shards: len(f.Shards), Map: f.Map}, files)
}
