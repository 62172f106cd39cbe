package report

import (
	"fmt"
	"math"
	"slices"

	"ashlar"
)

// Metric is a figure of a round by which runs are compared.
type Metric struct {
	Name   string
	Of     func(*Round) float64
	Larger bool // larger is better
}

var (
	megabytes    = Metric{"MB/s", func(r *Round) float64 { return r.BytesPerSecond() / 1e6 }, true}
	operations   = Metric{"obj/s", (*Round).OperationsPerSecond, true}
	p50          = Metric{"p50 ms", func(r *Round) float64 { return r.Latency.P50 / 1000 }, false}
	p99          = Metric{"p99 ms", func(r *Round) float64 { return r.Latency.P99 / 1000 }, false}
	p999         = Metric{"p99.9 ms", func(r *Round) float64 { return r.Latency.P999 / 1000 }, false}
	cpuOperation = Metric{"server µs/op", (*Round).ServerMicrosPerOperation, false}
	cpuGigabyte  = Metric{"server s/GB", (*Round).ServerSecondsPerGB, false}

	metrics = []Metric{megabytes, operations, p50, p99, p999, cpuOperation, cpuGigabyte}
)

// MetricsFor returns the metrics for objects of a size: the rate, the server's CPU time,
// and the latencies p50 and p99. The rate is in operations for small objects, and in bytes for large ones.
func MetricsFor(objectBytes int64) []Metric {
	if objectBytes < ashlar.MiB {
		return []Metric{operations, cpuOperation, p50, p99}
	}
	return []Metric{megabytes, cpuGigabyte, p50, p99}
}

// CountedIn returns the unit of an operation's rate. One listing has many objects.
func CountedIn(operation string) string {
	if operation == "list" {
		return "lists/s"
	}
	return operations.Name
}

// Figure is the median of what rounds show, and their noise: half their range in percent of
// its middle, NaN for fewer than two rounds, because one says nothing about noise.
type Figure struct{ Median, Noise float64 }

// FigureOf returns the figure of some rounds; without any its median is zero.
func FigureOf(rounds []float64) Figure {
	if len(rounds) == 0 {
		return Figure{0, math.NaN()}
	}
	all := slices.Sorted(slices.Values(rounds))
	low, high := all[0], all[len(all)-1]
	f := Figure{(all[(len(all)-1)/2] + all[len(all)/2]) / 2, math.NaN()}
	if len(all) > 1 {
		f.Noise = (high - low) / (high + low) * 100
	}
	return f
}

// NoiseText formats the noise.
func (f Figure) NoiseText() string {
	if math.IsNaN(f.Noise) {
		return "not measured"
	}
	return fmt.Sprintf("±%.1f%%", f.Noise)
}

// The results of Metric.Verdict.
const (
	Unknown = "unknown"
	Same    = "same"
	Better  = "better"
	Worse   = "worse"
)

// Verdict evaluates a ratio of two runs: a difference counts only beyond the noise. The difference is
// in percent of the larger run, so that swapping the runs gives the same conclusion.
func (m Metric) Verdict(ratio Figure) string {
	difference := math.Abs(ratio.Median-1) / max(ratio.Median, 1) * 100
	switch {
	case math.IsNaN(ratio.Noise):
		return Unknown
	case difference <= ratio.Noise:
		return Same
	case ratio.Median > 1 == m.Larger:
		return Better
	}
	return Worse
}
