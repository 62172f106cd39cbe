package metadb

import (
	"bytes"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// redone reports whether changes of a row reach the targets of a copy through the redo log. The
// few rows that describe a partition are copied when it is fenced, and its feed is followed.
func redone(key []byte) bool {
	switch key[0] {
	case row.KindObject, row.KindManifest, row.KindUpload, row.KindPart, row.KindDone, row.KindAgenda, row.KindDerived, row.KindTombstone:
		return true
	}
	return false
}

// appendRedo adds to a transaction the entry that says what it does.
func appendRedo(txn *meta.Txn, pt Partition, key string) error {
	m := &row.Redo{Format: row.Format, Key: []byte(key)}
	for _, key := range txn.Deletes {
		if redone(key) {
			m.Deletes = append(m.Deletes, key)
		}
	}
	for _, p := range txn.Puts {
		if redone(p.Key) {
			m.Puts = append(m.Puts, &row.Tag{Key: p.Key, Value: p.Value})
		}
	}
	for _, a := range txn.Adds {
		if counter, ok := bytes.CutPrefix(a.Key, pt.Header(row.KindCounter)); ok && key != "" {
			m.Adds = append(m.Adds, &row.Redo_Add{Counter: uint32(counter[0]), Delta: a.Delta})
		}
	}
	if len(m.Deletes)+len(m.Puts)+len(m.Adds) == 0 {
		return nil
	}
	value, err := row.Encode(m)
	txn.Append(pt.Series(row.KindRedo, pt.GuardID), value)
	return err
}
