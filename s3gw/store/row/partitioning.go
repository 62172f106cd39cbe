package row

import (
	"bytes"
	"fmt"
	"slices"
	"sort"
	"sync"

	"github.com/zeebo/xxh3"

	"ashlar"
)

// Partitioning tells which partition has a key.
//
// Invariant, which PartitioningOf verifies: each key belongs to exactly one partition.
type Partitioning struct {
	Partitions []*Partition
	id         ashlar.BucketID
	roots      uint64
	byShare    map[share][]int // in the order of their ranges; nil if no partition was split
}

// share is a part of the hash space.
type share struct{ root, depth, bits uint32 }

// keyRange has no end if to is empty.
type keyRange struct{ from, to []byte }

// HasRange reports whether the partition has only a range of the keys of its share.
func (p *Partition) HasRange() bool { return len(p.GetFrom())+len(p.GetTo()) > 0 }

// InRange reports whether a key lies in the range of the partition.
func (p *Partition) InRange(key string) bool {
	return key >= string(p.From) && (len(p.To) == 0 || key < string(p.To))
}

// before reports whether a key lies before the end of a range.
func before(key, end []byte) bool { return len(end) == 0 || bytes.Compare(key, end) < 0 }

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
		l.Partitions = make([]*Partition, len(b.Slots))
		for i, shard := range b.Slots {
			l.Partitions[i] = initial(shard, uint32(i))
		}
		return l, nil
	}
	if b.partitionsAfterMerge() > len(b.Partitions) {
		return corrupt()
	}
	l.byShare = map[share][]int{}
	for i, p := range b.Partitions {
		if p.Slot > 0xff || int(p.Parent) > i || !before(p.From, p.To) || bytes.IndexByte(p.From, 0) >= 0 {
			return corrupt()
		}
		at := share{p.Root, p.Depth, p.Bits}
		l.byShare[at] = append(l.byShare[at], i)
	}
	for _, numbers := range l.byShare {
		slices.SortFunc(numbers, func(i, j int) int { return bytes.Compare(b.Partitions[i].From, b.Partitions[j].From) })
	}
	used := 0
	for root := range uint32(l.roots) {
		n, ok := l.cover(share{root: root}, []keyRange{{}})
		if !ok {
			return corrupt()
		}
		used += n
	}
	if used != len(b.Partitions) { // the others overlap them
		return corrupt()
	}
	return l, nil
}

// initials has the partitions of new buckets, by shard and slot. All buckets share them, because
// they would be the largest part of a cached one.
var initials sync.Map

func initial(shard, slot uint32) *Partition {
	p, ok := initials.Load([2]uint32{shard, slot})
	if !ok {
		p, _ = initials.LoadOrStore([2]uint32{shard, slot}, &Partition{Shard: shard, Slot: slot, Root: slot})
	}
	return p.(*Partition)
}

// cover reports whether partitions of a share, and of its halves, fill the gaps exactly, and how many do.
func (l *Partitioning) cover(s share, gaps []keyRange) (used int, ok bool) {
	var left []keyRange
	own := l.byShare[s]
	for _, gap := range gaps {
		filled := false
		for ; !filled && len(own) > 0 && before(l.Partitions[own[0]].From, gap.to); own = own[1:] {
			p := l.Partitions[own[0]]
			filled = bytes.Equal(p.To, gap.to)
			if bytes.Compare(p.From, gap.from) < 0 || !filled && (len(p.To) == 0 || !before(p.To, gap.to)) {
				return 0, false
			}
			if !bytes.Equal(p.From, gap.from) {
				left = append(left, keyRange{gap.from, p.From})
			}
			gap.from, used = p.To, used+1
		}
		if !filled {
			left = append(left, gap)
		}
	}
	if len(left) == 0 || s.depth == DepthMax {
		return used, len(left) == 0
	}
	for bit := range uint32(2) {
		n, ok := l.cover(share{s.root, s.depth + 1, s.bits | bit<<s.depth}, left)
		if !ok {
			return 0, false
		}
		used += n
	}
	return used, true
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
		own := l.byShare[share{root, depth, bits & (1<<depth - 1)}]
		next := sort.Search(len(own), func(i int) bool { return string(l.Partitions[own[i]].From) > key })
		if next > 0 && l.Partitions[own[next-1]].InRange(key) {
			return own[next-1]
		}
	}
}

// Has reports whether a key belongs to a partition, which need not be one of the layout.
func (l *Partitioning) Has(p *Partition, key string) bool {
	root, bits := l.hash(key)
	return root == p.Root && bits&(1<<p.Depth-1) == p.Bits && p.InRange(key)
}

// Heirs returns the numbers of the partitions that have the keys of one of an earlier layout.
func (l *Partitioning) Heirs(of *Partition) (numbers []int) {
	for i, p := range l.Partitions {
		if p.Root == of.Root && (p.Bits^of.Bits)&(1<<min(p.Depth, of.Depth)-1) == 0 && before(p.From, of.To) && before(of.From, p.To) {
			numbers = append(numbers, i)
		}
	}
	return numbers
}

// Slot returns where the rows of partition i are.
func (l *Partitioning) Slot(i int) (Slot, ashlar.ShardID) {
	return Slot{Bucket: l.id, Slot: uint8(l.Partitions[i].Slot)}, ashlar.ShardID(l.Partitions[i].Shard)
}

// Divide returns partitions with the keys of p, and nothing else of it: one with all, or two
// halves. The second half begins at cut or, if that is empty, differs in the next bit of the hash.
func (p *Partition) Divide(parts int, cut []byte) (all []*Partition) {
	for range parts {
		all = append(all, &Partition{Root: p.Root, Depth: p.Depth, Bits: p.Bits, From: p.From, To: p.To, Cuts: p.Cuts})
	}
	switch {
	case parts == 1:
	case len(cut) > 0:
		all[0].To, all[1].From = cut, cut
		all[0].Cuts, all[1].Cuts = p.Cuts+1, p.Cuts+1
	default:
		all[1].Bits |= 1 << p.Depth
		all[0].Depth, all[1].Depth = p.Depth+1, p.Depth+1
	}
	return all
}

// IsDividedBy reports whether each key of p belongs to exactly one of the parts, and they have no others.
func (p *Partition) IsDividedBy(parts []*Partition) bool {
	if len(parts) < 1 || len(parts) > 2 {
		return false
	}
	var cut []byte
	if last := parts[len(parts)-1]; !bytes.Equal(last.From, p.From) {
		cut = last.From
	}
	return slices.EqualFunc(parts, p.Divide(len(parts), cut), func(a, b *Partition) bool {
		return a.Root == b.Root && a.Depth == b.Depth && a.Bits == b.Bits && bytes.Equal(a.From, b.From) && bytes.Equal(a.To, b.To) && before(a.From, a.To)
	})
}
