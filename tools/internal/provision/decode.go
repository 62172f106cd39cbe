package provision

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"ashlar"
	"ashlar/tools/internal/config/configerror"
)

// Bounds of what YAML's aliases may expand to.
const (
	aliasBytesMax = 4 * ashlar.MiB
	depthMax      = 32
)

// decoder fills structs by their tags: key names the field, one-of lists a string's values,
// and required rejects a table that has other keys but not this one.
type decoder struct{ budget, depth int }

// scalar is a type with its own syntax.
type scalar interface{ parse(text string) error }

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// pasted matches what word processors put around a value, which YAML would take for a part of it.
var pasted = regexp.MustCompile(`^[“”„‘’«\x{A0}\x{200B}\x{FEFF}]|[\x{A0}\x{200B}]$|:\x{A0}`)

// enter resolves an alias. The caller calls leave, also after an error.
func (d *decoder) enter(n *yaml.Node) (*yaml.Node, error) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	d.depth++
	d.budget -= 1 + len(n.Value)
	switch {
	case d.budget < 0 || d.depth > depthMax:
		return nil, errorAt(n.Line, "the nesting is too deep, or aliases expand to more than %s", ashlar.ExactSize(aliasBytesMax))
	case n.Style&yaml.TaggedStyle != 0 && n.Tag != "!!str":
		return nil, errorAt(n.Line, "YAML tags are not supported: quote a value that begins with !")
	case n.Style == 0 && pasted.MatchString(n.Value):
		return nil, errorAt(n.Line, "%+q has a typographic quote or an invisible character: retype it, or quote the value", pasted.FindString(n.Value))
	}
	return n, nil
}

func (d *decoder) leave() { d.depth-- }

type entry struct{ key, value *yaml.Node }

// entries returns those of a table, followed by those that it inherits with <<.
func (d *decoder) entries(name string, n *yaml.Node) (list []entry, err error) {
	n, err = d.enter(n)
	defer d.leave()
	if err != nil {
		return nil, err
	}
	if n.Kind != yaml.MappingNode && !isNull(n) {
		return nil, errorAt(n.Line, "%s: want a table, with NAME: VALUE in YAML or NAME = VALUE in TOML", name)
	}
	var bases []*yaml.Node
	seen := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key, err := d.enter(pair[0])
		d.leave()
		switch {
		case err != nil:
			return nil, err
		case key.Kind != yaml.ScalarNode:
			return nil, errorAt(key.Line, "%s: a key must be a string", name)
		case key.Tag == "!!merge":
			bases = append(bases, items(pair[1])...)
		case seen[key.Value] != 0:
			return nil, errorAt(key.Line, "%.64q is also on line %d: keep one", key.Value, seen[key.Value])
		default:
			seen[key.Value], list = key.Line, append(list, entry{key, pair[1]})
		}
	}
	for _, base := range bases {
		inherited, err := d.entries("<<", base)
		if err != nil {
			return nil, err
		}
		for _, e := range inherited {
			if seen[e.key.Value] == 0 {
				seen[e.key.Value], list = e.key.Line, append(list, e)
			}
		}
	}
	return list, nil
}

// items takes a single value for a list of one.
func items(n *yaml.Node) []*yaml.Node {
	if n.Kind == yaml.SequenceNode {
		return n.Content
	}
	return []*yaml.Node{n}
}

func (d *decoder) decode(name string, n *yaml.Node, v reflect.Value) error {
	n, err := d.enter(n)
	defer d.leave()
	if err != nil {
		return err
	}
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.New(v.Type().Elem()))
		v = v.Elem()
	}
	own, hasSyntax := v.Addr().Interface().(scalar)
	switch {
	case v.Kind() == reflect.Struct:
		return d.decodeStruct(name, n, v)
	case v.Kind() == reflect.Map:
		return d.decodeMap(name, n, v)
	case isNull(n):
		return errNoValue(name, n)
	case hasSyntax && n.Kind == yaml.ScalarNode:
		err = own.parse(n.Value)
	case v.Kind() == reflect.Slice:
		list := items(n)
		v.Set(reflect.MakeSlice(v.Type(), len(list), len(list)))
		for i := 0; i < len(list) && err == nil; i++ {
			err = d.decode(name, list[i], v.Index(i))
		}
		return err
	case v.Type() == reflect.TypeFor[document]() && n.Kind == yaml.MappingNode:
		tree, err := d.jsonTree(name, n)
		v.SetString(compactJSON(tree))
		return err
	case n.Kind != yaml.ScalarNode:
		return errorAt(n.Line, "%s: want one value, not a list or a table", name)
	default:
		err = setScalar(n.Value, v)
	}
	if err != nil {
		return errorAt(n.Line, "%s: %w", name, err)
	}
	return nil
}

// errNoValue rejects what a template leaves of an unset variable: an empty prefix would
// make a lifecycle rule expire the entire bucket.
func errNoValue(name string, n *yaml.Node) error {
	return errorAt(n.Line, `%s has no value: delete the line, or write "", [] or {} for an empty one`, name)
}

var booleans = map[string]bool{"true": true, "yes": true, "on": true, "false": false, "no": false, "off": false}

func setScalar(text string, v reflect.Value) error {
	switch v.Kind() {
	case reflect.String:
		v.SetString(text)
	case reflect.Bool:
		on, ok := booleans[strings.ToLower(text)]
		if !ok {
			return fmt.Errorf("want true or false, not %.40q", text)
		}
		v.SetBool(on)
	default:
		number, err := strconv.ParseInt(strings.ReplaceAll(text, "_", ""), 10, v.Type().Bits())
		if err != nil {
			return fmt.Errorf("want a whole number up to %d, not %.40q", uint64(1)<<(v.Type().Bits()-1)-1, text)
		}
		v.SetInt(number)
	}
	return nil
}

func (d *decoder) decodeMap(name string, n *yaml.Node, v reflect.Value) error {
	list, err := d.entries(name, n)
	v.Set(reflect.MakeMap(v.Type()))
	for _, e := range list {
		item, node := reflect.New(v.Type().Elem()).Elem(), *e.value
		node.Line = e.key.Line
		if err := d.decode(e.key.Value, &node, item); err != nil {
			return err
		}
		v.SetMapIndex(reflect.ValueOf(e.key.Value), item)
	}
	return err
}

func fieldsOf(t reflect.Type) map[string]reflect.StructField {
	fields := map[string]reflect.StructField{}
	for _, f := range reflect.VisibleFields(t) {
		if key := f.Tag.Get("key"); key != "" {
			fields[key] = f
		}
	}
	return fields
}

func (d *decoder) decodeStruct(name string, n *yaml.Node, v reflect.Value) error {
	list, err := d.entries(name, n)
	if err != nil {
		return err
	}
	fields, where, top := fieldsOf(v.Type()), position{n.Line, map[string]int{}}, v.Type() == reflect.TypeFor[File]()
	for _, e := range list {
		key := e.key.Value
		f, known := fields[key]
		switch {
		case !known:
			if _, isKey := fields["secret-file"]; isKey { // {secret:VALUE} is one key
				key = key[:strings.IndexAny(key+" ", ":= ")]
			}
			return errorAt(e.key.Line, "unknown key %.32q in %s: %s", key, name, suggest(key, fields))
		case !top && (isNull(e.value) || e.value.Alias != nil && isNull(e.value.Alias)):
			return errNoValue(key, e.key)
		}
		field := v.FieldByIndex(f.Index)
		if err := d.decode(key, e.value, field); err != nil {
			return err
		}
		if choices := strings.Fields(f.Tag.Get("one-of")); len(choices) > 0 {
			field = reflect.Indirect(field)
			i := slices.IndexFunc(choices, func(c string) bool { return strings.EqualFold(c, field.String()) })
			if i < 0 {
				return errorAt(e.key.Line, "%s: want %s, not %.40q", key, strings.Join(choices, " or "), field.String())
			}
			field.SetString(choices[i])
		}
		where.keys[key] = e.key.Line
	}
	for key, f := range sorted(fields) {
		if f.Tag.Get("required") != "" && where.keys[key] == 0 && len(list) > 0 {
			return errorAt(n.Line, "%s: the key %s is missing", name, key)
		}
	}
	if p, ok := v.Addr().Interface().(interface{ setPosition(position) }); ok {
		p.setPosition(where)
	}
	return nil
}

func suggest(key string, fields map[string]reflect.StructField) string {
	_, isBucket := fields["versioning"]
	_, isKey := fields["secret-file"]
	switch near := configerror.Nearest(key[:min(len(key), 64)], fields); {
	case isBucket && key == "remove":
		return "a file never deletes a bucket; use `ashlar bucket delete`"
	case isKey && key == "secret":
		return "keep secrets out of this file with secret-file or secret-env"
	case near != "":
		return "did you mean " + near + "?"
	}
	return "want one of " + strings.Join(slices.Sorted(maps.Keys(fields)), ", ")
}

// jsonTree converts a policy that is written as a table. Dates stay as they are written.
func (d *decoder) jsonTree(name string, n *yaml.Node) (any, error) {
	n, err := d.enter(n)
	defer d.leave()
	if err != nil {
		return nil, err
	}
	switch tag := n.ShortTag(); {
	case n.Kind == yaml.MappingNode:
		list, err := d.entries(name, n)
		table := map[string]any{}
		for i := 0; i < len(list) && err == nil; i++ {
			table[list[i].key.Value], err = d.jsonTree(list[i].key.Value, list[i].value)
		}
		return table, err
	case n.Kind == yaml.SequenceNode:
		list := make([]any, len(n.Content))
		for i := 0; i < len(list) && err == nil; i++ {
			list[i], err = d.jsonTree(name, n.Content[i])
		}
		return list, err
	case isNull(n):
		return nil, errNoValue(name, n)
	case tag == "!!bool":
		return booleans[strings.ToLower(n.Value)], nil
	case (tag == "!!int" || tag == "!!float") && json.Valid([]byte(n.Value)):
		return json.Number(n.Value), nil
	}
	return n.Value, nil
}
