// Package manual writes what packages install beside the binary: man pages and the
// completions of shells.
//
//	man/ashlar-….1, .8          a page for each command, from the command table; section 8
//	                            has the services, as their units say
//	man/ashlar-config.5         docs/reference/configuration.md; ashlar-SERVICE.toml.5 lead to it
//	man/ashlar-health.7         docs/reference/health-codes.md
//	examples/SERVICE.toml       commented configurations, from package configkeys
//	completions/{bash,zsh,fish}/…   the files under the names that the shells look for
//
// The same sources give the same bytes: pages have the date of SOURCE_DATE_EPOCH, or none
// that changes. Nothing of this is committed.
package manual

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cpuguy83/go-md2man/v2/md2man"
	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// services are in section 8.
var services = []string{"ashlar-daemon", "ashlar-gateway", "ashlar-placement"}

// pages are those that come from the manual.
var pages = []struct{ source, name, section, about string }{
	{"reference/configuration.md", "ashlar-config", "5", "configuration files of Ashlar"},
	{"reference/health-codes.md", "ashlar-health", "7", "health codes of Ashlar, with causes and remedies"},
}

// Write writes everything below dir. docs is the folder of the manual.
func Write(root *cobra.Command, docs, dir string) error {
	date, err := buildDate()
	if err != nil {
		return err
	}
	files := map[string][]byte{}
	if err := commands(root, date, files); err != nil {
		return err
	}
	if err := examples(files); err != nil {
		return err
	}
	for _, p := range pages {
		text, err := os.ReadFile(filepath.Join(docs, p.source))
		if err != nil {
			return fmt.Errorf("%w: run this where the sources are, or name their docs folder", err)
		}
		files["man/"+p.name+"."+p.section] = page(string(text), p.name, p.section, p.about, date)
	}
	for _, s := range services {
		files["man/"+s+".toml.5"] = []byte(".so man5/ashlar-config.5\n")
	}
	if err := completions(root, files); err != nil {
		return err
	}
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(path, content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

func buildDate() (time.Time, error) {
	epoch := os.Getenv("SOURCE_DATE_EPOCH")
	if epoch == "" {
		return time.Unix(0, 0).UTC(), nil
	}
	seconds, err := strconv.ParseInt(epoch, 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("SOURCE_DATE_EPOCH=%s: want seconds since 1970", epoch)
	}
	return time.Unix(seconds, 0).UTC(), nil
}

// commands adds the pages of a command and of those below it.
func commands(c *cobra.Command, date time.Time, files map[string][]byte) error {
	if c.Hidden || c.Name() == "help" {
		return nil
	}
	c.DisableAutoGenTag = true
	name := strings.ReplaceAll(c.CommandPath(), " ", "-")
	c.Long = cmp.Or(c.Long, c.Short) + more(c, name)
	var page bytes.Buffer
	header := doc.GenManHeader{Section: section(name), Date: &date, Source: "Ashlar", Manual: "Ashlar Manual"}
	if err := doc.GenMan(c, &header, &page); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	// cobra gives the pages below SEE ALSO the section of this one.
	linked := regexp.MustCompile(`(ashlar[a-z\\-]*)\([18]\)`).ReplaceAllFunc(page.Bytes(), func(link []byte) []byte {
		name := string(link[:len(link)-3])
		return []byte(name + "(" + section(strings.ReplaceAll(name, `\`, "")) + ")")
	})
	files["man/"+name+"."+section(name)] = linked
	for _, sub := range c.Commands() {
		if err := commands(sub, date, files); err != nil {
			return err
		}
	}
	return nil
}

// more is what a page has beyond the help of its command.
func more(c *cobra.Command, name string) string {
	var text strings.Builder
	if section(name) == "8" {
		fmt.Fprintf(&text, "\n\n# FILES\n/etc/ashlar/%s.toml\n: described in ashlar-config(5); `ashlar config check` validates it\n", c.Name())
	}
	if c.HasParent() {
		return text.String()
	}
	text.WriteString("\n\n# COMMANDS\n")
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			fmt.Fprintf(&text, "**%s**\n: %s\n\n", sub.Name(), sub.Short)
		}
	}
	text.WriteString("# EXIT STATUS\n")
	for _, e := range exits {
		fmt.Fprintf(&text, "**%d**\n: %s\n\n", e.code, e.means)
	}
	text.WriteString("# FILES\n/etc/ashlar/\n: configuration files of the services: ashlar-config(5). ashlar-health(7) has the health codes.\n")
	return text.String()
}

// exits are the exit codes of all commands.
var exits = []struct {
	code  int
	means string
}{
	{0, "success"}, {1, "failed"}, {2, "invalid usage or configuration"}, {3, "rejected for safety"},
	{4, "the plan is outdated"}, {5, "timed out"}, {10, "the cluster is degraded (`status --check`) or needs an operator (`--strict`)"},
	{11, "data is at risk (`status --check`)"}, {78, "a service under systemd has a wrong configuration"}, {130, "interrupted"},
}

func section(name string) string {
	if slices.Contains(services, name) {
		return "8"
	}
	return "1"
}

// links are those to pages of the manual.
var links = regexp.MustCompile(`\[([^]]*)\]\((#|[a-z0-9./-]+\.md)[^)]*\)`)

// page makes a man page of a page of the manual. Links to other pages are only their text.
func page(text, name, section, about string, date time.Time) []byte {
	_, text, _ = strings.Cut(text, "\n# ") // the comment that names the page's source
	_, text, _ = strings.Cut(text, "\n")   // the title
	text = links.ReplaceAllString(text, "$1")
	head := fmt.Sprintf("%% \"%s\" \"%s\" \"%s\" \"Ashlar\" \"Ashlar Manual\"\n# NAME\n%s \\- %s\n\n# DESCRIPTION\n",
		strings.ToUpper(name), section, date.Format("Jan 2006"), name, about)
	return md2man.Render([]byte(head + strings.ReplaceAll(lists(text), "\n## ", "\n# ")))
}

// lists writes tables as lists, because a terminal may be narrow: what stands in the first
// column, with the columns between it and the last in brackets, and the last one below.
func lists(text string) string {
	var out strings.Builder
	lines := strings.SplitAfter(text, "\n")
	for i, line := range lines {
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		switch {
		case !strings.HasPrefix(line, "|"):
			out.WriteString(line)
		case strings.HasPrefix(line, "|---"), i+1 < len(lines) && strings.HasPrefix(lines[i+1], "|---"):
		default:
			last := len(cells) - 1
			between := strings.Join(strings.Fields(strings.Join(cells[1:last], " ")), " ")
			if between != "" {
				between = " (" + between + ")"
			}
			fmt.Fprintf(&out, "%s%s\n: %s\n\n", strings.TrimSpace(cells[0]), between, strings.TrimSpace(cells[last]))
		}
	}
	return out.String()
}

func completions(root *cobra.Command, files map[string][]byte) error {
	var bash, zsh, fish bytes.Buffer
	if err := errors.Join(root.GenBashCompletionV2(&bash, true), root.GenZshCompletion(&zsh), root.GenFishCompletion(&fish, true)); err != nil {
		return err
	}
	files["completions/bash/ashlar"] = bash.Bytes()
	files["completions/zsh/_ashlar"] = zsh.Bytes()
	files["completions/fish/ashlar.fish"] = fish.Bytes()
	return nil
}
