package manual

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// examples makes a commented file for each service of docs/reference/configuration.md: the keys of the
// page's example with their values, and all others as comments with their defaults.
func examples(text string, files map[string][]byte) {
	sections := regexp.MustCompile(`(?m)^## `).Split(links.ReplaceAllString(text, "$1"), -1)
	for _, section := range sections {
		service, rest, ok := strings.Cut(section, ".toml\n")
		if !ok || strings.Contains(service, "\n") {
			continue
		}
		e := example{set: map[string]string{}}
		fence := regexp.MustCompile("(?s)```toml\n(.*?)```")
		e.read(fence.FindStringSubmatch(rest)[1])
		fmt.Fprintf(&e.out, "# Example for /etc/ashlar/%s.toml. ashlar-config(5) has more, and\n"+
			"# \"ashlar config check\" validates your changes. Lines that begin with #KEY are defaults.\n", service)
		e.write(strings.Replace(rest, fence.FindString(rest), "", 1))
		files["examples/"+service+".toml"] = []byte(e.out.String())
	}
}

// example is a file that is being written.
type example struct {
	set   map[string]string // lines of the page's example, by table.key
	names []string          // the tables that the example has
	out   strings.Builder
}

func (e *example) read(text string) {
	table := ""
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if name, ok := strings.CutPrefix(line, "["); ok {
			table, _, _ = strings.Cut(name, "]")
			e.names = append(e.names, table)
		} else if key, _, ok := strings.Cut(line, " = "); ok {
			if setting, _, optional := strings.Cut(line, "# optional"); optional {
				line = "#" + strings.TrimSpace(setting)
			}
			e.set[table+"."+key] = line
		}
	}
}

var tableTitle = regexp.MustCompile("(?s)^`(\\[+)([a-z-]+)\\]+`(.*)")

// write goes through the tables of the page. Tables of the file come after all other keys.
func (e *example) write(text string) {
	table, mark := "", ""
	var below strings.Builder
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		if m := tableTitle.FindStringSubmatch(paragraph); m != nil {
			e.out.WriteString(below.String())
			below.Reset()
			table, mark = m[2], "#"
			if slices.Contains(e.names, table) {
				mark = ""
			}
			title := strings.Repeat("[", len(m[1])) + table + strings.Repeat("]", len(m[1]))
			fmt.Fprintf(&e.out, "\n%s%s%s\n", wrap(title+strings.TrimSuffix(plain(m[3]), ":")), mark, title)
			continue
		}
		for line := range strings.SplitSeq(paragraph, "\n") {
			if strings.Contains(line, " = {") {
				e.out.WriteString("#" + line + "\n")
			}
			// A row has the keys, their defaults, their types and their meaning.
			cells := strings.Split(line, "|")
			if len(cells) >= 6 && strings.HasPrefix(cells[1], " `") && !strings.Contains(cells[4], "test clusters only") {
				e.row(table, cells, &below)
			}
		}
	}
	e.out.WriteString(below.String())
}

// row writes the keys of one row, with what they mean.
func (e *example) row(table string, cells []string, below *strings.Builder) {
	keys, values := strings.Split(cells[1], ","), strings.Split(cells[2], ",")
	if name := strings.Trim(cells[1], " `"); strings.HasPrefix(name, "[") {
		e.group(name, cells[4], below)
		return
	}
	fmt.Fprintf(&e.out, "\n%s", wrap(plain(cells[4])))
	for i, key := range keys {
		key = strings.Trim(key, " `")
		if line := e.set[table+"."+key]; line != "" {
			e.out.WriteString(line + "\n")
			continue
		}
		value := ""
		if len(values) == len(keys) {
			value = strings.TrimPrefix(strings.TrimSpace(values[i]), "none")
		}
		e.out.WriteString(strings.TrimSpace("#"+key+" = "+value) + "\n")
	}
}

// group writes a table whose keys are names, such as those of members.
func (e *example) group(title, meaning string, below *strings.Builder) {
	fmt.Fprintf(below, "\n%s", wrap(plain(meaning)))
	name := strings.Trim(title, "[]")
	if !slices.Contains(e.names, name) {
		fmt.Fprintf(below, "#%s\n", title)
		return
	}
	fmt.Fprintln(below, title)
	for _, key := range slices.Sorted(maps.Keys(e.set)) {
		if strings.HasPrefix(key, name+".") {
			fmt.Fprintln(below, e.set[key])
		}
	}
}

func plain(text string) string {
	return strings.NewReplacer("`", "", "**", "").Replace(strings.TrimRight(text, "\n"))
}

// wrap makes comment lines of a text.
func wrap(text string) string {
	const width = 96
	var out strings.Builder
	line := "#"
	for _, word := range strings.Fields(text) {
		if len(line)+1+len(word) > width {
			out.WriteString(line + "\n")
			line = "#"
		}
		line += " " + word
	}
	return out.String() + line + "\n"
}
