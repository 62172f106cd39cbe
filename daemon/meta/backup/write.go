package backup

import (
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
