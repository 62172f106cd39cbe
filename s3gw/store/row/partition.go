package row

import (
	"encoding/binary"
	"fmt"

	"github.com/zeebo/xxh3"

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
	// FormatGuarded is the format of a LifecycleMark in a partition that has moved, or is moving.
	FormatGuarded = 3
)

// PartitionsMax is the largest number of partitions of a bucket.
const PartitionsMax = 1024

// DepthMax is how often the keys of one partition can be divided.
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

// Partitioning tells which partition has a key.
type Partitioning struct {
	Partitions []*Partition
	id         ashlar.BucketID
	roots      uint64
	byShare    map[share]int // nil if no partition was split
}

type share struct{ root, depth, bits uint32 }

// PartitioningOf returns the partitions of a bucket. They must not be changed. Errors: Corrupt.
func PartitioningOf(b *Bucket) (*Partitioning, error) {
	corrupt := func() (*Partitioning, error) {
		return nil, ashlar.E("row: bucket", fmt.Sprintf("id=%x", b.Id), ashlar.Corrupt,
			fmt.Errorf("the id, %d slots or %d partitions make no sense", len(b.Slots), len(b.Partitions)))
	}
	if len(b.Id) != len(ashlar.BucketID{}) || len(b.Slots) < 1 || len(b.Slots) > SlotsMax {
		return corrupt()
	}
	l := &Partitioning{Partitions: b.Partitions, id: ashlar.BucketID(b.Id), roots: uint64(len(b.Slots))}
	if len(b.Partitions) == 0 {
		for i, shard := range b.Slots {
			l.Partitions = append(l.Partitions, &Partition{Shard: shard, Slot: uint32(i), Root: uint32(i)})
		}
		return l, nil
	}
	l.byShare = make(map[share]int, len(b.Partitions))
	var covered uint64
	for i, p := range b.Partitions {
		if uint64(p.Root) >= l.roots || p.Depth > DepthMax || p.Bits>>p.Depth != 0 || p.Slot > 0xff || int(p.Parent) > i {
			return corrupt()
		}
		l.byShare[share{p.Root, p.Depth, p.Bits}] = i
		covered += 1 << (DepthMax - p.Depth)
	}
	for _, p := range b.Partitions { // shares that do not overlap and add up leave no key out
		for depth := range p.Depth {
			if _, overlaps := l.byShare[share{p.Root, depth, p.Bits & (1<<depth - 1)}]; overlaps {
				return corrupt()
			}
		}
	}
	if covered != l.roots<<DepthMax || len(l.byShare) != len(b.Partitions) {
		return corrupt()
	}
	return l, nil
}

func (l *Partitioning) hash(key string) (root, bits uint32) {
	buf := make([]byte, 0, 128)
	h := xxh3.Hash(append(append(buf, l.id[:]...), key...))
	return uint32(h % l.roots), uint32(h / l.roots)
}

// Of returns the number of the partition that has a key.
func (l *Partitioning) Of(key string) int {
	root, bits := l.hash(key)
	if l.byShare == nil {
		return int(root)
	}
	for depth := uint32(0); ; depth++ {
		if i, ok := l.byShare[share{root, depth, bits & (1<<depth - 1)}]; ok {
			return i
		}
	}
}

// Has reports whether a key belongs to a partition, which need not be one of the layout.
func (l *Partitioning) Has(p *Partition, key string) bool {
	root, bits := l.hash(key)
	return root == p.Root && bits&(1<<p.Depth-1) == p.Bits
}

// Heirs returns the numbers of the partitions that have the keys of one of an earlier layout.
func (l *Partitioning) Heirs(of *Partition) (numbers []int) {
	for i, p := range l.Partitions {
		if p.Root == of.Root && p.Bits&(1<<of.Depth-1) == of.Bits {
			numbers = append(numbers, i)
		}
	}
	return numbers
}

// Slot returns where the rows of partition i are.
func (l *Partitioning) Slot(i int) (Slot, ashlar.ShardID) {
	return Slot{Bucket: l.id, Slot: uint8(l.Partitions[i].Slot)}, ashlar.ShardID(l.Partitions[i].Shard)
}
