package segment

// Notes are rows of the index about one life of a segment. Version 5 ignores them, so each has the
// generation that it is valid for. A rebuild of the index finds their facts again on the device.
//
//	key     kind, segment (4), offset in the segment or 0 (4)
//	value   generation (8), then what the kind defines

import (
	"github.com/cockroachdb/pebble/v2"
)

type noteKind byte

const (
	noteAside    noteKind = 'a' // the bad blocks of a segment that is set aside: see searched.go
	noteNoFooter noteKind = 'f' // the footer could not be written
	noteRemnant  noteKind = 't' // Unix seconds (8), then the key and the value of a record's row: see remnants.go
)

func (k noteKind) key(segment int, offset uint32) []byte {
	return be.AppendUint32(be.AppendUint32([]byte{byte(k)}, uint32(segment)), offset)
}

// setNote is durable no later than any change of the index that follows it.
func (l *Log) setNote(kind noteKind, segment int, offset uint32, content []byte) error {
	value := le.AppendUint64(nil, l.life(segment).Generation)
	return l.index.db.Set(kind.key(segment, offset), append(value, content...), pebble.NoSync)
}

func (l *Log) deleteNote(kind noteKind, segment int, offset uint32) error {
	return l.index.db.Delete(kind.key(segment, offset), pebble.NoSync)
}

// eachNote visits the valid notes of a kind, and deletes the others. visit must not keep content.
func (l *Log) eachNote(kind noteKind, visit func(segment int, content []byte) error) error {
	it, err := l.index.db.NewIter(&pebble.IterOptions{LowerBound: []byte{byte(kind)}, UpperBound: []byte{byte(kind) + 1}})
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		key, value := it.Key(), it.Value()
		if len(key) != 9 || len(value) < 8 {
			return errInconsistent
		}
		i := int(be.Uint32(key[1:]))
		if i < len(l.table) && !l.table[i].is(segFree) && l.life(i).Generation == le.Uint64(value) {
			err = visit(i, value[8:])
		} else {
			err = l.index.db.Delete(key, pebble.NoSync)
		}
		if err != nil {
			return err
		}
	}
	return it.Error()
}
