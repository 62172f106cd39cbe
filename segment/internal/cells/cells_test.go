package cells

import (
	"bytes"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"ashlar/segment/format"
)

func TestCopyAgreesWithTheStandardLibrary(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	for name, run := range map[string]func(*[DataBytes]byte, *[CodedBytes]byte, *[Batch]Remainder){
		"this CPU": copyBatch, "portable": copyPortable,
	} {
		for shift := range 17 { // every alignment
			coded, space := make([]byte, 3*shift+CodedBytes)[3*shift:], make([]byte, DataBytes+32)
			random.Read(coded)
			var got [Batch]Remainder
			run((*[DataBytes]byte)(space[shift:]), (*[CodedBytes]byte)(coded), &got)
			want := make([]byte, len(space))
			for i, r := range got {
				data := coded[i*codedCell:][:format.CellBytes]
				copy(want[shift+i*format.CellBytes:], data)
				for _, seed := range []uint32{0, ^uint32(0), uint32(random.Uint64())} {
					if got, want := r.Extend(seed), crc32.Update(seed, castagnoli, data); got != want {
						t.Fatalf("%s: cell %d from %#x: %#x, want %#x", name, i, seed, got, want)
					}
				}
			}
			if !bytes.Equal(space, want) {
				t.Fatalf("%s: wrong bytes at alignment %d", name, shift)
			}
		}
	}
}

// BenchmarkCopy copies more than any cache holds.
func BenchmarkCopy(b *testing.B) {
	const batches = 2048
	coded, dst := bytes.Repeat([]byte{1}, batches*CodedBytes), bytes.Repeat([]byte{1}, batches*DataBytes)
	b.SetBytes(DataBytes)
	for i := 0; b.Loop(); i = (i + 1) % batches {
		Copy((*[DataBytes]byte)(dst[i*DataBytes:]), (*[CodedBytes]byte)(coded[i*CodedBytes:]))
	}
}
