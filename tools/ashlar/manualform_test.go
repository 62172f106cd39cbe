package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"ashlar/tools/internal/rigs/reference"
)

// guideWordsMax keeps the pages in start and tasks short enough to be read in an evening. Past the
// limit, cut a repetition or move details into the reference.
const guideWordsMax = 30_000

// docsPages returns the text of each page below docs, by its path there.
func docsPages(t *testing.T) map[string]string {
	t.Helper()
	texts := map[string]string{}
	for path, text := range pages(t) {
		if name, ok := strings.CutPrefix(path, filepath.Join(repository, "docs")+"/"); ok {
			texts[name] = text
		}
	}
	return texts
}

func TestManualGuidesAreShort(t *testing.T) {
	var words int
	for name, text := range docsPages(t) {
		switch filepath.Dir(name) {
		case "start", "tasks":
			words += len(strings.Fields(text))
		case "reference", "internals":
		default:
			if name != "README.md" {
				t.Errorf("docs/%s belongs in start, tasks, reference or internals", name)
			}
		}
	}
	report := t.Logf
	if words > guideWordsMax {
		report = t.Errorf
	}
	report("start and tasks have %d words of at most %d", words, guideWordsMax)
}

// Tables and images cannot be wrapped, and fenced blocks have real commands and their output.
func TestManualLinesAreWrapped(t *testing.T) {
	for name, text := range docsPages(t) {
		for line := range strings.SplitSeq(fencedCode.ReplaceAllString(text, ""), "\n") {
			bare := strings.TrimSpace(line)
			if utf8.RuneCountInString(line) > reference.LineMax && !strings.HasPrefix(bare, "|") && !strings.HasPrefix(bare, "![") {
				t.Errorf("docs/%s: wrap this line at %d characters: %s", name, reference.LineMax, line)
			}
		}
	}
}

// shownOutput matches a console block in which a command is followed by its output. The word
// after "console" names the test that runs the block: see package tools/internal/rigs/pages.
var shownOutput = regexp.MustCompile("```console[ a-z]*\n( *\\$ .*\n)+ *[^$` \n]")

func TestManualTasksShowOutput(t *testing.T) {
	for name, text := range docsPages(t) {
		if filepath.Dir(name) == "tasks" && !shownOutput.MatchString(text) {
			t.Errorf("docs/%s needs a console block with a command and its output: see CONTRIBUTING.md", name)
		}
	}
}
