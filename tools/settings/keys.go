package settings

import (
	"encoding"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"ashlar"
	"ashlar/daemon"
	"ashlar/placement"
	"ashlar/s3gw"
	"ashlar/tools/internal/config/configerror"
)

// services are the files that there are, by the name of their service.
var services = []struct {
	name   string
	config reflect.Type
}{
	{"placement", reflect.TypeFor[placement.Config]()},
	{"daemon", reflect.TypeFor[daemon.Config]()},
	{"gateway", reflect.TypeFor[s3gw.Config]()},
}

var textual = reflect.TypeFor[encoding.TextUnmarshaler]()

// fields returns the keys of a table and the types of their values.
func fields(t reflect.Type) map[string]reflect.Type {
	t = element(t)
	if !table(t) {
		return nil
	}
	keys := map[string]reflect.Type{}
	for f := range t.Fields() {
		if key, _, _ := strings.Cut(f.Tag.Get("toml"), ","); f.IsExported() && key != "" && key != "-" {
			keys[key] = f.Type
		}
	}
	return keys
}

// table reports whether a value is written as a table of known keys.
func table(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && !reflect.PointerTo(t).Implements(textual)
}

// isDuration reports whether a type is a duration.
func isDuration(t reflect.Type) bool {
	return t.Kind() == reflect.Int64 && reflect.PointerTo(t).Implements(textual)
}

// durationKeys returns the keys of a file, also in its tables, that are durations.
func durationKeys(config reflect.Type) map[string]bool {
	all := map[string]bool{}
	for key, t := range fields(config) {
		if isDuration(element(t)) {
			all[key] = true
		}
		maps.Copy(all, durationKeys(t))
	}
	return all
}

// element is what a pointer or a list of tables is made of.
func element(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice && table(element(t.Elem())) {
		t = t.Elem()
	}
	return t
}

// find returns the type of the value that a key has, or nil.
func find(t reflect.Type, path []string) reflect.Type {
	for _, part := range path {
		if t = element(t); t.Kind() == reflect.Map {
			t = t.Elem()
			continue
		}
		keys := fields(t)
		if t = keys[part]; t == nil {
			return nil
		}
	}
	return t
}

// unknownKey says what was perhaps meant by a key that the file cannot have.
func unknownKey(config reflect.Type, path []string) error {
	shown := show(path)
	last := path[len(path)-1]
	table := path[:len(path)-1]
	if known := find(config, table); known != nil {
		if near := configerror.Nearest(last, fields(known)); near != "" {
			return fmt.Errorf("unknown key %s: did you mean %s?", shown, near)
		}
	}
	for key, t := range fields(config) {
		if _, ok := fields(t)[last]; ok {
			return fmt.Errorf("unknown key %s: it belongs below [%s]", shown, key)
		}
	}
	if _, ok := fields(config)[last]; ok {
		return fmt.Errorf("unknown key %s: %s belongs above the first [table]", shown, last)
	}
	for _, s := range services {
		if _, ok := fields(s.config)[last]; ok && len(table) == 0 {
			return fmt.Errorf("unknown key %s: it is one of %s.toml", shown, s.name)
		}
	}
	return fmt.Errorf("unknown key %s: ashlar-config(5) has those that there are", shown)
}

var plainKey = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]{0,31}$`)

// show prints a key, unless it may be a secret that stands in the wrong place.
func show(path []string) string {
	if slices.ContainsFunc(path, func(part string) bool { return !plainKey.MatchString(part) }) {
		return "on this line"
	}
	return strings.Join(path, ".")
}

// secret reports whether the value of a key is not to be shown.
func secret(path []string) bool {
	last := strings.ToLower(path[len(path)-1])
	return !strings.HasSuffix(last, "-file") && regexp.MustCompile(`secret|password|token|key`).MatchString(last)
}

// wants describes the form of a type's values. It returns "" for a string with a syntax of its own.
func wants(key string, t reflect.Type) string {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch {
	case t == reflect.TypeFor[ashlar.Code]():
		return `a code in quotes, such as "8+4"`
	case isDuration(t):
		return `a quoted duration, such as "30s", "5m" or "7d"`
	case reflect.PointerTo(t).Implements(textual):
		return ""
	}
	switch t.Kind() {
	case reflect.String:
		return "a quoted string"
	case reflect.Bool:
		return "true or false, without quotes"
	case reflect.Float64:
		return "a number, without quotes"
	case reflect.Slice:
		if table(element(t)) {
			return "a table: [[" + key + "]]"
		}
		return `a list: ["…", "…"]`
	case reflect.Map, reflect.Struct:
		return "a table: [" + key + "]"
	}
	if strings.Contains(key, "bytes") {
		return `a number of bytes, or a quoted size such as "512MiB"`
	}
	return "a whole number, without quotes"
}
