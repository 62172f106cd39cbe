// Package metricstest checks the metrics of a service: whether they follow Prometheus's conventions,
// and whether the manual has them.
//
// The manual's table for a service stands in docs/reference/metrics.md below a heading.
// Each row is a metric with its type, its labels and its help text; what Go and
// the kernel say of a process is not listed. A test gives Check a gatherer whose
// metrics all have a value, and the heading. If the table is not what the code
// says, the test fails, and with -update-metrics it writes the right one.
package metricstest

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	dto "github.com/prometheus/client_model/go"
)

var update = flag.Bool("update-metrics", false, "write the tables of metrics into the manual")

// Check gathers, lints, and compares with the table below the heading of page.
func Check(t *testing.T, from prometheus.Gatherer, page, heading string) {
	t.Helper()
	all, err := from.Gather()
	if err != nil {
		t.Fatal(err)
	}
	all = slices.DeleteFunc(all, func(f *dto.MetricFamily) bool { return !strings.HasPrefix(f.GetName(), "ashlar_") })
	problems, err := promlint.NewWithMetricFamilies(all).Lint()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
	var want strings.Builder
	want.WriteString("| metric | type | labels | meaning |\n|---|---|---|---|\n")
	for _, f := range all {
		var labels []string
		for _, l := range f.GetMetric()[0].GetLabel() {
			labels = append(labels, "`"+l.GetName()+"`")
		}
		fmt.Fprintf(&want, "| `%s` | %s | %s | %s |\n", f.GetName(), strings.ToLower(f.GetType().String()), strings.Join(labels, ", "), f.GetHelp())
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	// The table is the first one below the heading.
	at := regexp.MustCompile(`(?s)\n` + regexp.QuoteMeta(heading) + `\n.*?\n((?:\|[^\n]*\n)+)`).FindSubmatchIndex(text)
	if at == nil {
		t.Fatalf("%s has no table below %q", page, heading)
	}
	before, table, after := string(text[:at[2]]), string(text[at[2]:at[3]]), string(text[at[3]:])
	switch {
	case table == want.String():
	case *update:
		if err := os.WriteFile(page, []byte(before+want.String()+after), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("%s: run this test with -update-metrics. The table below %q must be:\n%s", page, heading, want.String())
	}
}
