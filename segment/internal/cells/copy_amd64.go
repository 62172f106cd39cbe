package cells

import "github.com/klauspost/cpuid/v2"

var hasCRC32 = cpuid.CPU.Supports(cpuid.SSE42)

func copyBatch(dst *[DataBytes]byte, coded *[CodedBytes]byte, r *[Batch]Remainder) {
	if hasCRC32 {
		copySSE42(dst, coded, r)
	} else {
		copyPortable(dst, coded, r)
	}
}

//go:noescape
func copySSE42(dst *[DataBytes]byte, coded *[CodedBytes]byte, r *[Batch]Remainder)
