package row

import (
	"encoding/binary"

	"ashlar"
)

// The kinds of rows that let partitions move.
const (
	KindGuard      = 'h'
	KindRedo       = 'l'
	KindRelocation = 'M'
)

const (
	// FormatWithPartitions is the format of a Bucket that lists its partitions.
	FormatWithPartitions = 2
	// FormatWithRanges is the format of a Bucket with a partition that has a range of keys, or
	// that has had parallel relocations.
	FormatWithRanges = 3
	// FormatRelocatesRange is the format of a Relocation whose targets have one, or that is parallel.
	FormatRelocatesRange = 2
	// FormatGuarded is the format of a LifecycleMark in a partition that has moved, or is moving.
	FormatGuarded = 3
)

// PartitionsMax is the largest number of partitions of a bucket.
const PartitionsMax = 1024

// DepthMax is how often the keys of one partition can be divided by hash.
const DepthMax = 16

// Guard is the key of the row that exists while the slot serves under a guard. That of guard 0
// exists from when the slot ceases to serve as it was created.
func (s Slot) Guard(guard uint64) []byte { return s.Series(KindGuard, guard) }

// GuardOf is the inverse of Guard.
func GuardOf(key []byte) (guard uint64, ok bool) {
	if len(key) != SeriesBytes {
		return 0, false
	}
	return binary.BigEndian.Uint64(key[HeaderBytes:]), true
}

// Copy is the key of the row that says how far the slot is filled for a guard.
func (s Slot) Copy(guard uint64) []byte { return binary.BigEndian.AppendUint64(s.Copies(), guard) }

// Copies is the prefix of those rows. It sorts behind the guards.
func (s Slot) Copies() []byte { return append(s.Header(KindGuard), 0xfe) }

// Retired is the key of the row that exists while the rows that the slot had under a guard may
// be deleted.
func (s Slot) Retired(guard uint64) []byte {
	return binary.BigEndian.AppendUint64(append(s.Header(KindGuard), 0xff), guard)
}

// RelocationKey is the key of the row of a bucket's split or move.
func RelocationKey(id ashlar.BucketID) []byte { return append([]byte{KindRelocation}, id[:]...) }

// ParallelRelocationKey is the key of a split or move that began while the bucket had another.
func ParallelRelocationKey(id ashlar.BucketID, partition uint32) []byte {
	return binary.BigEndian.AppendUint32(RelocationKey(id), partition)
}
