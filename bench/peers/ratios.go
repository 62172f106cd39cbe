package peers

import (
	"fmt"
	"math"

	"ashlar/bench/report"
)

// The plot of ratios has the names of the rows on its left and the figures on its right.
const (
	ratioLeft, ratioRight = 150.0, 455.0
	ratioTop, laneHeight  = 10.0, 19.0
	rowGap                = 9.0
)

// ratioPlot shows one metric of the first server beside the others, on a scale on which
// twice and half are equally far from one.
type ratioPlot struct {
	Title, Less, More string
	Height, Bottom    float64
	One               float64 // where the ratio is one
	X                 []tick
	Rows              []tick
	Marks             []mark
}

// mark is a ratio with its noise.
type mark struct {
	Server       int
	Name, Text   string
	X, Low, High float64
	Y            float64
	Beyond       bool // the difference is beyond the noise
}

// ratioPlot draws the metric of that number in Row.metrics.
func (c *Comparison) ratioPlot(number int) ratioPlot {
	var p ratioPlot
	octaves := 1.0 // on each side of one
	y := ratioTop
	for _, row := range c.Rows {
		m := row.metrics()[number]
		top := y
		for j, cell := range row.cells(c.Servers) {
			if j == 0 {
				continue
			}
			y += laneHeight
			f := cell.ratios[number]
			if f.Median == 0 {
				continue
			}
			result := m.Verdict(f)
			octaves = max(octaves, math.Ceil(math.Abs(math.Log2(f.Median))+0.2))
			noise := f.Noise / 100
			if math.IsNaN(noise) {
				noise = 0
			}
			p.Marks = append(p.Marks, mark{Server: j, Name: c.Servers[j].Name, Text: fmt.Sprintf("%.2f×", f.Median), Y: y - laneHeight/2,
				X: f.Median, Low: f.Median * (1 - noise), High: f.Median * (1 + noise), Beyond: result == report.Better || result == report.Worse})
		}
		p.Rows = append(p.Rows, tick{(top + y) / 2, row.Name()})
		y += rowGap
	}
	place := func(ratio float64) float64 {
		share := (math.Log2(max(ratio, 1e-9))/octaves + 1) / 2
		return ratioLeft + min(max(share, 0), 1)*(ratioRight-ratioLeft)
	}
	for i := range p.Marks {
		k := &p.Marks[i]
		k.X, k.Low, k.High = place(k.X), place(k.Low), place(k.High)
	}
	step := math.Ceil(octaves / 4)
	for n := -math.Floor(octaves/step) * step; n <= octaves; n += step {
		p.X = append(p.X, tick{place(math.Exp2(n)), fmt.Sprintf("%.3g×", math.Exp2(n))})
	}
	p.One, p.Bottom, p.Height = place(1), y, y+38
	return p
}
