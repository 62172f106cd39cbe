package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/spf13/cobra"
)

const repository = "../.."

// pages returns the text of the manual's pages and of the journal catalog, by path.
func pages(t *testing.T) map[string]string {
	t.Helper()
	texts := map[string]string{}
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md", "systemd/ashlar.catalog"} {
		paths, err := filepath.Glob(filepath.Join(repository, pattern))
		if err != nil || len(paths) == 0 {
			t.Fatalf("no pages match %s: %v", pattern, err)
		}
		for _, path := range paths {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			texts[path] = string(text)
		}
	}
	return texts
}

var (
	fencedCode = regexp.MustCompile("(?s)```[a-z ]*\n(.*?)```")
	inlineCode = regexp.MustCompile("`([^`]+)`")
	linkTarget = regexp.MustCompile(`\]\(([^)]+)\)`)
	heading    = regexp.MustCompile(`(?m)^#+ (.*)$`)
)

func withoutCode(page string) string {
	return inlineCode.ReplaceAllString(fencedCode.ReplaceAllString(page, ""), "_")
}

// anchors returns the fragments that GitHub gives the headings of a page.
func anchors(page string) (all []string) {
	for _, h := range heading.FindAllStringSubmatch(fencedCode.ReplaceAllString(page, ""), -1) {
		all = append(all, strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-', r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, h[1]))
	}
	return all
}

func TestManualLinks(t *testing.T) {
	all, inIndex, anchorsOf := pages(t), map[string]bool{}, map[string][]string{}
	for path, page := range all {
		anchorsOf[path] = anchors(page)
	}
	for path, page := range all {
		for _, link := range linkTarget.FindAllStringSubmatch(withoutCode(page), -1) {
			if strings.Contains(link[1], "://") {
				continue
			}
			file, fragment, _ := strings.Cut(link[1], "#")
			target := path
			if file != "" {
				target = filepath.Join(filepath.Dir(path), file)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %v", path, err)
			} else if fragment != "" && !slices.Contains(anchorsOf[target], fragment) {
				t.Errorf("%s links to %s, which has no such heading", path, link[1])
			}
			inIndex[target] = inIndex[target] || path == filepath.Join(repository, "docs/README.md")
		}
	}
	for path := range all {
		if filepath.Ext(path) == ".md" && filepath.Base(path) != "README.md" && !inIndex[path] {
			t.Errorf("docs/README.md does not link to %s", path)
		}
	}
}

var (
	invocation  = regexp.MustCompile(`(?m)(?:^|[ (]|\./|\./tools/)ashlar ([^\n#;&)]*)`)
	commandWord = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)
	flagWord    = regexp.MustCompile(`^--([a-z][a-z0-9-]*)`)
)

// checkInvocation reports the first command or flag in the arguments that does not exist.
func checkInvocation(cmd *cobra.Command, arguments string) error {
	arguments, _, _ = strings.Cut(arguments, " | ")
	words := strings.Fields(arguments)
	for ; len(words) > 0 && cmd.HasSubCommands() && commandWord.MatchString(words[0]); words = words[1:] {
		sub, _, err := cmd.Find(words[:1])
		if err != nil || sub == cmd {
			return fmt.Errorf("%s has no command %s", cmd.CommandPath(), words[0])
		}
		cmd = sub
	}
	cmd.InitDefaultHelpFlag()
	cmd.InitDefaultVersionFlag()
	for _, word := range words {
		if flag := flagWord.FindStringSubmatch(word); flag != nil && cmd.Flag(flag[1]) == nil {
			return fmt.Errorf("%s has no flag %s", cmd.CommandPath(), word)
		}
	}
	return nil
}

func allCommands(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		all = append(all, allCommands(sub)...)
	}
	return all
}

// removedFlag matches the first two cells of a row in the changelog's table of removed names.
var removedFlag = regexp.MustCompile("(?m)^(\\|[^|]*\\|) `--[a-z-]+` ")

func TestManualCommandsExist(t *testing.T) {
	cmd, checked := root(), 0
	for _, wrong := range []string{"stauts", "disk pull b1/d02", "status --verbose", "disk drain b1/d02 --wait --now"} {
		if checkInvocation(cmd, wrong) == nil {
			t.Errorf("ashlar %s passes the check", wrong)
		}
	}
	for path, page := range pages(t) {
		if filepath.Base(path) == "commands.md" {
			continue // its fenced blocks are help texts, where "ashlar" also begins sentences
		}
		if filepath.Base(path) == "CHANGELOG.md" {
			page = removedFlag.ReplaceAllString(page, "$1")
		}
		code := fencedCode.FindAllStringSubmatch(page, -1)
		spans := inlineCode.FindAllStringSubmatch(fencedCode.ReplaceAllString(page, ""), -1)
		for _, c := range append(code, spans...) {
			for _, call := range invocation.FindAllStringSubmatch(c[1], -1) {
				checked++
				if err := checkInvocation(cmd, call[1]); err != nil {
					t.Errorf("%s: ashlar %s: %v", path, call[1], err)
				}
			}
		}
		// A flag that the text names by itself must belong to some command.
		for _, span := range spans {
			flag := flagWord.FindStringSubmatch(span[1])
			if flag == nil || flag[1] == "endpoint-url" || flag[1] == "help" { // the first is aws-cli's
				continue
			}
			if !slices.ContainsFunc(allCommands(cmd), func(c *cobra.Command) bool { return c.Flag(flag[1]) != nil }) {
				t.Errorf("%s: no command has the flag --%s", path, flag[1])
			}
		}
	}
	if checked < 100 {
		t.Errorf("found only %d commands in the manual", checked)
	}
}

// discouraged matches terms that have a standard replacement; docs/start/concepts.md defines those.
var discouraged = regexp.MustCompile(`(?i)\b(room|verdicts?|whole|seats?|stand-ins?|roll call|anew|made again|given up|for good|in the clear|` +
	`called back|(is|are) away|gets? on|go(es)? on|believe[sd]?|judge[sd]?|refus(e[sd]?|als?)|answer(s|ed)?|slots?|rights|span of time)\b`)

func TestManualAndHelpUseStandardTerms(t *testing.T) {
	texts := pages(t)
	for _, cmd := range allCommands(root()) {
		flags := regexp.MustCompile(`--[a-z-]+`).ReplaceAllString(cmd.Flags().FlagUsages(), "")
		texts[cmd.CommandPath()] = strings.Join([]string{cmd.Short, cmd.Long, flags}, "\n")
	}
	for name, text := range texts {
		for line := range strings.Lines(withoutCode(text)) {
			// WHOLE is a result that scripts read.
			if term := discouraged.FindString(line); term != "" && term != "WHOLE" {
				t.Errorf("%s: use the standard term for %q in: %s", name, term, line)
			}
		}
	}
}
