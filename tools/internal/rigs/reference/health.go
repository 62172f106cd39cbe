package reference

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

const (
	catalogFile = "systemd/ashlar.catalog"
	alertsFile  = "systemd/alerts/ashlar.yml"
)

// entryHead is the first paragraph of an entry of the catalog: its code and its subject.
var entryHead = regexp.MustCompile(`^# ([A-Z_]+)\n-- \w+\nSubject: (.+)\n`)

// healthCodes returns a section for each entry of the journal's catalog.
func healthCodes(repository string) (string, error) {
	text, err := os.ReadFile(filepath.Join(repository, catalogFile))
	if err != nil {
		return "", err
	}
	var out strings.Builder
	for part := range strings.SplitSeq(string(text), "\n\n") {
		head := entryHead.FindStringSubmatch(part)
		switch {
		case head != nil:
			fmt.Fprintf(&out, "### %s\n\n**%s.**\n", head[1], head[2])
		case strings.HasPrefix(part, "## "):
			out.WriteString(part + "\n\n")
		case !strings.HasPrefix(part, "#"):
			out.WriteString(paragraph(strings.ReplaceAll(part, "@CODE@", "the code")))
		}
	}
	return out.String(), nil
}

// alerts returns a table of the alert rules, and a section for each.
func alerts(repository string) (string, error) {
	text, err := os.ReadFile(filepath.Join(repository, alertsFile))
	if err != nil {
		return "", err
	}
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert, For          string
				Labels, Annotations map[string]string
			}
		}
	}
	if err := yaml.Unmarshal(text, &file); err != nil {
		return "", fmt.Errorf("%s: %w", alertsFile, err)
	}
	var table, sections strings.Builder
	table.WriteString("| alert | severity | after | summary |\n|---|---|---|---|\n")
	for _, group := range file.Groups {
		for _, r := range group.Rules {
			anchor, notes := strings.ToLower(r.Alert), r.Annotations
			runbook := "file:///usr/share/doc/ashlar/docs/reference/alerts.md#" + anchor
			if r.For == "" || r.Labels["severity"] == "" || notes["summary"] == "" || notes["remedy"] == "" || notes["runbook_url"] != runbook {
				return "", fmt.Errorf("%s: %s needs a time, a severity, a summary, a remedy and the runbook_url %s", alertsFile, r.Alert, runbook)
			}
			summary := withPlaceholders(notes["summary"])
			fmt.Fprintf(&table, "| [%s](#%s) | %s | %s | %s |\n", r.Alert, anchor, r.Labels["severity"], r.For, summary)
			fmt.Fprintf(&sections, "## %s\n\n%s%s", r.Alert, paragraph(summary+". "+withPlaceholders(notes["description"])), paragraph(notes["remedy"]))
		}
	}
	return table.String() + "\n" + sections.String(), nil
}

var (
	optionalText = regexp.MustCompile(`\{\{ with .*?\{\{ end \}\}`)
	labelValue   = regexp.MustCompile(`\{\{ \$labels\.(\w+) \}\}`)
	sampleValue  = strings.NewReplacer("{{ $value }}", "*n*", "{{ $value | humanizePercentage }}", "*n* %", "{{ $value | humanizeDuration }}", "*duration*")
)

// withPlaceholders puts names in the place of what Prometheus fills in when an alert fires.
func withPlaceholders(annotation string) string {
	text := optionalText.ReplaceAllString(annotation, "")
	return sampleValue.Replace(labelValue.ReplaceAllString(text, "*$1*"))
}
