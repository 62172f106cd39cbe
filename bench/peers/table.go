package peers

import (
	"fmt"
	"io"
	"math"
	"strings"
	"unicode"
	"unicode/utf8"

	"ashlar/bench/report"
)

// Print writes the comparison for a terminal: for each row the figures of every server, and
// then the ratios of the first one to the others.
func (c *Comparison) Print(w io.Writer) {
	var lines [][]string // a line of one cell is a remark and does not widen the columns
	for _, row := range c.Rows {
		lines = append(lines, c.rowLines(row)...)
	}
	var widths []int
	for _, line := range lines {
		for i, text := range line {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			if len(line) > 1 {
				widths[i] = max(widths[i], utf8.RuneCountInString(text))
			}
		}
	}
	for _, line := range lines {
		var b strings.Builder
		for i, text := range line {
			b.WriteString(text + strings.Repeat(" ", max(0, widths[i]-utf8.RuneCountInString(text))+2))
		}
		fmt.Fprintln(w, strings.TrimRight(b.String(), " "))
	}
	for _, text := range c.conclusions() {
		fmt.Fprintln(w, plain(text))
	}
	for _, text := range c.remarks() {
		fmt.Fprintln(w, plain(text))
	}
	for _, text := range c.Leftovers {
		fmt.Fprintln(w, "not removed: "+plain(text))
	}
	if c.Interrupted {
		fmt.Fprintln(w, "interrupted: the figures are of the turns that were complete")
	}
}

func (c *Comparison) rowLines(row Row) (lines [][]string) {
	metrics := row.metrics()
	head := []string{row.Name()}
	for _, m := range metrics {
		head = append(head, headOf(m))
	}
	lines = append(lines, head)
	cells := row.cells(c.Servers)
	for j, cell := range cells {
		line := []string{"  " + plain(c.Servers[j].Name)}
		for _, f := range cell.figures {
			line = append(line, figureText(f))
		}
		lines = append(lines, line)
	}
	for j := 1; j < len(cells); j++ {
		line := []string{"  " + plain(c.Servers[0].Name+" / "+c.Servers[j].Name)}
		for i, f := range cells[j].ratios {
			line = append(line, ratioText(f, c.rating(j, metrics[i], f)))
		}
		lines = append(lines, line)
	}
	for j, turns := range row.Turns {
		if cost := report.DeviceCost(measured(turns)...); cost != "" {
			lines = append(lines, []string{"  " + plain(c.Servers[j].Name) + ": " + cost})
		}
	}
	for _, note := range c.notes(row) {
		lines = append(lines, []string{"  " + plain(note)})
	}
	for j, cell := range cells {
		if cell.trouble != "" {
			lines = append(lines, []string{"  ! " + plain(c.Servers[j].Name+": "+cell.trouble)})
		}
	}
	return append(lines, []string{""})
}

// absent is printed in place of a missing figure.
const absent = "–"

func figureText(f report.Figure) string {
	if f.Median == 0 {
		return absent
	}
	return report.Thousands(f.Median) + noiseText(f)
}

func ratioText(f report.Figure, rating string) string {
	if f.Median == 0 {
		return absent
	}
	return fmt.Sprintf("%.2f%s %s", f.Median, noiseText(f), rating)
}

// noiseText is empty for too few rounds.
func noiseText(f report.Figure) string {
	if math.IsNaN(f.Noise) {
		return ""
	}
	return " " + f.NoiseText()
}

// plain keeps control characters in text from users and servers from reaching the terminal.
func plain(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return unicode.ReplacementChar
	}, text)
}
