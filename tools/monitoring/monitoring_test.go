//go:build integration

package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/segment/segmenttest"
)

const (
	alertsFile = "../../systemd/alerts/ashlar.yml"
	dashboards = "../../systemd/dashboards"
	manual     = "../../docs/reference/metrics.md"
)

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// metricsOf returns the labels of each metric that the manual has. The tests of the services
// see to it that these are the ones that there are.
func metricsOf(t *testing.T) map[string][]string {
	t.Helper()
	all := map[string][]string{"ashlar_build_info": {"service", "version", "revision", "go"}, "ashlar_certificate_end_timestamp_seconds": {"certificate"}}
	for _, row := range regexp.MustCompile("(?m)^\\| `(ashlar_\\w+)` \\| (\\w+) \\| ([^|]*) \\|").FindAllStringSubmatch(read(t, manual), -1) {
		labels := append(all[row[1]], strings.Split(strings.ReplaceAll(row[3], "`", ""), ", ")...)
		all[row[1]] = labels
		if row[2] == "histogram" {
			all[row[1]+"_count"], all[row[1]+"_sum"], all[row[1]+"_bucket"] = labels, labels, append(slices.Clone(labels), "le")
		}
	}
	if len(all) < 50 {
		t.Fatalf("%s has %d metrics", manual, len(all))
	}
	return all
}

var selector = regexp.MustCompile(`(ashlar_\w+)(?:\{([^}]*)\})?`)

// checkNames complains about metrics and labels that no service has.
func checkNames(t *testing.T, known map[string][]string, what, expr string) {
	t.Helper()
	for _, m := range selector.FindAllStringSubmatch(expr, -1) {
		labels, ok := known[m[1]]
		if !ok {
			t.Errorf("%s: there is no metric %s", what, m[1])
		}
		for _, l := range regexp.MustCompile(`(\w+)[!=]`).FindAllStringSubmatch(m[2], -1) {
			if !slices.Contains(labels, l[1]) {
				t.Errorf("%s: %s has no label %s", what, m[1], l[1])
			}
		}
	}
}

func TestDashboards(t *testing.T) {
	known := metricsOf(t)
	rules := "groups:\n- name: panels\n  rules:\n"
	for _, b := range boards {
		if got := read(t, filepath.Join(dashboards, b.name+".json")); !bytes.Equal([]byte(got), b.json()) {
			t.Errorf("%s.json is not what boards.go says: run `go generate` in tools/monitoring", b.name)
		}
		for _, v := range b.variables {
			checkNames(t, known, b.title, v[1])
		}
		for _, p := range b.panels {
			for i := 0; i < len(p.queries); i += 2 {
				checkNames(t, known, b.title+", "+p.title, p.queries[i])
				expr := strings.ReplaceAll(p.queries[i], "$__rate_interval", "5m")
				rules += fmt.Sprintf("  - record: panel:%s:%d\n    expr: %q\n", b.name, strings.Count(rules, "\n"), expr)
			}
		}
	}
	path := filepath.Join(t.TempDir(), "panels.yml")
	if err := os.WriteFile(path, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "check", "rules", path)
}

func promtool(t *testing.T, args ...string) {
	t.Helper()
	integrationtest.Needs(t, "promtool")
	tool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed (Debian: prometheus), so the expressions are not parsed")
	}
	if out, err := exec.Command(tool, args...).CombinedOutput(); err != nil {
		t.Errorf("promtool %v: %v\n%s", args, err, out)
	}
}

// notAlerted are the health codes that no alert names, with what tells of them instead.
var notAlerted = map[string]string{
	health.StripesUnreadable: "AshlarUnreadable", health.GroupsUnreadable: "AshlarUnreadable", health.ShardsUnavailable: "AshlarUnreadable",
	health.QuorumLost: "AshlarQuorumLost", health.Forming: "whoever installs it",
	health.ShardsLost: "AshlarUnreadable", health.ShardsRolledBack: "AshlarUnreadable", health.ReplicasLagging: "AshlarMetadataAtEdge",
	health.ReplicasLost: "AshlarMetadataAtEdge", health.ReplicasMoving: "nobody: it ends by itself",
	health.ReplicaKept:     "nobody: it only holds space",
	health.HostMaintenance: "whoever started it",
	health.ScrubPaused:     "AshlarScrubOverdue",
	health.DiskDraining:    "whoever wanted it", health.DiskUnused: "whoever added it", health.VersionsMixed: "AshlarVersionsMixed",
}

func TestAlerts(t *testing.T) {
	known, text := metricsOf(t), read(t, alertsFile)
	checkNames(t, known, alertsFile, text)
	named := map[string]bool{}
	for _, m := range regexp.MustCompile(`code=~?"([A-Z_|]+)"`).FindAllStringSubmatch(text, -1) {
		for _, code := range strings.Split(m[1], "|") {
			named[code] = true
			if !slices.Contains(health.Names(), code) {
				t.Errorf("there is no health code %s", code)
			}
		}
	}
	for _, code := range health.Names() {
		if instead := notAlerted[code]; named[code] == (instead != "") {
			t.Errorf("%s: named by an alert: %v, told by something else: %q", code, named[code], instead)
		}
	}
	promtool(t, "check", "rules", alertsFile)
}

func TestAlertsFire(t *testing.T) {
	if testing.Short() {
		t.Skip("evaluates the rules over days of samples")
	}
	t.Setenv("TMPDIR", segmenttest.MemoryDir(t)) // each case creates a database
	t.Setenv("GOGC", "800")                      // a quarter of its time would go into collections
	promtool(t, "test", "rules", "testdata/alerts.yml", "testdata/alerts-over-hours.yml")
}
