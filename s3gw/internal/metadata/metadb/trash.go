package metadb

import (
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
)

// Trash adds a trash row for the extents that hold bytes, if any do.
func Trash(txn *meta.Txn, pt Partition, key string, extents []ashlar.Extent, at time.Time) error {
	return TrashReplaced(txn, pt, key, extents, at, nil)
}

// TrashReplaced is Trash with a value for trash.Entry.Replaced.
func TrashReplaced(txn *meta.Txn, pt Partition, key string, extents []ashlar.Extent, at time.Time, replaced []byte) error {
	var full []ashlar.Extent
	for _, x := range extents {
		if x.Bytes > 0 {
			full = append(full, x)
		}
	}
	if len(full) == 0 {
		return nil
	}
	put, err := trash.Row(trash.Entry{Bucket: pt.Bucket, Key: key, Extents: full, Dropped: at, Replaced: replaced})
	txn.Puts = append(txn.Puts, put)
	return err
}
