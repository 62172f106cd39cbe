package md5lanes

import (
	"math"

	"github.com/klauspost/cpuid/v2"
)

func init() {
	hashBlocks = func(state *[4][lanesMax]uint32, data *[lanesMax]*byte, blocks int) {
		if width == lanesMax {
			blocks16(state, data, blocks)
		} else {
			blocks8(state, data, blocks)
		}
	}
	switch {
	case cpuid.CPU.Supports(cpuid.AVX512F):
		width = 16
	case cpuid.CPU.Supports(cpuid.AVX2):
		width = 8
	}
}

// sines are the constants of RFC 1321, section 3.4.
//
//lint:ignore U1000 the assembly reads them
var sines = func() (t [64]uint32) {
	for i := range t {
		t[i] = uint32(math.Abs(math.Sin(float64(i+1))) * (1 << 32))
	}
	return t
}()

//go:noescape
func blocks16(state *[4][16]uint32, data *[16]*byte, blocks int)

//go:noescape
func blocks8(state *[4][16]uint32, data *[16]*byte, blocks int)
