package settings

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"ashlar/tools/internal/config/configerror"
)

// badValue says what is wrong on a line that the decoder stopped at. The decoder's own
// words are taken only where they cannot hold a part of a secret.
func (f *File) badValue(config reflect.Type, e *toml.DecodeError, line, column int) error {
	text := f.lines()[line-1]
	message := strings.TrimPrefix(e.Error(), "toml: ")
	path := e.Key()
	if len(path) > 0 {
		if t := find(config, path); t != nil && !strings.Contains(message, "already") {
			return wrongType(path, t, text[min(column-1, len(text)):], message)
		}
	}
	return configerror.InTOML(text, f.keyOn(line), message)
}

// wrongType is the error for a value that its key cannot have. text begins with it.
func wrongType(path []string, t reflect.Type, text, message string) error {
	key := path[len(path)-1]
	if m := regexp.MustCompile(`struct field .* of type (string|bool)$`).FindStringSubmatch(message); m != nil && table(element(t)) {
		kinds := map[string]reflect.Type{"string": reflect.TypeFor[string](), "bool": reflect.TypeFor[bool]()}
		return fmt.Errorf("%s: one of its values is of the wrong kind: want %s", show(path), wants(key, kinds[m[1]]))
	}
	want := wants(key, t)
	if t.Kind() == reflect.Slice && !strings.Contains(message, "cannot decode") {
		want = "" // one in the list is rejected by its type, which says why
	}
	value := regexp.MustCompile(`^("[^"]*"|'[^']*'|[^\s,\]}#"'\[{]+)`).FindString(text)
	switch {
	case secret(path) || value == "":
		return fmt.Errorf("%s: want %s", show(path), want)
	case want == "":
		return fmt.Errorf("%s: %s", show(path), message)
	}
	return fmt.Errorf("%s = %s: want %s", show(path), value, want)
}
