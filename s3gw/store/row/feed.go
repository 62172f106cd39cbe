package row

import (
	"encoding/binary"
	"slices"
)

// The kinds of rows of the change feed.
const (
	KindChange       = 'f'
	KindSubscription = 'r'
	KindDerived      = 'y'
)

// FormatWithFeed is the format of a LifecycleMark that has a feed.
const FormatWithFeed = 2

// FormatPaired is the format of a LifecycleMark whose writes must pass a gate. A gateway that
// knows no gates cannot read it, and so writes nothing.
const FormatPaired = 4

// FormatOf returns the format that a message with this content has.
func FormatOf(m Message) uint32 {
	if b, ok := m.(*Bucket); ok && b.Merges != nil {
		return FormatWithMerges
	}
	if r, ok := m.(*Relocation); ok && r.Successor != nil {
		return FormatMerge
	}
	if b, ok := m.(*Bucket); ok && b.MayHoldCompressed() {
		return FormatWithCompression
	} else if ok && b.HasRanges() {
		return FormatWithRanges
	} else if ok && len(b.Partitions) > 0 {
		return FormatWithPartitions
	}
	if r, ok := m.(*Relocation); ok && (r.Parallel || slices.ContainsFunc(r.Targets, (*Partition).HasRange)) {
		return FormatRelocatesRange
	}
	mark, ok := m.(*LifecycleMark)
	if ok && mark.Paired {
		return FormatPaired
	}
	if ok && mark.Guarded {
		return FormatGuarded
	}
	if ok && mark.Lifecycle.hasTransitions() {
		return FormatWithTransitions
	}
	if ok && mark.Feed != nil {
		return FormatWithFeed
	}
	if hasCompressed(m) {
		return FormatCompressed
	}
	if inOtherTable(m) {
		return FormatWithTable
	}
	return Format
}

// SeriesBytes is the length of a prefix that Series returns.
const SeriesBytes = HeaderBytes + 8

// Series is the prefix of the changes of a feed, which is the key of their counter too, or
// of the rows that a reader derives from them.
func (s Slot) Series(kind byte, id uint64) []byte {
	return binary.BigEndian.AppendUint64(s.Header(kind), id)
}

// Subscription is the key of the row of a feed's reader.
func (s Slot) Subscription(reader string) []byte {
	return append(s.Header(KindSubscription), reader...)
}

// CutHeader returns the slot of a row's key, and what follows the header.
func CutHeader(key []byte) (s Slot, rest []byte, ok bool) {
	if len(key) < HeaderBytes {
		return s, nil, false
	}
	copy(s.Bucket[:], key[1:])
	s.Slot = key[HeaderBytes-1]
	return s, key[HeaderBytes:], true
}
