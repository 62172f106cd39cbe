package compress

import (
	"encoding/binary"
	"math"
)

// mayShrink reports whether a block is worth giving to zstd. It looks at about 5 % of a full block.
// A wrong answer costs only time or space.
func mayShrink(b []byte) bool {
	const shortest = 64 // below it, the headers take what could be saved
	return len(b) >= shortest && (skewed(b) || repeats(b))
}

// skewed reports whether some byte values are more frequent in a sample than chance explains.
func skewed(b []byte) bool {
	const spots, spotBytes = 64, 64
	var counts [256]uint16
	n := min(len(b), spots*spotBytes)
	if n == len(b) {
		for _, c := range b {
			counts[c]++
		}
	} else {
		for i := range spots {
			for _, c := range b[i*(len(b)-spotBytes)/(spots-1):][:spotBytes] {
				counts[c]++
			}
		}
	}
	squares := 0
	for _, c := range counts {
		squares += int(c) * int(c)
	}
	// For random bytes the mean is n + n²/256, and the standard deviation n/11. A full block
	// passes the limit if about a twentieth of it is text.
	return squares > n+n*n/256+n/2
}

// repeats reports whether a long run of the block occurs twice. It compares words at multiples of
// a step with words at multiples of step-1: some pair of those has any given distance.
func repeats(b []byte) bool {
	const tableBits = 12
	var seen [1 << tableBits]uint32
	word := func(at int) (slot, value uint32) {
		w := binary.LittleEndian.Uint64(b[at:]) * 0x9e3779b97f4a7c15
		return uint32(w >> (64 - tableBits)), uint32(w>>16) | 1
	}
	step := int(math.Sqrt(float64(len(b)))) / 2
	for at := 0; at+8 <= len(b); at += step {
		slot, value := word(at)
		seen[slot] = value
	}
	for i, at := 0, 0; at+8 <= len(b); i, at = i+1, at+step-1 {
		// Every step-th position is in both series.
		if slot, value := word(at); seen[slot] == value && i%step != 0 {
			return true
		}
	}
	return false
}
