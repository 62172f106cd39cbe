package provision

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2/unstable"
	"go.yaml.in/yaml/v3"

	"ashlar/tools/internal/config/configerror"
)

var tomlStart = regexp.MustCompile(`\A(\s*#.*\n)*\s*(\[|[\w.-]+\s*=)`)

// isTOML decides by the file's name, or else by its first statement.
func isTOML(path string, text []byte) bool {
	extension := strings.ToLower(filepath.Ext(path))
	return extension == ".toml" || !slices.Contains([]string{".yaml", ".yml", ".json"}, extension) && tomlStart.Match(text)
}

// parse returns both formats as YAML's tree, which has line numbers.
func parse(path string, text []byte) (*yaml.Node, error) {
	if len(bytes.TrimSpace(text)) == 0 {
		return nil, fmt.Errorf("%s is empty: to declare nothing, put a comment into it", path)
	}
	lines := strings.SplitAfter(string(text), "\n")
	if i := slices.IndexFunc(lines, func(line string) bool { return !utf8.ValidString(line) }); i >= 0 {
		return nil, errorAt(i+1, "a character is not in UTF-8: save the file with that encoding")
	}
	if isTOML(path, text) {
		return parseTOML(text, lines)
	}
	root := &yaml.Node{Kind: yaml.MappingNode}
	for in, found := yaml.NewDecoder(bytes.NewReader(text)), false; ; {
		var doc yaml.Node
		switch err := in.Decode(&doc); {
		case err == io.EOF:
			return root, nil
		case err != nil:
			return nil, yamlError(path, lines, err)
		case isNull(doc.Content[0]):
		case found:
			return nil, errorAt(doc.Line, "a second YAML document begins: merge the two, or apply them as two files")
		default:
			root, found = doc.Content[0], true
		}
	}
}

var tabIndent = regexp.MustCompile(`^ *\t`)

func yamlError(path string, lines []string, err error) error {
	message, line := strings.TrimPrefix(err.Error(), "yaml: "), 0
	_, noLine := fmt.Sscanf(message, "line %d:", &line)
	for n := max(line-1, 1); n <= min(line+1, len(lines)); n++ { // the parser's line is approximate
		text := strings.TrimSuffix(lines[n-1], "\n")
		switch strange := configerror.StrangeCharacter(text); {
		case tabIndent.MatchString(text):
			return errorAt(n, "YAML does not allow a tab here: indent with spaces")
		case strings.HasPrefix(text, "```"), strings.HasPrefix(strings.TrimSpace(text), "//"):
			return errorAt(n, "this is not YAML: delete the line, or begin it with #")
		case strange != nil && !strings.Contains(text, "`"):
			return &lineError{n, strange}
		}
	}
	if noLine != nil {
		return fmt.Errorf("%s: invalid YAML: %s", path, message)
	}
	_, message, _ = strings.Cut(message, ": ")
	return errorAt(line, "invalid YAML here or just below (%s): check the indentation, and quote values with * or \": \"", message)
}

// tomlTree builds the tree of a TOML file. It keeps repeated keys, which the decoder rejects.
type tomlTree struct {
	lineEnds []uint32
	// tables has the tables and lists of tables that later lines may extend.
	tables map[tomlKey]*yaml.Node
	headed map[*yaml.Node]bool
}

type tomlKey struct {
	parent *yaml.Node
	name   string
}

func parseTOML(text []byte, lines []string) (*yaml.Node, error) {
	t, end := tomlTree{tables: map[tomlKey]*yaml.Node{}, headed: map[*yaml.Node]bool{}}, uint32(0)
	for _, line := range lines[:len(lines)-1] {
		end += uint32(len(line))
		t.lineEnds = append(t.lineEnds, end)
	}
	var parser unstable.Parser
	root := &yaml.Node{Kind: yaml.MappingNode}
	current := root
	for parser.Reset(text); parser.NextExpression(); {
		if e := parser.Expression(); e.Kind == unstable.KeyValue {
			t.set(current, e)
		} else {
			current = t.header(root, e)
		}
	}
	if bad, ok := errors.AsType[*unstable.ParserError](parser.Error()); ok {
		line := t.line(uint32(cap(text) - cap(bad.Highlight)))
		return nil, &lineError{line, configerror.InTOML(strings.TrimSuffix(lines[line-1], "\n"), "the value", bad.Message)}
	}
	return root, parser.Error()
}

func (t *tomlTree) line(offset uint32) int {
	before, _ := slices.BinarySearch(t.lineEnds, offset+1)
	return before + 1
}

// descend follows a dotted key, and returns its last part with the table that holds it.
func (t *tomlTree) descend(table *yaml.Node, e *unstable.Node) (parent, key *yaml.Node) {
	for parts := e.Key(); parts.Next(); {
		if key != nil {
			next := t.tables[tomlKey{table, key.Value}]
			if next == nil {
				next = t.add(table, key, yaml.MappingNode)
			}
			table = next
			if next.Kind == yaml.SequenceNode {
				table = next.Content[len(next.Content)-1]
			}
		}
		key = &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: string(parts.Node().Data), Line: t.line(parts.Node().Raw.Offset)}
	}
	return table, key
}

func (t *tomlTree) add(parent, key *yaml.Node, kind yaml.Kind) *yaml.Node {
	n := &yaml.Node{Kind: kind, Line: key.Line}
	parent.Content, t.tables[tomlKey{parent, key.Value}] = append(parent.Content, key, n), n
	return n
}

func (t *tomlTree) header(root *yaml.Node, e *unstable.Node) *yaml.Node {
	parent, key := t.descend(root, e)
	n, kind := t.tables[tomlKey{parent, key.Value}], yaml.MappingNode
	if e.Kind == unstable.ArrayTable {
		kind = yaml.SequenceNode
	}
	if n == nil || n.Kind != kind || t.headed[n] {
		n = t.add(parent, key, kind)
	}
	if kind == yaml.SequenceNode {
		n.Content = append(n.Content, &yaml.Node{Kind: yaml.MappingNode, Line: key.Line})
		return n.Content[len(n.Content)-1]
	}
	t.headed[n] = true
	return n
}

func (t *tomlTree) set(table *yaml.Node, e *unstable.Node) {
	parent, key := t.descend(table, e)
	parent.Content = append(parent.Content, key, t.value(e.Value(), key.Line))
}

func (t *tomlTree) value(e *unstable.Node, line int) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Value: string(e.Data), Line: max(line, t.line(e.Raw.Offset))}
	switch e.Kind {
	case unstable.Array:
		n.Kind = yaml.SequenceNode
		for items := e.Children(); items.Next(); {
			n.Content = append(n.Content, t.value(items.Node(), line))
		}
	case unstable.InlineTable:
		n.Kind = yaml.MappingNode
		for items := e.Children(); items.Next(); {
			t.set(n, items.Node())
		}
	case unstable.String:
		n.Style = yaml.DoubleQuotedStyle
	case unstable.Integer:
		if number, err := strconv.ParseInt(n.Value, 0, 64); err == nil {
			n.Value = strconv.FormatInt(number, 10)
		}
	}
	return n
}
