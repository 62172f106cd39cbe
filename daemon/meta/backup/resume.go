package backup

// A backup whose process was killed continues while the hosts keep its pinned states. The stream
// says how far each shard is, and a file beside it where the states are.

import (
	"context"
	"encoding/json"
	"io"
	"math"
	"os"
	"slices"

	"ashlar"
	"ashlar/daemon/wire"
)

const snapshotVersion = 1

// snapshot names the pinned states of a backup. The slices are by shard.
type snapshot struct {
	Version int               `json:"version"`
	Backup  ashlar.ID         `json:"backup"`
	Token   ashlar.ID         `json:"token"`
	Index   []uint64          `json:"index"`
	Holders [][]ashlar.HostID `json:"holders"`
}

func (t *taking) snapshot(backup ashlar.ID) snapshot {
	s := snapshot{Version: snapshotVersion, Backup: backup, Token: ashlar.ID(t.token), Index: t.index}
	for shard := range ashlar.ShardID(len(t.at)) {
		s.Holders = append(s.Holders, t.holders(shard))
	}
	return s
}

func (s snapshot) valid() bool {
	return s.Version == snapshotVersion && len(s.Index) > 0 && len(s.Index) == len(s.Holders)
}

// resumable reports whether the hosts have the states of all unfinished shards. Without any state,
// even a complete backup may be old.
func (t *taking) resumable(written []shardReader) bool {
	return slices.Max(t.at) != 0 &&
		!slices.ContainsFunc(written, func(r shardReader) bool { return !r.ended && t.at[r.shard] == 0 })
}

// Resume is Create for a file that may hold the beginning of a backup whose process was killed. It
// completes that backup, which keeps its point in time, or else starts over. Kept is the number of
// bytes that it did not write again. Out must write to f, which nobody else may use. While it runs,
// there is a second file, with ".snapshot" added to the name.
func Resume(ctx context.Context, c Cluster, f *os.File, out io.Writer) (info Info, kept int64, err error) {
	path := f.Name() + ".snapshot"
	defer os.Remove(path)
	var s snapshot
	if b, err := os.ReadFile(path); err == nil && json.Unmarshal(b, &s) == nil && s.valid() {
		if info, kept, err := s.complete(ctx, c, f, out); kept > 0 {
			return info, kept, err
		}
	}
	if err := cutAt(f, 0); err != nil {
		return info, 0, err
	}
	info, err = create(ctx, c, out, func(t *taking, info Info) error {
		b, err := json.Marshal(t.snapshot(info.ID))
		if err != nil {
			return err
		}
		return ashlar.WriteFile(path, b, 0o600)
	})
	return info, 0, err
}

// complete appends the rest of the backup in f. Kept is zero if it cannot be continued.
func (s snapshot) complete(ctx context.Context, c Cluster, f *os.File, out io.Writer) (_ Info, kept int64, err error) {
	t := s.find(ctx, c)
	defer t.release()
	defer t.keepPinned(ctx)()
	d, written := newReader(io.NewSectionReader(f, 0, math.MaxInt64)), newShardReaders(len(t.at))
	if d.head(WithKey(t.m.NamesKey())) != nil || (d.info.Lock == nil) != (t.m.NamesKey() == nil) ||
		d.info.ID != s.Backup || d.info.Shards != len(t.at) || d.version < formatInterleaved ||
		d.info.Map.Cluster != t.m.Cluster || slices.Max(t.at) == 0 {
		return Info{}, 0, nil
	}
	err = d.interleaved(written, Visitor{})
	if err != nil && !d.torn || !t.resumable(written) {
		return Info{}, 0, nil
	}
	if err = cutAt(f, d.size); err == nil {
		w := t.newWriter(out, s.Backup)
		w.sum, w.size = d.sum, d.size
		d.info.Rows, err = t.writeRest(ctx, w, written)
	}
	return d.info, d.size, err
}

// find returns the backup with those hosts that still have their state. A shard without one is at host 0.
func (s snapshot) find(ctx context.Context, c Cluster) *taking {
	n := len(s.Index)
	t := &taking{c: c, m: c.Maps(), token: ashlar.RequestID(s.Token), index: s.Index, at: make([]ashlar.HostID, n), followers: make([][]follower, n)}
	_ = t.each(ctx, func(ctx context.Context, shard ashlar.ShardID) error {
		for _, host := range s.Holders[shard] {
			switch reply, err := t.call(ctx, host, wire.BackupRequest{Shard: shard, Step: wire.BackupExport, Start: behindAll}); {
			case err != nil || reply.Index != s.Index[shard]:
			case t.at[shard] == 0:
				t.at[shard] = host
			default:
				t.followers[shard] = append(t.followers[shard], follower{host, reply.Index})
			}
		}
		return nil
	})
	return t
}

func cutAt(f *os.File, size int64) error {
	if err := f.Truncate(size); err != nil {
		return err
	}
	_, err := f.Seek(size, io.SeekStart)
	return err
}
