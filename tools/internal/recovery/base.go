package recovery

// A journal with a gap, or without its checkpoint, lacks changes that an older replica may have. The shard
// is then written from that replica's rows and the changes that follow them. That replaces the replica,
// so its rows are saved in WorkDir first.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/tools/internal/recovery/journalread"
)

// base is the replica whose rows take the place of the checkpoint.
type base struct {
	Host string       `json:"host"`
	Mark journal.Mark `json:"mark"`

	rows  rowSource
	saved bool
}

func (r *Run) baseFile(m *topology.Map, id ashlar.ShardID, suffix string) string {
	return r.file(fmt.Sprintf("recovered-replica-%v-%d.%s", m.Cluster, id, suffix))
}

// withBase returns e with a replica as its base, if the journal is damaged and a replica has more than its intact part.
// JournalNewer says that the replicas are known to lack something.
func (r *Run) withBase(ctx context.Context, f *Findings, set *journalread.Set, e examined, replicas []replica, journalNewer bool) examined {
	id, damaged := e.shard.Shard, e.shard.journal
	if e.shard.lacksCheckpoint() {
		damaged = nil // no part of it is usable, so any replica helps
	} else if len(damaged.Gaps) == 0 {
		return e
	}
	for _, b := range r.bases(ctx, f.Map, id, replicas) {
		if damaged != nil && b.Mark.Index <= damaged.Index {
			continue
		}
		j := set.After(ctx, id, journalread.Replica{Mark: b.Mark, Rows: func(fn func(meta.Row) error) error { return b.rows(fn) }})
		if j == nil {
			continue
		}
		if damaged == nil && j.End() == b.Mark.Index && !b.saved { // the shard can continue from the replica itself
			break
		}
		e.shard, _, e.losses = f.describe(j)
		e.shard.base = b
		if damaged == nil && (journalNewer || b.saved) { // the changes before a checkpoint are deleted, and may leave no gap
			e.shard.Damaged, e.shard.Exact = true, false
			e.losses = append(e.losses, fmt.Sprintf("shard %d: the journal has no usable checkpoint, so changes after %s may be missing", id, stamp(j.Until)))
		}
		break
	}
	return e
}

// withRemains gives a shard that would start empty the rows that its remaining changes wrote.
func withRemains(ctx context.Context, set *journalread.Set, e examined) examined {
	if e.shard.Source != fromNothing {
		return e
	}
	if j := set.Remains(ctx, e.shard.Shard); j != nil {
		e.shard.Source, e.shard.journal = fromJournal, j
		e.losses[0] = strings.Replace(e.losses[0], startsEmpty, "would have only the rows that its remaining changes wrote", 1)
	}
	return e
}

// bases returns the candidates for a base, newest first: the replicas, and one that an interrupted run has saved.
func (r *Run) bases(ctx context.Context, m *topology.Map, id ashlar.ShardID, replicas []replica) (all []*base) {
	saved := &base{rows: r.savedBaseRows(m, id), saved: true}
	if b, err := os.ReadFile(r.baseFile(m, id, "json")); err == nil && json.Unmarshal(b, saved) == nil {
		all = append(all, saved)
	}
	for _, v := range replicas {
		mark := v.Applied
		mark.Index = min(mark.Index, v.Reach) // elections since the snapshot have used indexes of the newer changes
		if mark.Session != 0 {                // a replica from before the journal has no session
			all = append(all, &base{Host: v.hostName, Mark: mark, rows: r.pinnedRows(ctx, id, v, wire.BackupPinFollower)})
		}
	}
	slices.SortStableFunc(all, func(a, b *base) int {
		return cmp.Or(cmp.Compare(b.Mark.Session, a.Mark.Session), cmp.Compare(b.Mark.Index, a.Mark.Index))
	})
	return all
}

func (r *Run) savedBaseRows(m *topology.Map, id ashlar.ShardID) rowSource {
	path := r.baseFile(m, id, "rows")
	return func(fn func(meta.Row) error) error {
		if err := readRows(path, id, fn); err != nil {
			return fmt.Errorf("reading %s: %w", path, err)
		}
		return nil
	}
}

// saveBase saves the base of a shard that has one, and reads it from the file from then on.
func (r *Run) saveBase(m *topology.Map, sh Shard) error {
	b, id := sh.base, sh.Shard
	if b == nil || b.saved {
		return nil
	}
	// An earlier base is removed first, so that a crash cannot leave its mark with the new rows.
	dirErr := ashlar.MakeDir(r.WorkDir, 0o700)
	if err := errors.Join(dirErr, r.removeBase(m, id)); err != nil {
		return err
	}
	if err := writeRows(r.baseFile(m, id, "rows"), id, b.rows); err != nil {
		return fmt.Errorf("the replica of shard %d on %s cannot be saved: %w", id, b.Host, err)
	}
	b.rows, b.saved = r.savedBaseRows(m, id), true
	return writeJSON(r.baseFile(m, id, "json"), b)
}

func (r *Run) removeBase(m *topology.Map, id ashlar.ShardID) error {
	for _, suffix := range []string{"json", "rows"} { // the rows count only while the other file exists
		if err := os.Remove(r.baseFile(m, id, suffix)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
