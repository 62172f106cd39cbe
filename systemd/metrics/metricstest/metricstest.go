// Package metricstest judges the metrics of a service: whether they are as
// Prometheus wants them, and whether the manual has them.
//
// The manual's table for a service stands in docs/tasks/monitoring.md below a heading.
// Each row is a metric with its type, its labels and its help text; what Go and
// the kernel say of a process is not listed. A test gives Check a gatherer whose
// metrics all have a value, and the heading. If the table is not what the code
// says, the test prints the right one.
package metricstest

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	dto "github.com/prometheus/client_model/go"
)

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
	_, section, _ := strings.Cut(string(text), "\n"+heading+"\n")
	if section, _, _ = strings.Cut(section, "\n#"); !strings.Contains(section, want.String()) {
		t.Errorf("%s: the table below %q must be:\n%s", page, heading, want.String())
	}
}
