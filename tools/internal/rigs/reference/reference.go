// Package reference generates the pages of docs/reference that describe the source:
//
//	commands.md        from the help of the commands
//	configuration.md   from the services' Config types, with the descriptions in package configkeys
//	health-codes.md    from systemd/ashlar.catalog
//	alerts.md          from systemd/alerts/ashlar.yml
//
// The text around the generated part of each page is in the folder text. The pages are committed.
// TestManualReferenceIsCurrent in tools/ashlar compares them with Pages, and writes them with -update.
// The tables of metrics.md need running services, so package metricstest writes those.
package reference

import (
	"embed"
	"errors"
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

//go:embed text
var sources embed.FS

// Marker begins every generated page.
const Marker = "<!-- Generated"

// LineMax is the number of characters at which the manual wraps.
const LineMax = 120

// Pages returns the text of each page, by its name in docs/reference.
func Pages(root *cobra.Command, repository string) (map[string]string, error) {
	keys, keysErr := configuration()
	codes, codesErr := healthCodes(repository)
	rules, rulesErr := alerts(repository)
	if err := errors.Join(keysErr, codesErr, rulesErr); err != nil {
		return nil, err
	}
	pages := map[string]string{}
	for _, p := range []struct{ name, source, body string }{
		{"commands.md", "the help of the commands", commands(root)},
		{"configuration.md", keysFolder, keys},
		{"health-codes.md", catalogFile, codes},
		{"alerts.md", alertsFile, rules},
	} {
		text, err := sources.ReadFile("text/" + p.name)
		if err != nil {
			return nil, err
		}
		head := fmt.Sprintf("%s from %s by: go test ./tools/ashlar -run TestManual -update -->\n", Marker, p.source)
		page := strings.Replace(string(text), "{{.}}", strings.TrimSpace(p.body)+"\n", 1)
		pages[p.name] = head + strings.TrimSpace(page) + "\n"
	}
	return pages, nil
}

var (
	pagePath = regexp.MustCompile(`docs/([a-z]+/[a-z-]+\.md)(#[a-z0-9_-]+)?`)
	// word is what a line is not broken in: it can contain code and the text of a link.
	word = regexp.MustCompile("(?:`[^`]+`|\\[[^]]+\\]\\(|\\d %|\\S)+")
)

// paragraph wraps plain text, and turns the paths of the manual's pages in it into links.
func paragraph(text string) string {
	text = pagePath.ReplaceAllStringFunc(strings.Join(strings.Fields(text), " "), link)
	var lines []string
	for _, w := range word.FindAllString(text, -1) {
		if last := len(lines) - 1; last >= 0 && len(lines[last])+1+len(w) <= LineMax {
			lines[last] += " " + w
		} else {
			lines = append(lines, w)
		}
	}
	return strings.Join(lines, "\n") + "\n\n"
}

// link turns "docs/tasks/disks.md#find-a-drive" into "[disks: find a drive](../tasks/disks.md#find-a-drive)".
func link(target string) string {
	page, heading, hasHeading := strings.Cut(target, "#")
	title := strings.TrimSuffix(path.Base(page), ".md")
	if hasHeading {
		title += ": " + heading
	}
	return fmt.Sprintf("[%s](../%s)", strings.ReplaceAll(title, "-", " "), strings.TrimPrefix(target, "docs/"))
}
