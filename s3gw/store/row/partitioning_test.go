package row

import (
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"ashlar"
)

// shortKeys returns all keys of one to four letters a, b and c.
func shortKeys() []string {
	keys := []string{""}
	for i := 0; len(keys[i]) < 4; i++ {
		keys = append(keys, keys[i]+"a", keys[i]+"b", keys[i]+"c")
	}
	return keys[1:]
}

func splitAtRandom(r *rand.Rand, b *Bucket, keys []string) {
	i, cut := r.IntN(len(b.Partitions)), []byte(keys[r.IntN(len(keys))])
	p := b.Partitions[i]
	if !p.InRange(string(cut)) || string(cut) == string(p.From) || r.IntN(4) == 0 {
		cut = nil
	}
	halves := p.Divide(2, cut)
	b.Partitions[i] = halves[0]
	b.Partitions = append(b.Partitions, halves[1])
}

func TestEachKeyHasOnePartition(t *testing.T) {
	keys := shortKeys()
	for seed := range uint64(40) {
		r, id := rand.New(rand.NewPCG(seed, 1)), sampleID()
		b := &Bucket{Id: id[:], Slots: []uint32{0, 1}, Partitions: []*Partition{{}, {Root: 1}}}
		for range 5 {
			splitAtRandom(r, b, keys)
		}
		earlier := slices.Clone(b.Partitions)
		for range 15 {
			splitAtRandom(r, b, keys)
		}
		l, err := PartitioningOf(b)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for _, key := range keys {
			for i, p := range b.Partitions {
				if l.Has(p, key) != (l.Of(key) == i) {
					t.Fatalf("seed %d: %q is in partition %d; %d has it: %t", seed, key, l.Of(key), i, l.Has(p, key))
				}
			}
			for _, p := range earlier {
				if l.Has(p, key) != slices.Contains(l.Heirs(p), l.Of(key)) {
					t.Fatalf("seed %d: %q is in partition %d, and %v has the heirs %v", seed, key, l.Of(key), p, l.Heirs(p))
				}
			}
		}
		for name, damage := range map[string]func(b *Bucket, i int){
			"missing":       func(b *Bucket, i int) { b.Partitions = slices.Delete(b.Partitions, i, i+1) },
			"twice":         func(b *Bucket, i int) { b.Partitions = append(b.Partitions, b.Partitions[i]) },
			"another start": func(b *Bucket, i int) { b.Partitions[i].From = append(b.Partitions[i].From, '!') },
			"another end":   func(b *Bucket, i int) { b.Partitions[i].To = append(b.Partitions[i].To, '!') },
			"deeper":        func(b *Bucket, i int) { b.Partitions[i].Depth++ },
			"far too deep":  func(b *Bucket, i int) { b.Partitions[i].Depth = 40 },
			"no such root":  func(b *Bucket, i int) { b.Partitions[i].Root = 2 },
		} {
			for i := range b.Partitions {
				broken := proto.CloneOf(b)
				damage(broken, i)
				if _, err := PartitioningOf(broken); !ashlar.Is(err, ashlar.Corrupt) {
					t.Fatalf("seed %d, partition %d, %s: %v", seed, i, name, err)
				}
			}
		}
	}
}

func TestOnlyHalvesDivideAPartition(t *testing.T) {
	p := &Partition{Depth: 1, Bits: 1, From: []byte("b"), To: []byte("d")}
	for cut, divides := range map[string]bool{"": true, "c": true, "b0": true, "a": false, "b": false, "d": false, "e": false} {
		if p.IsDividedBy(p.Divide(2, []byte(cut))) != divides {
			t.Errorf("a cut at %q: want %t", cut, divides)
		}
	}
	halves := p.Divide(2, []byte("c"))
	if !p.IsDividedBy(p.Divide(1, nil)) || p.IsDividedBy(halves[:1]) || p.IsDividedBy(halves[1:]) || p.IsDividedBy([]*Partition{p, p}) {
		t.Error("a move must keep exactly the keys")
	}
}
