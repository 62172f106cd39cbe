package journal

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"

	"ashlar"
	"ashlar/daemon/meta"
)

// RowKind is the first byte of the keys of the rows in which a shard tracks its own journal.
const RowKind = 'j'

// Covers reports whether the journal keeps the row of a key. It leaves out its own rows, and those
// that are rewritten while the cluster is idle and that nothing depends on: leases ('e'), and the
// reports of the orphan search ('g') and the data check ('s').
func Covers(key []byte) bool {
	return len(key) > 0 && key[0] != RowKind && key[0] != 'e' && key[0] != 'g' && key[0] != 's'
}

// SessionRow returns the row that names the newest session of a shard. The next has a higher number.
func SessionRow(session uint64) meta.Put {
	return meta.Put{Key: []byte{RowKind, 's'}, Value: binary.LittleEndian.AppendUint64(nil, session)}
}

// AppendRow encodes a row. A nil value means that it does not exist.
func AppendRow(b, key, value []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(key)))
	if value == nil {
		b = append(b, 0)
		return append(b, key...)
	}
	b = binary.AppendUvarint(b, uint64(len(value))+1)
	b = append(b, key...)
	return append(b, value...)
}

// ReadRow is the inverse of AppendRow. The error is io.EOF after the last row.
func ReadRow(r *bufio.Reader) (key, value []byte, err error) {
	keyBytes, err := binary.ReadUvarint(r)
	if err == io.EOF {
		return nil, nil, err
	}
	var valueBytes uint64
	if err == nil {
		valueBytes, err = binary.ReadUvarint(r)
	}
	// The key of a row in a sequence is that of its counter plus eight bytes, so it can exceed the usual limit.
	if err == nil && (keyBytes == 0 || keyBytes > meta.KeyBytesMax+8 || valueBytes > meta.ValueBytesMax+1) {
		err = errors.New("a row has an impossible length")
	}
	var b []byte
	if err == nil {
		b = make([]byte, keyBytes+max(valueBytes, 1)-1)
		_, err = io.ReadFull(r, b)
	}
	switch {
	case err == io.EOF:
		return nil, nil, ashlar.E("journal: read", "", ashlar.Corrupt, io.ErrUnexpectedEOF)
	case err != nil && ashlar.KindOf(err) == ashlar.Internal: // it has no kind, so it comes from the decoding
		return nil, nil, ashlar.E("journal: read", "", ashlar.Corrupt, err)
	case err != nil:
		return nil, nil, err
	case valueBytes == 0:
		return b, nil, nil
	}
	return b[:keyBytes:keyBytes], b[keyBytes:], nil
}
