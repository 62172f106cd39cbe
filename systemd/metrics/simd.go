package metrics

import (
	"fmt"

	"github.com/klauspost/cpuid/v2"
	"github.com/prometheus/client_golang/prometheus"
)

// SIMD names the widest instructions that each computation uses on a CPU, or "none".
type SIMD struct{ ErasureCoding, CRC32C, CRC64, MD5 string }

// SIMDInUse returns those of this machine.
func SIMDInUse() SIMD { return simdOf(cpuid.CPU.Supports) }

// simdOf repeats the conditions of reedsolomon, hash/crc32, crc64nvme and md5lanes, none of
// which exports its choice.
func simdOf(has func(...cpuid.FeatureID) bool) SIMD {
	type path struct {
		name string
		ok   bool
	}
	first := func(paths ...path) string {
		for _, p := range paths {
			if p.ok {
				return p.name
			}
		}
		return "none"
	}
	clmul512 := has(cpuid.AVX512F, cpuid.AVX512VL, cpuid.VPCLMULQDQ, cpuid.CLMUL)
	return SIMD{
		ErasureCoding: first(
			path{"avx512-gfni", has(cpuid.AVX512F, cpuid.AVX512DQ, cpuid.GFNI)}, path{"avx-gfni", has(cpuid.AVX, cpuid.GFNI)},
			path{"avx2", has(cpuid.AVX2)}, path{"ssse3", has(cpuid.SSSE3)}, path{"sve", has(cpuid.SVE)}, path{"neon", has(cpuid.ASIMD)}),
		CRC32C: first(path{"sse4.2", has(cpuid.SSE42)}, path{"arm-crc32", has(cpuid.CRC32)}),
		CRC64: first(path{"avx512-clmul", clmul512}, path{"clmul", has(cpuid.SSE2, cpuid.SSE4, cpuid.CLMUL)},
			path{"pmull", has(cpuid.ASIMD, cpuid.PMULL, cpuid.SHA3)}),
		MD5: first(path{"avx512", has(cpuid.AVX512F)}, path{"avx2", has(cpuid.AVX2)}),
	}
}

func (s SIMD) String() string {
	return fmt.Sprintf("erasure-coding=%s crc32c=%s crc64=%s md5=%s", s.ErasureCoding, s.CRC32C, s.CRC64, s.MD5)
}

// Collector exports the names as labels.
func (s SIMD) Collector() prometheus.Collector {
	g := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "ashlar_simd_info", Help: "1; the labels name the CPU instructions in use.",
		ConstLabels: prometheus.Labels{"erasure_coding": s.ErasureCoding, "crc32c": s.CRC32C, "crc64": s.CRC64, "md5": s.MD5},
	})
	g.Set(1)
	return g
}
