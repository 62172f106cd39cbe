package peers

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"ashlar/bench/report"
)

// The inner edges of a plot, in the units of its drawing.
const (
	plotWidth, plotHeight = 520.0, 250.0
	plotLeft, plotRight   = 52.0, 508.0
	plotTop, plotBottom   = 12.0, 212.0
)

// plot is what the template draws: everything is in the units of the drawing.
type plot struct {
	Title, Across string // what it shows, and what its horizontal axis is
	X, Y          []tick
	Borders       []float64 // vertical lines between rounds
	Lines         []line
}

type tick struct {
	At   float64
	Text string
}

// line is the curve of one server, whose number selects the colour.
type line struct {
	Server int
	Name   string
	Path   string
}

type point struct{ x, y float64 }

// path writes SVG's path data. A lone point becomes a dot, because lines have round ends.
func path(points []point) string {
	var b strings.Builder
	for i, p := range points {
		fmt.Fprintf(&b, "%c%.1f %.1f", "ML"[min(i, 1)], p.x, p.y)
	}
	if len(points) == 1 {
		b.WriteString("h0.01")
	}
	return b.String()
}

// timePlot has the rate of each second, round after round.
func (c *Comparison) timePlot(row Row) plot {
	rate := row.metrics()[0]
	p := plot{Title: "Throughput by the second, " + rate.Name, Across: "seconds of measurement in each round"}
	highest := 0.0
	each(row, func(_, _ int, r *report.Round) {
		for _, s := range seconds(r, rate) {
			highest = max(highest, s.y)
		}
	})
	if highest == 0 {
		return plot{}
	}
	var top float64
	p.Y, top = linearTicks(highest)
	width := (plotRight - plotLeft) / float64(c.Rounds)
	word, stride := "round ", 1
	if c.Rounds > 6 {
		word, stride = "", (c.Rounds+11)/12
	}
	for round := range c.Rounds {
		left := plotLeft + float64(round)*width
		if round > 0 {
			p.Borders = append(p.Borders, left)
		}
		if round%stride == 0 {
			p.X = append(p.X, tick{left + width/2, fmt.Sprint(word, round+1)})
		}
	}
	each(row, func(server, round int, r *report.Round) {
		var points []point
		for _, s := range seconds(r, rate) {
			x := plotLeft + (float64(round)+0.02+0.96*s.x/max(r.Seconds, 1e-9))*width
			points = append(points, point{x, plotBottom - s.y/top*(plotBottom-plotTop)})
		}
		p.Lines = append(p.Lines, line{server, c.Servers[server].Name, path(points)})
	})
	return p
}

// each calls f for every turn with figures.
func each(row Row, f func(server, round int, r *report.Round)) {
	for server, turns := range row.Turns {
		for round, t := range turns {
			if t.Report != nil {
				f(server, round, &t.Report.Rounds[0])
			}
		}
	}
}

// seconds returns the middle of each window and the rate in it. A last window that is much shorter than
// a second is too noisy, and is left out if there are others.
func seconds(r *report.Round, rate report.Metric) (all []point) {
	for i, w := range r.Windows {
		length := min(1, r.Seconds-float64(i))
		if length <= 0 || length < 0.3 && i > 0 {
			break
		}
		part := report.Round{Seconds: length, Bytes: w.Bytes, Operations: w.Operations}
		all = append(all, point{float64(i) + length/2, rate.Of(&part)})
	}
	return all
}

// latencyPlot has the latency by share of operations. On the axis, 90 %, 99 % and 99.9 % are equally
// far apart, so that the few slow operations can be seen.
func (c *Comparison) latencyPlot(row Row) plot {
	curves := make([][]report.Quantile, len(row.Turns))
	low, high, last := math.Inf(1), 0.0, 0.0
	for server, turns := range row.Turns {
		curves[server] = distribution(turns)
		for _, q := range curves[server] {
			low, high, last = min(low, q.Micros), max(high, q.Micros), max(last, q.Share)
		}
	}
	if high == 0 {
		return plot{}
	}
	p := plot{Title: "Latency by share of operations, ms", Across: "share of operations that took no longer"}
	nines := func(share float64) float64 { return -math.Log10(1 - share) }
	across := func(share float64) float64 { return plotLeft + nines(share)/nines(last)*(plotRight-plotLeft) }
	for _, share := range []float64{0.5, 0.9, 0.99, 0.999, 0.9999} {
		if share <= last {
			p.X = append(p.X, tick{across(share), fmt.Sprintf("%.4g%%", share*100)})
		}
	}
	var up func(float64) float64
	p.Y, up = logTicks(low/1000, high/1000)
	for server, curve := range curves {
		var points []point
		for _, q := range curve {
			points = append(points, point{across(q.Share), up(q.Micros / 1000)})
		}
		if len(points) > 0 {
			p.Lines = append(p.Lines, line{server, c.Servers[server].Name, path(points)})
		}
	}
	return p
}

// distribution has the median over the rounds of every point that all of them have.
func distribution(turns []Turn) (all []report.Quantile) {
	rounds, values := measured(turns), map[float64][]float64{}
	for _, r := range rounds {
		for _, q := range r.Distribution {
			if q.Share > 0 && q.Share < 1 && q.Micros > 0 {
				values[q.Share] = append(values[q.Share], q.Micros)
			}
		}
	}
	for share, v := range values {
		if len(v) == len(rounds) {
			all = append(all, report.Quantile{Share: share, Micros: report.FigureOf(v).Median})
		}
	}
	slices.SortFunc(all, func(a, b report.Quantile) int { return int(math.Copysign(1, a.Share-b.Share)) })
	return all
}

// linearTicks returns four to seven ticks from zero to a round number above the highest value.
func linearTicks(highest float64) (all []tick, top float64) {
	step := math.Pow(10, math.Floor(math.Log10(highest/3)))
	for _, factor := range []float64{1, 2, 2.5, 5, 10} {
		if highest/(step*factor) <= 5 {
			step *= factor
			break
		}
	}
	count := math.Ceil(highest / step)
	for n := 0.0; n <= count; n++ {
		all = append(all, tick{plotBottom - n/count*(plotBottom-plotTop), report.Thousands(n * step)})
	}
	return all, count * step
}

// logTicks returns ticks at 1, 2 and 5 of each power of ten, or at the powers alone if
// there are many, and the function that places a value. The outermost are the edges.
func logTicks(low, high float64) (all []tick, place func(float64) float64) {
	var values []float64
	for power := math.Floor(math.Log10(low)); len(values) < 2 || values[len(values)-1] < high; power++ {
		for _, factor := range []float64{1, 2, 5} {
			v := factor * math.Pow(10, power)
			if v <= low {
				values = values[:0] // the edge is the last one below
			}
			if len(values) < 2 || values[len(values)-1] < high {
				values = append(values, v)
			}
		}
	}
	bottom, top := math.Log(values[0]), math.Log(values[len(values)-1])
	place = func(v float64) float64 {
		return plotBottom - (math.Log(v)-bottom)/(top-bottom)*(plotBottom-plotTop)
	}
	for _, v := range values {
		power := math.Round(math.Log10(v)*10) / 10
		if len(values) <= 8 || power == math.Trunc(power) {
			all = append(all, tick{place(v), report.Thousands(v)})
		}
	}
	return all, place
}
