package backup

import (
	"io"

	"ashlar"
	"ashlar/daemon/meta"
)

// writeVersion1 writes a stream as the first releases did.
func writeVersion1(out io.Writer, info Info, rows Source) error {
	w := newWriter(out)
	if err := w.begin(info, formatVersion); err != nil {
		return err
	}
	var all uint64
	for shard := range info.Shards {
		if err := w.frame(frameShard, numbered(ashlar.ShardID(shard), 0)); err != nil {
			return err
		}
		n, err := rows.pages(ashlar.ShardID(shard), w.rows)
		if err != nil {
			return err
		}
		if err := w.frame(frameEnd, numbered(ashlar.ShardID(shard), n)); err != nil {
			return err
		}
		all += n
	}
	return w.end(all)
}

func (w *writer) rows(rows []meta.Row) error { return w.frame(frameRows, appendRows(nil, rows)) }
