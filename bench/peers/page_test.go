package peers

import (
	"encoding/xml"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"ashlar/bench/measure"
	"ashlar/bench/report"
)

// sample is a comparison with made-up figures: each server after the first is slower by its factor.
func sample(names []string, factors []float64, rows ...Row) *Comparison {
	rng := rand.New(rand.NewPCG(1, 2))
	c := &Comparison{Format: formatVersion, Started: time.Date(2026, 3, 1, 9, 30, 0, 0, time.UTC), Command: "ashlar bench peers servers.toml",
		MemoryBytes: 64 << 30, Rounds: 4, Duration: 10 * time.Second, Warmup: 2 * time.Second, Rows: rows}
	for _, name := range names {
		c.Servers = append(c.Servers, Server{Name: name, About: "4 drives", PIDs: []int{1}})
	}
	for i := range rows {
		rate := 20e6 * math.Pow(float64(rows[i].ObjectBytes)/4096, 0.45)
		for _, factor := range factors {
			turns := make([]Turn, c.Rounds)
			for round := range turns {
				r := report.Round{Seconds: 10, ServerCPU: 8 + rng.Float64()}
				var h measure.Histogram
				for range 10 {
					w := measure.Window{Bytes: rate / factor * (0.9 + 0.2*rng.Float64())}
					w.Operations = w.Bytes / float64(rows[i].ObjectBytes)
					r.Windows = append(r.Windows, w)
					r.Bytes, r.Operations = r.Bytes+w.Bytes, r.Operations+w.Operations
				}
				mean := float64(rows[i].Concurrent) * 1e9 * 10 / r.Operations
				for range min(int(r.Operations), 5000) {
					h.Add(time.Duration(mean * math.Exp(0.4*rng.NormFloat64())))
				}
				r.Latency, r.Distribution = report.LatencyOf(&h), report.DistributionOf(&h)
				turns[round] = Turn{Report: &report.Report{Server: "test/1", Rounds: []report.Round{r},
					Setup: report.Setup{Machine: "AMD EPYC, linux 6.1", CPUs: 16, Endpoints: 1, ObjectBytes: rows[i].ObjectBytes}}}
			}
			c.Rows[i].Turns = append(c.Rows[i].Turns, turns)
		}
	}
	return c
}

func small() Row { return Row{Operation: "put", ObjectBytes: 4096, Concurrent: 64} }

// TestTableOfFigures: the ratio is the median of those in each round.
func TestTableOfFigures(t *testing.T) {
	c := sample([]string{"one", "other"}, []float64{1, 1}, small())
	for j, rates := range [][]float64{{100, 220, 220, 330}, {50, 110, 110, 160}} {
		for round, rate := range rates {
			c.Rows[0].Turns[j][round].Report.Rounds[0] = report.Round{Seconds: 1, Operations: rate, Latency: report.Latency{P50: 2000, P99: 5000}}
		}
	}
	var b strings.Builder
	c.Print(&b)
	want := `PUT 4 KiB, 64 clients  obj/s              server CPU µs/op  p50 ms           p99 ms
  one                  220 ±53.5%         –                 2 ±0.0%          5 ±0.0%
  other                110 ±52.4%         –                 2 ±0.0%          5 ±0.0%
  one / other          2.00 ±1.5% better  –                 1.00 ±0.0% same  1.00 ±0.0% same

one beside other: faster in 1 of 1 rows.
`
	if b.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", b.String(), want)
	}
}

func TestPageIsCompleteAndEscaped(t *testing.T) {
	hostile := `<script>alert("x")</script> & 'y'`
	c := sample([]string{"Ashlar", hostile}, []float64{1, 2}, small(), Row{Operation: "get", ObjectBytes: 64 << 20, Concurrent: 4})
	c.Servers[1].About = hostile
	c.Command = hostile
	c.Rows[1].Turns[1][3] = Turn{Failure: hostile}
	c.Leftovers = []string{hostile}
	var b strings.Builder
	if err := c.WritePage(&b); err != nil {
		t.Fatal(err)
	}
	out := b.String()
	if strings.Contains(out, "<script") || strings.Contains(out, "ZgotmplZ") || strings.Contains(out, "NaN") || strings.Contains(out, "Inf") {
		t.Error("the page has a script, or something that is no text and no figure")
	}
	if found := regexp.MustCompile(`(src|href|@import|url\()[^ ]*`).FindString(out); found != "" {
		t.Errorf("the page needs another file: %s", found)
	}
	for _, want := range []string{"PUT 4 KiB, 64 clients", "GET 64 MiB, 4 clients", "AMD EPYC, linux 6.1; 16 CPUs, 64 GiB of memory", "1 of 4 turns failed: &lt;script&gt;",
		"prefers-color-scheme: dark", "Latency by share of operations, ms", "Throughput by the second, obj/s", "Throughput by the second, MB/s", "test/1", "1 March 2026"} {
		if !strings.Contains(out, want) {
			t.Errorf("the page does not say %q", want)
		}
	}
	// Two servers, four rounds each but one, and two curves of latency in each row.
	if n := strings.Count(out, `<path class="curve`); n != 8+7+2*2 {
		t.Errorf("%d curves", n)
	}
	checkNesting(t, out)
}

// checkNesting reads the page as XML after what HTML alone allows is gone.
func checkNesting(t *testing.T, text string) {
	t.Helper()
	text = regexp.MustCompile(`<meta [^>]*>|<!DOCTYPE html>`).ReplaceAllString(text, "")
	for d := xml.NewDecoder(strings.NewReader(text)); ; {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

// TestPageOfLittle: one server, one short round, and nothing at all.
func TestPageOfLittle(t *testing.T) {
	one := sample([]string{"one"}, []float64{1}, small())
	one.Rounds, one.Rows[0].Turns[0] = 1, one.Rows[0].Turns[0][:1]
	one.Rows[0].Turns[0][0].Report.Rounds[0] = report.Round{Seconds: 0.2, Operations: 1, Bytes: 4096, Windows: []measure.Window{{Bytes: 4096, Operations: 1}}}
	none := sample([]string{"one", "two"}, []float64{1, 1}, small())
	for j := range none.Servers {
		none.Rows[0].Turns[j] = []Turn{{Failure: "refused"}, {}, {}, {}}
	}
	for _, c := range []*Comparison{one, none} {
		out := printed(t, c)
		if strings.Contains(out, "NaN") || strings.Contains(out, "Inf") {
			t.Error(out)
		}
	}
	if out := printed(t, sample([]string{"one", "two"}, []float64{1, 2}, small())); strings.Contains(out, "not rated") {
		t.Error(out)
	}
	few := sample([]string{"one", "two"}, []float64{1, 2}, small())
	few.Rows[0].Turns[1][0] = Turn{Failure: "refused"}
	if out := printed(t, few); !strings.Contains(out, "not rated in 1 of 1 rows") || strings.Contains(out, `class="better"`) {
		t.Error(out)
	}
	if out := printed(t, none); !strings.Contains(out, "no round has figures of both") {
		t.Error(out)
	}
}

func TestTicks(t *testing.T) {
	for _, v := range []float64{0.003, 1, 4.9, 5, 99, 1234, 7e9} {
		ticks, top := linearTicks(v)
		if len(ticks) < 3 || len(ticks) > 7 || top < v || top > 2*v {
			t.Errorf("up to %v: %d ticks to %v", v, len(ticks), top)
		}
		for _, high := range []float64{v, v * 1.1, v * 30, v * 1e5} {
			ticks, place := logTicks(v, high)
			if len(ticks) < 2 || len(ticks) > 9 || place(v) > plotBottom+0.01 || place(high) < plotTop-0.01 {
				t.Errorf("%v to %v: %d ticks, %v to %v", v, high, len(ticks), place(v), place(high))
			}
		}
	}
}
