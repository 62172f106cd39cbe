package peers

import (
	"strings"
	"testing"

	"ashlar/bench/report"
)

func TestOnlyCPUTimeIsComparedWithTheFloor(t *testing.T) {
	c := sample([]string{"one", "floor"}, []float64{1, 1}, small(), Row{Operation: "head", ObjectBytes: 1 << 20, Concurrent: 1})
	c.Servers[1].Floor = true
	for i, row := range c.Rows {
		for j, cpu := range []float64{float64(3 + i), 2} {
			for _, turn := range row.Turns[j] {
				turn.Report.Rounds[0] = report.Round{Seconds: 1, Operations: 100, ServerCPU: cpu, Latency: report.Latency{P50: 1, P99: 1}}
			}
		}
	}
	out := strings.Join(strings.Fields(printed(t, c)), " ")
	for _, want := range []string{
		"one / floor – 1.50 ±0.0% times – –",
		"HEAD 1 MiB, 1 client obj/s",
		"one uses 1.50 times the CPU time of floor in PUT 4 KiB, 64 clients, and up to 2.00 times in HEAD 1 MiB, 1 client.",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is missing from %.900s", want, out)
		}
	}
}
