package peers

import (
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"strings"

	"ashlar/bench/report"
)

//go:embed page.html
var pageText string

var pageTemplate = template.Must(template.New("page").Parse(pageText))

// page is what the template shows. All texts are escaped by it.
type page struct {
	*Comparison
	Title    string
	When     string
	Length   string // of a turn
	Machine  string
	Verdicts []string
	Remarks  []string
	Ratios   []ratioPlot
	Sections []section
	Setups   []setup
}

// section is one row of work.
type section struct {
	Name     string
	Heads    []string
	Lines    []figureLine
	Ratios   []ratioLine
	Notes    []string
	Troubles []string
	Plots    []plot
}

type figureLine struct {
	Server  int
	Name    string
	Figures []barFigure
}

// barFigure is a figure with a bar whose full width, 100, is the largest in its column.
type barFigure struct {
	Text, Noise string
	Bar         float64
}

type ratioLine struct {
	Name   string
	Ratios []ratioCell
}

type ratioCell struct{ Text, Noise, Verdict string }

// setup says what is known about a server.
type setup struct {
	Server                int
	Name, Says, About, By string
}

// WritePage writes the comparison as one HTML file that needs no other.
func (c *Comparison) WritePage(w io.Writer) error {
	p := page{Comparison: c, Title: c.title(), When: c.Started.Format("2 January 2006, 15:04 MST"), Length: c.length(), Machine: c.machine(), Verdicts: c.conclusions(),
		Remarks: c.remarks()}
	if len(c.Servers) > 1 {
		rate, cpu := c.ratioPlot(0), c.ratioPlot(cpuColumn)
		rate.Title, rate.Less, rate.More = "Throughput of "+c.Servers[0].Name+" beside the others", "slower", "faster"
		cpu.Title, cpu.Less, cpu.More = "CPU time of "+c.Servers[0].Name+" for the same work", "less", "more"
		for _, r := range []ratioPlot{rate, cpu} {
			if len(r.Marks) > 0 {
				p.Ratios = append(p.Ratios, r)
			}
		}
	}
	for _, row := range c.Rows {
		p.Sections = append(p.Sections, c.section(row))
	}
	for j, s := range c.Servers {
		p.Setups = append(p.Setups, c.setup(j, s))
	}
	if err := pageTemplate.Execute(w, p); err != nil {
		return fmt.Errorf("peers: page: %w", err)
	}
	return nil
}

// length returns the duration of a turn.
func (c *Comparison) length() string {
	if c.Count > 0 {
		return fmt.Sprintf("%d operations", c.Count)
	}
	return c.Duration.String()
}

func (c *Comparison) title() string {
	var names []string
	for _, s := range c.Servers {
		names = append(names, s.Name)
	}
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

func (c *Comparison) section(row Row) section {
	s := section{Name: row.Name(), Notes: c.notes(row)}
	metrics := row.metrics()
	cells := row.cells(c.Servers)
	largest := make([]float64, len(metrics))
	for i, m := range metrics {
		s.Heads = append(s.Heads, headOf(m))
		for _, cell := range cells {
			largest[i] = max(largest[i], cell.figures[i].Median)
		}
	}
	for j, cell := range cells {
		line := figureLine{Server: j, Name: c.Servers[j].Name}
		ratios := ratioLine{Name: c.Servers[0].Name + " ÷ " + c.Servers[j].Name}
		for i, f := range cell.figures {
			if f.Median == 0 {
				line.Figures = append(line.Figures, barFigure{Text: absent})
			} else {
				line.Figures = append(line.Figures, barFigure{report.Thousands(f.Median), noiseText(f), f.Median / largest[i] * 100})
			}
			if r := cell.ratios[i]; r.Median == 0 {
				ratios.Ratios = append(ratios.Ratios, ratioCell{Text: absent})
			} else {
				ratios.Ratios = append(ratios.Ratios, ratioCell{fmt.Sprintf("%.2f×", r.Median), noiseText(r), c.rating(j, metrics[i], r)})
			}
		}
		s.Lines = append(s.Lines, line)
		if j > 0 {
			s.Ratios = append(s.Ratios, ratios)
		}
		if cell.trouble != "" {
			s.Troubles = append(s.Troubles, c.Servers[j].Name+": "+cell.trouble)
		}
	}
	for _, p := range []plot{c.timePlot(row), c.latencyPlot(row)} {
		if len(p.Lines) > 0 {
			s.Plots = append(s.Plots, p)
		}
	}
	return s
}

// anyReport returns a report of the server, or of any if it is negative; nil if there is none.
func (c *Comparison) anyReport(server int) *report.Report {
	for _, row := range c.Rows {
		for j, turns := range row.Turns {
			for _, t := range turns {
				if t.Report != nil && (server < 0 || server == j) {
					return t.Report
				}
			}
		}
	}
	return nil
}

func (c *Comparison) machine() string {
	r := c.anyReport(-1)
	if r == nil {
		return "unknown, since nothing was measured"
	}
	return fmt.Sprintf("%s; %d CPUs, %s of memory", r.Setup.Machine, r.Setup.CPUs, report.Size(c.MemoryBytes))
}

func (c *Comparison) setup(j int, s Server) setup {
	v := setup{Server: j, Name: s.Name, About: s.About, Says: "nothing", By: "nothing measured"}
	if r := c.anyReport(j); r != nil {
		v.Says = cmp.Or(r.Server, v.Says)
		scheme := "http"
		if r.Setup.TLS {
			scheme = "https"
		}
		v.By = fmt.Sprintf("%d × %s", r.Setup.Endpoints, scheme)
	}
	return v
}
