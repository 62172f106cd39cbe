package backup

import (
	"io"

	"ashlar"
	"ashlar/daemon/meta"
)

// Source calls fn for the rows of a shard in key order. Fn may keep the row.
type Source func(shard ashlar.ShardID, fn func(meta.Row) error) error

// pages hands the rows on in pages of about importBytes, and returns their number. Fn must not keep
// the slice.
func (s Source) pages(shard ashlar.ShardID, fn func([]meta.Row) error) (n uint64, err error) {
	var page []meta.Row
	size := 0
	err = s(shard, func(r meta.Row) error {
		n++
		page, size = append(page, r), size+len(r.Key)+len(r.Value)
		if size < importBytes {
			return nil
		}
		full := page
		page, size = page[:0], 0
		return fn(full)
	})
	if err == nil && len(page) > 0 {
		err = fn(page)
	}
	return n, err
}

// Write makes a stream of rows that come from elsewhere than a running cluster. Info.Rows is
// not used.
func Write(out io.Writer, info Info, rows Source) error {
	w := newWriter(out)
	if err := w.begin(info); err != nil {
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
