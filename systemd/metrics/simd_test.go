package metrics

import (
	"slices"
	"testing"

	"github.com/klauspost/cpuid/v2"
)

func TestSIMDFollowsTheCPU(t *testing.T) {
	haswell := []cpuid.FeatureID{cpuid.SSE2, cpuid.SSSE3, cpuid.SSE4, cpuid.SSE42, cpuid.CLMUL, cpuid.AVX, cpuid.AVX2}
	for want, features := range map[string][]cpuid.FeatureID{
		"erasure-coding=none crc32c=none crc64=none md5=none":      nil,
		"erasure-coding=neon crc32c=arm-crc32 crc64=none md5=none": {cpuid.ASIMD, cpuid.CRC32},
		"erasure-coding=avx2 crc32c=sse4.2 crc64=clmul md5=avx2":   haswell,
		"erasure-coding=avx512-gfni crc32c=sse4.2 crc64=avx512-clmul md5=avx512": slices.Concat(haswell,
			[]cpuid.FeatureID{cpuid.AVX512F, cpuid.AVX512DQ, cpuid.AVX512VL, cpuid.GFNI, cpuid.VPCLMULQDQ}),
	} {
		got := simdOf(func(ids ...cpuid.FeatureID) bool {
			return !slices.ContainsFunc(ids, func(id cpuid.FeatureID) bool { return !slices.Contains(features, id) })
		})
		if got.String() != want {
			t.Errorf("%v, want %s", got, want)
		}
	}
}

func TestServicesExportSIMD(t *testing.T) {
	all, err := Registry("daemon", "1").Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		if f.GetName() == "ashlar_simd_info" && len(f.GetMetric()[0].GetLabel()) == 4 {
			return
		}
	}
	t.Error("there is no ashlar_simd_info with four labels")
}
