package recovery

// What a gap has done to an object shows only in all changes of its key. A journal can be larger than the
// memory, so they are brought together by sorting them in a temporary file.

import (
	"bytes"
	"context"
	"encoding/binary"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery/journalread"
)

// rowChange is a change in a journal, or a row of its checkpoint. A nil Value deletes the row.
type rowChange struct {
	meta.Row
	shard ashlar.ShardID
	// number counts the rows and changes of the shard that precede it, and gaps the gaps.
	number, gaps int
	// inCheckpoint is set only by replay.
	inCheckpoint bool
}

// replay calls fn for the rows of a journal's checkpoint, and then for each change. Fn may keep them.
func replay(ctx context.Context, j *journalread.Shard, fn func(rowChange) error) error {
	number, inCheckpoint := -1, true
	next := func(gaps int, key, value []byte) error {
		number++
		return fn(rowChange{meta.Row{Key: key, Value: value}, j.ID, number, gaps, inCheckpoint})
	}
	err := j.EachBaseRow(ctx, func(r meta.Row) error { return next(0, bytes.Clone(r.Key), append([]byte{}, r.Value...)) })
	if err != nil {
		return err
	}
	inCheckpoint = false
	return j.EachChange(ctx, next)
}

// encode is for rows of objects, which are never empty.
func (c rowChange) encode() (b []byte) {
	for _, n := range []int{int(c.shard), c.number, c.gaps, len(c.Key)} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return append(append(b, c.Key...), c.Value...)
}

func decodeChange(b []byte) (c rowChange) {
	next := func() int {
		n, size := binary.Uvarint(b)
		b = b[size:]
		return int(n)
	}
	c.shard, c.number, c.gaps = ashlar.ShardID(next()), next(), next()
	keyBytes := next()
	c.Key = b[:keyBytes:keyBytes]
	if len(b) > keyBytes {
		c.Value = b[keyBytes:]
	}
	return c
}

// byKey groups the changes of object rows by their bucket and object key, whatever their slot.
type byKey struct{ journalread.Sorter }

// orderBytes end the key by which a change is sorted.
const orderBytes = 4 + 8

// add ignores other rows.
func (s byKey) add(c rowChange) error {
	name, _, ok := row.UserKey(c.Key)
	if !ok || c.Key[0] != row.KindObject {
		return nil
	}
	slot, _, _ := row.CutHeader(c.Key)
	key := binary.BigEndian.AppendUint32(row.Slot{Bucket: slot.Bucket}.Object(name), uint32(c.shard))
	return s.Add(binary.BigEndian.AppendUint64(key, uint64(c.number)), c.encode())
}

// each calls fn with the changes of one object key after the other. Those of a shard are in their order.
func (s byKey) each(fn func([]rowChange) error) error {
	var group []byte
	var changes []rowChange
	err := s.Each(func(r meta.Row) (err error) {
		key := r.Key[:len(r.Key)-orderBytes]
		if len(changes) > 0 && !bytes.Equal(key, group) {
			err, changes = fn(changes), nil
		}
		group, changes = key, append(changes, decodeChange(r.Value))
		return err
	})
	if err != nil || len(changes) == 0 {
		return err
	}
	return fn(changes)
}

// isCurrent reports whether the key of an object row is that of the current version.
func isCurrent(key []byte) bool {
	_, suffix, _ := row.UserKey(key)
	return len(suffix) == 1
}

// isRetired reports whether a key is that of the row which lets a purge delete a slot.
func isRetired(key []byte) bool {
	slot, _, _ := row.CutHeader(key)
	return bytes.HasPrefix(key, slot.Retired(0)[:row.HeaderBytes+1])
}
