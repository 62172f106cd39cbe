package row

import (
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
)

// The model keeps, for every earlier layout, the numbers that the partitions had in it.
func TestLineageFollowsSplitsAndMerges(t *testing.T) {
	type layout struct {
		merges     uint64
		partitions int
		origins    []int // of the present partitions
		ended      []int
	}
	const keepNs = 40
	r := rand.New(rand.NewPCG(1, 1))
	b := &Bucket{Slots: []uint32{0, 0}, Partitions: []*Partition{{}, {Root: 1}}}
	var earlier []*layout
	var mergedAt []int64
	for now := range int64(300) {
		l := &layout{merges: b.Merges.GetCount(), partitions: len(b.Partitions)}
		for number := range b.Partitions {
			l.origins = append(l.origins, number)
		}
		earlier = append(earlier, l)
		number := r.IntN(len(b.Partitions))
		if len(b.Partitions) < 3+r.IntN(8) {
			b.Partitions = append(b.Partitions, &Partition{Parent: uint32(number)})
			for _, l := range earlier {
				l.origins = append(l.origins, l.origins[number])
			}
		} else {
			b.RemovePartition(&Merge{Source: uint32(number), Feed: 1, AtNs: now}, now-keepNs)
			mergedAt = append(mergedAt, now)
			for _, l := range earlier {
				l.ended, l.origins = append(l.ended, l.origins[number]), slices.Delete(l.origins, number, number+1)
			}
		}
		for _, l := range earlier {
			got, ok := b.LineageFrom(l.merges, l.partitions)
			var ended []int
			for _, e := range got.Ended {
				ended = append(ended, e.Origin)
			}
			remembered := len(l.ended) == 0 || mergedAt[l.merges] >= mergedAt[len(mergedAt)-1]-keepNs
			if ok != remembered || ok && (!slices.Equal(got.Origins, l.origins) || !slices.Equal(ended, l.ended)) {
				t.Fatalf("at %d, %+v gives %v and %v, %t", now, l, got.Origins, ended, ok)
			}
		}
	}
	for _, never := range []layout{{merges: b.Merges.Count + 1, partitions: len(b.Partitions)}, {merges: b.Merges.Count, partitions: len(b.Partitions) + 1}, {merges: b.Merges.Count, partitions: 1}} {
		if _, ok := b.LineageFrom(never.merges, never.partitions); ok {
			t.Errorf("the bucket never had %+v", never)
		}
	}
}

func TestRecordRemembersOnlySomeMerges(t *testing.T) {
	for feed, kept := range []int{0, MergesKept} {
		b := &Bucket{Slots: []uint32{0}, Partitions: []*Partition{{}}}
		for range 3 * MergesKept {
			b.Partitions = append(b.Partitions, &Partition{})
			b.RemovePartition(&Merge{Source: 1, Feed: uint64(feed)}, 0)
		}
		if len(b.Merges.Recent) != kept || FormatOf(b) != FormatWithMerges {
			t.Errorf("with feed %d it keeps %d merges in %d bytes, and has format %d", feed, len(b.Merges.Recent), proto.Size(b), FormatOf(b))
		}
	}
}
