package metadb

import (
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
)

// Trash adds a trash row for the extents that hold bytes, if any do.
func Trash(txn *meta.Txn, pt Partition, key string, extents []ashlar.Extent, at time.Time) error {
	return TrashVersion(txn, pt, key, nil, extents, at, nil)
}

// TrashVersion is Trash for extents that a version had, with values for trash.Entry.Version and Replaced.
func TrashVersion(txn *meta.Txn, pt Partition, key string, version []byte, extents []ashlar.Extent, at time.Time, replaced []byte) error {
	var full []ashlar.Extent
	for _, x := range extents {
		if x.Bytes > 0 {
			full = append(full, x)
		}
	}
	if len(full) == 0 {
		return nil
	}
	put, err := trash.Row(trash.Entry{Bucket: pt.Bucket, Key: key, Extents: full, Dropped: at, Replaced: replaced, Version: version})
	txn.Puts = append(txn.Puts, put)
	return err
}
