package manual

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"ashlar/tools/internal/config/configkeys"
)

var fencedTOML = regexp.MustCompile("(?s)```toml\n(.*?)```")

// examples makes a commented file for each service: the keys of its description's example with their
// values, and all others as comments with their defaults.
func examples(files map[string][]byte) error {
	for _, service := range []string{"placement", "daemon", "gateway"} {
		tables, err := configkeys.Of(service)
		if err != nil {
			return err
		}
		e := example{set: map[string]string{}}
		e.read(fencedTOML.FindStringSubmatch(tables[0].About)[1])
		fmt.Fprintf(&e.out, "# Example for /etc/ashlar/%s.toml. ashlar-config(5) has more, and\n"+
			"# \"ashlar config check\" validates your changes. Lines that begin with #KEY are defaults.\n", service)
		for _, table := range tables {
			e.write(table)
		}
		files["examples/"+service+".toml"] = []byte(e.out.String())
	}
	return nil
}

// example is a file that is being written.
type example struct {
	set   map[string]string // lines of the description's example, by table.key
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

// write adds a table. Tables within it come after all its other keys.
func (e *example) write(table configkeys.Table) {
	if table.Name != "" {
		e.header(table)
	}
	var below strings.Builder
	for _, row := range table.Keys {
		switch {
		case strings.Contains(row.Meaning, "test clusters only"):
		case table.Name == "" && slices.Contains(e.names, row.Name):
			e.group(row.Name, row.Meaning, &below)
		default:
			e.row(table.Name, row)
		}
	}
	e.out.WriteString(below.String())
}

// header begins a table. It is a comment unless the description's example has the table.
func (e *example) header(table configkeys.Table) {
	about, rest, _ := strings.Cut(plain(table.About), "\n\n")
	title, _, _ := strings.Cut(about, " ")
	if !slices.Contains(e.names, table.Name) {
		title = "#" + title
	}
	fmt.Fprintf(&e.out, "\n%s%s\n", wrap(strings.TrimSuffix(about, ":")), title)
	for line := range strings.SplitSeq(rest, "\n") {
		if strings.Contains(line, " = {") {
			e.out.WriteString("#" + line + "\n")
		}
	}
}

// row writes the keys of one row, with what they mean.
func (e *example) row(table string, row configkeys.Row) {
	keys, values := strings.Split(row.Name, ", "), strings.Split(row.Default, ", ")
	fmt.Fprintf(&e.out, "\n%s", wrap(plain(row.Meaning)))
	for i, key := range keys {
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
func (e *example) group(name, meaning string, below *strings.Builder) {
	fmt.Fprintf(below, "\n%s[%s]\n", wrap(plain(meaning)), name)
	for _, key := range slices.Sorted(maps.Keys(e.set)) {
		if strings.HasPrefix(key, name+".") {
			fmt.Fprintln(below, e.set[key])
		}
	}
}

func plain(text string) string {
	text = links.ReplaceAllString(text, "$1")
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
