// Package alloctest bounds the memory that a function allocates, for the fuzz tests of parsers.
//
// It counts garbage too, and whatever else the process allocates meanwhile. So it suits fuzz targets,
// and tests that do not run in parallel.
//
// Only tests import this package.
package alloctest

import (
	"runtime"
	"strings"
	"testing"
)

// AtMost fails the test if do allocates more than that many bytes in each of three calls. The first
// may fill pools, or coincide with background work.
func AtMost(t testing.TB, bytes int64, do func()) {
	t.Helper()
	var before, after runtime.MemStats
	for range 3 {
		runtime.ReadMemStats(&before)
		do()
		runtime.ReadMemStats(&after)
		if after.TotalAlloc-before.TotalAlloc <= uint64(bytes) {
			return
		}
	}
	t.Errorf("allocated %d bytes, want at most %d", after.TotalAlloc-before.TotalAlloc, bytes)
}

// Stretched returns text at lengths of up to most bytes, since a short input cannot show a cost: repeated
// entirely, and with its middle repeated. Each comes once at full length, and once with fewer repetitions
// than a parser's limit on elements may allow.
func Stretched(text string, most int) (all []string) {
	const few = 240
	for _, cut := range [][2]int{{0, len(text)}, {len(text) / 3, len(text) * 2 / 3}} {
		head, unit, tail := text[:cut[0]], text[cut[0]:cut[1]], text[cut[1]:]
		if free := most - len(head+tail); unit != "" && free > 0 {
			times := free / len(unit)
			all = append(all, head+strings.Repeat(unit, times)+tail, head+strings.Repeat(unit, min(times, few))+tail)
		}
	}
	return all
}
