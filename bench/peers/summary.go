package peers

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"ashlar/bench/report"
	"ashlar/bench/s3"
)

// Name returns the title of the row.
func (r Row) Name() string {
	clients := "clients"
	if r.Concurrent == 1 {
		clients = "client"
	}
	if r.Rebuild {
		clients += ", rebuild"
	}
	return fmt.Sprintf("%s %s, %d %s", strings.ToUpper(r.Operation), report.Size(r.ObjectBytes), r.Concurrent, clients)
}

// cpuColumn is the index of the CPU time in Row.metrics.
const cpuColumn = 1

// metrics returns the columns of the row: rate, CPU time, p50 and p99.
func (r Row) metrics() []report.Metric {
	all := report.MetricsFor(s3.MovedBytes(r.Operation, r.ObjectBytes))
	if r.Operation == s3.List {
		all[0].Name = report.CountedIn(r.Operation)
	}
	return all
}

// headOf returns the heading of a metric's column.
func headOf(m report.Metric) string { return strings.Replace(m.Name, "server ", "server CPU ", 1) }

// cell is what one server did in one row.
type cell struct {
	figures []report.Figure // by metric of the row; a median of zero is none
	ratios  []report.Figure // of the first server to this one
	trouble string
}

// roundsMin is the number of rounds that a ratio needs before it is evaluated. Two equal servers
// wrongly appear different in 50 of 100 comparisons with two rounds, in 13 with four, and in 3 with
// six.
const roundsMin = 4

// cells sums the turns of a row up, by server.
func (r Row) cells(servers []Server) (all []cell) {
	for j, turns := range r.Turns {
		c := cell{trouble: troubleOf(turns)}
		for i, m := range r.metrics() {
			var values, ratios []float64
			compared := !servers[j].Floor || i == cpuColumn
			for round, t := range turns {
				value := t.value(m)
				if value == 0 {
					continue
				}
				values = append(values, value)
				if first := r.Turns[0]; compared && round < len(first) && first[round].value(m) > 0 {
					ratios = append(ratios, first[round].value(m)/value)
				}
			}
			c.figures = append(c.figures, report.FigureOf(values))
			ratio := report.FigureOf(ratios)
			if len(ratios) < roundsMin {
				ratio.Noise = math.NaN()
			}
			c.ratios = append(c.ratios, ratio)
		}
		all = append(all, c)
	}
	return all
}

// value is zero for a turn without figures, and for CPU time that nobody asked for.
func (t Turn) value(m report.Metric) float64 {
	if t.Report == nil {
		return 0
	}
	return m.Of(&t.Report.Rounds[0])
}

// measured returns the rounds of the turns that have figures.
func measured(turns []Turn) (rounds []*report.Round) {
	for _, t := range turns {
		if t.Report != nil {
			rounds = append(rounds, &t.Report.Rounds[0])
		}
	}
	return rounds
}

// troubleOf says what went wrong in some turns, with the first reason; empty if nothing did.
func troubleOf(turns []Turn) string {
	var failed, errors int
	var why, sample string
	for _, t := range turns {
		if t.Failure != "" {
			failed++
			if failed == 1 {
				why = t.Failure
			}
		}
		if t.Report != nil && t.Report.Errors() > 0 {
			errors += t.Report.Errors()
			if sample == "" && len(t.Report.ErrorSamples) > 0 {
				sample = t.Report.ErrorSamples[0]
			}
		}
	}
	var all []string
	if failed > 0 {
		all = append(all, fmt.Sprintf("%d of %d turns failed: %s", failed, len(turns), why))
	}
	if errors > 0 {
		all = append(all, fmt.Sprintf("%d operations failed in the other turns, the first: %s", errors, sample))
	}
	return strings.Join(all, "; ")
}

// rating returns the word after a ratio to server j. To be worse than the floor is no finding.
func (c *Comparison) rating(j int, m report.Metric, ratio report.Figure) string {
	if c.Servers[j].Floor {
		return "times"
	}
	return m.Verdict(ratio)
}

// floorConclusion names the rows that are nearest to the floor and furthest from it, if any has figures.
func (c *Comparison) floorConclusion(j int) []string {
	multiple := func(r Row) float64 { return r.cells(c.Servers)[j].ratios[cpuColumn].Median }
	rows := slices.DeleteFunc(slices.Clone(c.Rows), func(r Row) bool { return multiple(r) == 0 })
	if len(rows) == 0 {
		return nil
	}
	slices.SortStableFunc(rows, func(a, b Row) int { return cmp.Compare(multiple(a), multiple(b)) })
	text := fmt.Sprintf("%s uses %.2f times the CPU time of %s in %s", c.Servers[0].Name, multiple(rows[0]), c.Servers[j].Name, rows[0].Name())
	if len(rows) > 1 {
		last := rows[len(rows)-1]
		text += fmt.Sprintf(", and up to %.2f times in %s", multiple(last), last.Name())
	}
	return []string{text + "."}
}

// conclusions says for each other server in how many rows the first one is faster.
func (c *Comparison) conclusions() (all []string) {
	for j := 1; j < len(c.Servers); j++ {
		if c.Servers[j].Floor {
			all = append(all, c.floorConclusion(j)...)
			continue
		}
		count := map[string]int{}
		for _, row := range c.Rows {
			if ratio := row.cells(c.Servers)[j].ratios[0]; ratio.Median > 0 {
				count[row.metrics()[0].Verdict(ratio)]++
			}
		}
		var parts []string
		for _, v := range []struct{ result, words string }{{report.Better, "faster in %s"}, {report.Worse, "slower in %s"},
			{report.Same, "the same within the noise in %s"}, {report.Unknown, "not rated in %s, which needs four rounds"}} {
			if n := count[v.result]; n > 0 && len(parts) == 0 {
				parts = append(parts, fmt.Sprintf(v.words, fmt.Sprintf("%d of %d rows", n, len(c.Rows))))
			} else if n > 0 {
				parts = append(parts, fmt.Sprintf(v.words, fmt.Sprint(n)))
			}
		}
		if len(parts) == 0 {
			parts = []string{"not comparable: no round has figures of both"}
		}
		all = append(all, fmt.Sprintf("%s beside %s: %s.", c.Servers[0].Name, c.Servers[j].Name, strings.Join(parts, ", ")))
	}
	return all
}
