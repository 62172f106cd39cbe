package row

// A merge removes a partition from a bucket's record, and the later ones get lower numbers. A position in the
// feed has a cursor for each number, so the record keeps the recent merges, by which a position is translated.

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"
)

const (
	// FormatWithMerges is the format of a Bucket that has had a merge.
	FormatWithMerges = 4
	// FormatMerge is the format of a Relocation that is a merge.
	FormatMerge = 3
)

// MergesKept bounds the merges that a record remembers.
const MergesKept = PartitionsMax

// Precedes reports whether both have one share of the hash space, and the range of q begins where that of p ends.
func (p *Partition) Precedes(q *Partition) bool {
	return p.Root == q.Root && p.Depth == q.Depth && p.Bits == q.Bits && len(p.To) > 0 && bytes.Equal(p.To, q.From)
}

// Joined returns p under a new guard, with the keys of a partition that it precedes or follows.
func (p *Partition) Joined(source *Partition, guard uint64) *Partition {
	joined := proto.CloneOf(p)
	if p.Precedes(source) {
		joined.To = source.To
	} else {
		joined.From = source.From
	}
	joined.Guard, joined.Moves = guard, max(p.Moves, source.Moves)
	if p.Shard != source.Shard { // the log indexes of two shards do not order the events of a key
		joined.Moves = max(p.Moves, source.Moves+1)
	}
	return joined
}

// RemovePartition removes the source of a merge, and remembers that. It completes m, and forgets the merges
// before a time. Without a feed no position is valid, so it then remembers none.
func (b *Bucket) RemovePartition(m *Merge, keepFromNs int64) {
	m.Partitions = uint32(len(b.Partitions))
	if m.ChangedNs != 0 {
		m.ChangedNs = max(m.ChangedNs, b.Merges.LastChangeNs())
	}
	for _, p := range b.Partitions[b.partitionsAfterMerge():] {
		m.Parents = append(m.Parents, p.Parent)
	}
	var recent []*Merge
	if m.Feed != 0 {
		recent = b.Merges.GetRecent()
		for len(recent) > 0 && (recent[0].AtNs < keepFromNs || len(recent) >= MergesKept) {
			recent = recent[1:]
		}
		recent = append(recent, m)
	}
	b.Partitions = slices.Delete(b.Partitions, int(m.Source), int(m.Source)+1)
	for _, p := range b.Partitions {
		p.Parent = 0 // its numbers are outdated
	}
	b.Merges = &Merges{Count: b.Merges.GetCount() + 1, Partitions: uint32(len(b.Partitions)), Recent: recent}
}

// LastChangeNs returns a time that no change in the feed of a merged partition exceeds, or 0 if there was none.
func (m *Merges) LastChangeNs() int64 {
	recent := m.GetRecent()
	for i, merge := range slices.Backward(recent) {
		followsForgotten := i == 0 && m.Count > uint64(len(recent))
		switch {
		case merge.ChangedNs != 0:
			return merge.ChangedNs
		case merge.Last > 0, followsForgotten:
			return merge.AtNs
		}
	}
	return 0
}

// partitionsAfterMerge returns how many partitions the last merge has left, or the new bucket had.
func (b *Bucket) partitionsAfterMerge() int {
	if b.Merges == nil {
		return len(b.Slots)
	}
	return int(b.Merges.Partitions)
}

// Lineage says what has become of the feeds of the partitions that a bucket had earlier.
type Lineage struct {
	// Origins has, for each partition, the number of the earlier one whose feed it continues.
	Origins []int
	// Ended are the feeds that merges have ended since.
	Ended []EndedFeed
}

// EndedFeed is the feed of a merge's source. It had continued that of the earlier partition Origin.
type EndedFeed struct {
	Origin int
	*Merge
}

// LineageFrom starts when the bucket had had so many merges, and had so many partitions. It reports false
// if that never was, or if the record has forgotten a merge since.
func (b *Bucket) LineageFrom(merges uint64, partitions int) (l Lineage, ok bool) {
	count, recent := b.Merges.GetCount(), b.Merges.GetRecent()
	if merges > count || count-merges > uint64(len(recent)) {
		return l, false
	}
	for number := range partitions {
		l.Origins = append(l.Origins, number)
	}
	for _, m := range recent[len(recent)-int(count-merges):] {
		if !l.extend(int(m.Partitions)-len(m.Parents), m.Parents) || int(m.Source) >= len(l.Origins) {
			return Lineage{}, false
		}
		l.Ended = append(l.Ended, EndedFeed{l.Origins[m.Source], m})
		l.Origins = slices.Delete(l.Origins, int(m.Source), int(m.Source)+1)
	}
	var parents []uint32
	for number := b.partitionsAfterMerge(); number < len(b.Partitions); number++ {
		parents = append(parents, b.Partitions[number].Parent)
	}
	if !l.extend(b.partitionsAfterMerge(), parents) {
		return Lineage{}, false
	}
	return l, true
}

// extend follows the splits that have added partitions from the number first on, and has their parents.
func (l *Lineage) extend(first int, parents []uint32) bool {
	if first < 0 || len(l.Origins) < first || len(l.Origins) > first+len(parents) {
		return false
	}
	for _, parent := range parents[len(l.Origins)-first:] {
		if int(parent) >= len(l.Origins) {
			return false
		}
		l.Origins = append(l.Origins, l.Origins[parent])
	}
	return true
}
