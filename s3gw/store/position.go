package store

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"

	"ashlar/s3gw/internal/events/changefeed"
	"ashlar/s3gw/store/row"
)

// Cursor is a point in the changes of one slot. The zero Cursor is none of any feed.
type Cursor = changefeed.Cursor

// Position is a point in the changes of a bucket: a Cursor for each slot.
type Position []Cursor

// positionPrefix is the version of the text, and keeps it from looking like a flag.
// The second version is for more than SlotsMax slots, whose number is a uvarint. The third
// is for a bucket that has had merges, whose number follows that of the slots.
const positionPrefix, longPositionPrefix, mergedPositionPrefix = "p1", "p2", "p3"

func (p Position) String() string {
	prefix, b := positionPrefix, binary.AppendUvarint(nil, uint64(len(p)))
	if len(p) > SlotsMax {
		prefix = longPositionPrefix
	}
	var epoch, merges uint64
	for _, c := range p {
		merges = max(merges, c.Merges)
	}
	if merges > 0 {
		prefix, b = mergedPositionPrefix, binary.AppendUvarint(b, merges)
	}
	for _, c := range p { // the slots usually have one epoch
		b = binary.AppendUvarint(binary.AppendUvarint(b, c.Epoch^epoch), c.Seq)
		epoch = c.Epoch
	}
	return prefix + base64.RawURLEncoding.EncodeToString(b)
}

// ParsePosition reads what String prints.
func ParsePosition(text string) (Position, error) {
	bad := fmt.Errorf("%.40q is no position: want one that the feed gave out", text)
	encoded, ok := strings.CutPrefix(text, positionPrefix)
	most := uint64(SlotsMax)
	if !ok {
		encoded, ok = strings.CutPrefix(text, longPositionPrefix)
		most = row.PartitionsMax
	}
	merged := false
	if !ok {
		encoded, merged = strings.CutPrefix(text, mergedPositionPrefix)
		ok = merged
	}
	b, err := base64.RawURLEncoding.DecodeString(encoded)
	next := func() uint64 {
		v, n := binary.Uvarint(b)
		b, ok = b[max(n, 0):], ok && n > 0
		return v
	}
	slots := next()
	if !ok || err != nil || slots == 0 || slots > most {
		return nil, bad
	}
	p := make(Position, slots)
	var epoch, merges uint64
	if merged {
		merges = next()
	}
	for i := range p {
		epoch ^= next()
		p[i] = Cursor{Epoch: epoch, Seq: next(), Merges: merges}
	}
	if !ok || len(b) > 0 {
		return nil, bad
	}
	return p, nil
}
