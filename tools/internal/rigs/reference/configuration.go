package reference

import (
	"encoding"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"ashlar/daemon"
	"ashlar/placement"
	"ashlar/s3gw"
	"ashlar/tools/internal/config/configkeys"
)

const keysFolder = "tools/internal/config/configkeys"

// configuration returns a section for the file of each service.
func configuration() (string, error) {
	var out strings.Builder
	for _, s := range []struct {
		name   string
		config reflect.Type
	}{
		{"placement", reflect.TypeFor[placement.Config]()},
		{"daemon", reflect.TypeFor[daemon.Config]()},
		{"gateway", reflect.TypeFor[s3gw.Config]()},
	} {
		tables, err := configkeys.Of(s.name)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&out, "## %s.toml\n\n", s.name)
		if err := writeKeys(&out, tables, s.config); err != nil {
			return "", fmt.Errorf("%s/%s.toml: %w", keysFolder, s.name, err)
		}
	}
	return out.String(), nil
}

// writeKeys writes the tables of one service. It fails if the descriptions and the type have different keys.
func writeKeys(out *strings.Builder, tables []configkeys.Table, config reflect.Type) error {
	var problems []error
	undescribed := keysOf(config)
	for _, table := range tables {
		prefix := ""
		if table.Name != "" {
			prefix = table.Name + "."
			delete(undescribed, table.Name)
		}
		out.WriteString(table.About + "\n| key | default | type | meaning |\n|---|---|---|---|\n")
		for _, row := range table.Keys {
			var names, kinds []string
			for name := range strings.SplitSeq(row.Name, ", ") {
				t, ok := undescribed[prefix+name]
				if !ok {
					problems = append(problems, fmt.Errorf("%s is not a key, or is described twice", prefix+name))
					continue
				}
				delete(undescribed, prefix+name)
				kinds = append(kinds, kind(name, t))
				if prefix == "" && t.Kind() == reflect.Map {
					name = "[" + name + "]"
				}
				names = append(names, "`"+name+"`")
			}
			fmt.Fprintf(out, "| %s | %s | %s | %s |\n", strings.Join(names, ", "), row.Default, strings.Join(slices.Compact(kinds), ", "), row.Meaning)
		}
		out.WriteString("\n")
	}
	for _, key := range slices.Sorted(maps.Keys(undescribed)) {
		problems = append(problems, fmt.Errorf("the key %s needs a description", key))
	}
	return errors.Join(problems...)
}

// keysOf returns the types of a file's keys. Those of its tables are named TABLE.KEY.
func keysOf(config reflect.Type) map[string]reflect.Type {
	all := map[string]reflect.Type{}
	for key, t := range fields(config) {
		all[key] = t
		for inner, t := range fields(t) {
			all[key+"."+inner] = t
		}
	}
	return all
}

// fields returns the keys of a table or of a list of tables, and none for other types.
func fields(t reflect.Type) map[string]reflect.Type {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || parsesText(t) {
		return nil
	}
	keys := map[string]reflect.Type{}
	for f := range t.Fields() {
		if key, _, _ := strings.Cut(f.Tag.Get("toml"), ","); key != "" && key != "-" {
			keys[key] = f.Type
		}
	}
	return keys
}

func parsesText(t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// kind names how the value of a key is written.
func kind(key string, t reflect.Type) string {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch {
	case parsesText(t) && t.Kind() == reflect.Int64:
		return "duration"
	case parsesText(t), t.Kind() == reflect.String:
		return "string"
	case t.Kind() == reflect.Bool:
		return "boolean"
	case t.Kind() == reflect.Slice:
		return "list"
	case t.Kind() == reflect.Map, t.Kind() == reflect.Struct:
		return "table"
	case strings.Contains(key, "bytes"):
		return "size"
	}
	return "number"
}
