package backup

// Resume finds out how far a killed backup came by reading its file. An unfinished upload cannot be read back,
// so it stores that position separately.

import (
	"context"
	"encoding"
	"encoding/json"
	"io"
	"time"

	"ashlar"
	"ashlar/internal/namekey"
)

// Upload is a destination that stores the stream with a delay. Its methods are called one at a time.
type Upload interface {
	io.Writer
	// Position returns what a killed process gave to Mark, or nil. Write continues from there.
	Position() []byte
	// Restart discards what the killed process has written.
	Restart() error
	// Mark offers the position after the bytes written so far. If the upload wants to save it, it calls the
	// function before Mark returns. The result is the size of the stream at the last position that survives a
	// kill.
	Mark(position func() ([]byte, error)) (saved int64, err error)
	// Flush waits until all bytes are stored. No Write follows.
	Flush() error
}

// position is the state of a backup between two frames. It has the version of its snapshot.
type position struct {
	snapshot
	Cluster string          `json:"cluster"`
	Created time.Time       `json:"created"`
	Size    int64           `json:"size"`
	Sum     []byte          `json:"sum"` // the state of SHA-256
	Shards  []shardPosition `json:"shards"`
	// KeyID is that of the Lock, or 0.
	KeyID uint32 `json:"key_id,omitempty"`
}

type shardPosition struct {
	Rows  uint64 `json:"rows"`
	Last  []byte `json:"last"`
	Ended bool   `json:"ended"`
}

// ResumeUpload is Resume for an upload. The Info of a continued backup has the current map, and no Lock.
func ResumeUpload(ctx context.Context, c Cluster, u Upload) (info Info, kept int64, err error) {
	if b := u.Position(); b != nil {
		var p position
		if json.Unmarshal(b, &p) == nil && p.valid() && len(p.Shards) == len(p.Index) && p.Cluster == c.Maps().Cluster.String() {
			if info, kept, err := p.completeUpload(ctx, c, u); kept > 0 {
				return info, kept, err
			}
		}
		if err := u.Restart(); err != nil {
			return info, 0, err
		}
	}
	info, err = create(ctx, c, u, func(t *taking, info Info) error {
		if t.resumable(newShardReaders(info.Shards)) {
			t.marker = &marker{upload: u, at: position{
				snapshot: t.snapshot(info.ID), Cluster: t.m.Cluster.String(), Created: info.Created, Shards: make([]shardPosition, info.Shards),
				KeyID: namekey.New(t.m.NamesKey()).ID(),
			}}
		}
		return nil
	})
	return info, 0, err
}

// completeUpload writes what follows the position. Kept is zero if the backup cannot be continued.
func (p position) completeUpload(ctx context.Context, c Cluster, u Upload) (info Info, kept int64, err error) {
	t := p.find(ctx, c)
	defer t.release()
	defer t.keepPinned(ctx)()
	w, written := t.newWriter(u, p.Backup), newShardReaders(len(p.Shards))
	for i, s := range p.Shards {
		written[i].rows, written[i].last, written[i].ended = s.Rows, s.Last, s.Ended
	}
	if !t.resumable(written) || p.KeyID != w.crypter.key.ID() || w.sum.(encoding.BinaryUnmarshaler).UnmarshalBinary(p.Sum) != nil {
		return Info{}, 0, nil
	}
	w.size, t.marker = p.Size, &marker{upload: u, at: p}
	info = Info{ID: p.Backup, Created: p.Created, Shards: len(written), Map: t.m}
	info.Rows, err = t.writeRest(ctx, w, written)
	return info, p.Size, err
}

// marker tells an upload the positions of its stream.
type marker struct {
	upload Upload
	at     position
	ends   []shardEnd // that no saved position includes yet
}

type shardEnd struct {
	shard ashlar.ShardID
	size  int64
}

// advance follows each frame of a shard. It returns the shards that no continuation will read again.
func (m *marker) advance(w *writer, s shardReader) (done []ashlar.ShardID, err error) {
	if err := w.w.Flush(); err != nil {
		return nil, err
	}
	m.at.Size, m.at.Shards[s.shard] = w.size, shardPosition{s.rows, s.last, s.ended}
	if s.ended {
		m.ends = append(m.ends, shardEnd{s.shard, w.size})
	}
	saved, err := m.upload.Mark(func() (_ []byte, err error) {
		if m.at.Sum, err = w.sum.(encoding.BinaryMarshaler).MarshalBinary(); err != nil {
			return nil, err
		}
		return json.Marshal(m.at)
	})
	for ; len(m.ends) > 0 && m.ends[0].size <= saved; m.ends = m.ends[1:] {
		done = append(done, m.ends[0].shard)
	}
	return done, err
}
