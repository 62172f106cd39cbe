// Package racetest scales tests for the race detector.
//
// The detector makes a test five to twenty times slower, and learns little from the hundredth
// repetition of a step. So tests repeat less under it, and fewer of them run at once. The plain run
// does the full job.
//
// Only tests import this package.
package racetest

import (
	"flag"

	"ashlar/internal/race"
)

// Scaled returns the value for a plain run, or the one for a run under the detector.
func Scaled[T any](plain, underDetector T) T {
	if race.Enabled {
		return underDetector
	}
	return plain
}

// Sample returns all cases for a plain run. Under the detector it returns every nth, from the first.
func Sample[T any](cases []T, n int) []T {
	var sample []T
	for i := 0; i < len(cases); i += Scaled(1, n) {
		sample = append(sample, cases[i])
	}
	return sample
}

// ScaleRapid lowers the default of -rapid.checks under the detector. The TestMain of a package with
// property-based tests calls it before it parses the flags.
func ScaleRapid() {
	if !race.Enabled {
		return
	}
	if err := flag.Set("rapid.checks", "10"); err != nil {
		panic(err)
	}
}
