package store

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"
)

// Cursor is a point in the changes of one slot. The zero Cursor is none of any feed.
type Cursor struct {
	// Epoch differs once the feed was stopped and started, or the metadata restored.
	Epoch uint64
	// Seq is the number of the last change before the point; 0 is the start of the feed.
	Seq uint64
}

// Position is a point in the changes of a bucket: a Cursor for each slot.
type Position []Cursor

// positionPrefix is the version of the text, and keeps it from looking like a flag.
const positionPrefix = "p1"

func (p Position) String() string {
	b := []byte{byte(len(p))}
	var epoch uint64
	for _, c := range p { // the slots usually have one epoch
		b = binary.AppendUvarint(binary.AppendUvarint(b, c.Epoch^epoch), c.Seq)
		epoch = c.Epoch
	}
	return positionPrefix + base64.RawURLEncoding.EncodeToString(b)
}

// ParsePosition reads what String prints.
func ParsePosition(text string) (Position, error) {
	bad := fmt.Errorf("%.40q is no position: want one that the feed gave out", text)
	encoded, ok := strings.CutPrefix(text, positionPrefix)
	b, err := base64.RawURLEncoding.DecodeString(encoded)
	if !ok || err != nil || len(b) == 0 || b[0] == 0 || b[0] > SlotsMax {
		return nil, bad
	}
	p, b := make(Position, b[0]), b[1:]
	next := func() uint64 {
		v, n := binary.Uvarint(b)
		b, ok = b[max(n, 0):], ok && n > 0
		return v
	}
	var epoch uint64
	for i := range p {
		epoch ^= next()
		p[i] = Cursor{Epoch: epoch, Seq: next()}
	}
	if !ok || len(b) > 0 {
		return nil, bad
	}
	return p, nil
}
