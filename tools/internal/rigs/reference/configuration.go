package reference

import (
	"bytes"
	"encoding"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"ashlar/daemon"
	"ashlar/placement"
	"ashlar/s3gw"
)

// keysFile is keys/SERVICE.toml. It describes each key of the service's Config type exactly once.
type keysFile struct {
	Table []struct {
		Name  string // of the TOML table; empty for the top-level keys
		About string // Markdown that precedes the keys
		Keys  []keyRow
	}
}

// keyRow describes a key, or several with ", " between their names and between their defaults.
// A test of package settings compares the defaults with those of the services.
type keyRow struct{ Name, Default, Meaning string }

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
		file := "keys/" + s.name + ".toml"
		text, err := sources.ReadFile(file)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&out, "## %s.toml\n\n", s.name)
		if err := writeKeys(&out, text, s.config); err != nil {
			return "", fmt.Errorf("tools/internal/rigs/reference/%s: %w", file, err)
		}
	}
	return out.String(), nil
}

// writeKeys writes the tables of one service. It fails if the descriptions and the type have different keys.
func writeKeys(out *strings.Builder, descriptions []byte, config reflect.Type) error {
	var file keysFile
	if err := toml.NewDecoder(bytes.NewReader(descriptions)).DisallowUnknownFields().Decode(&file); err != nil {
		return err
	}
	var problems []error
	undescribed := keysOf(config)
	for _, table := range file.Table {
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
