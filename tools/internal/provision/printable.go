package provision

import (
	"crypto/rand"
	"fmt"
	"reflect"
	"strconv"
	"strings"
)

// printably encodes a tree as YAML or TOML without unprintable characters. Both encoders leave
// some as they are, in strings that cannot have escapes. A control character at the end of such a
// string makes them use double quotes, in which both formats read \U.
func printably(tree any, encode func(any) ([]byte, error)) ([]byte, error) {
	mark := rand.Text()
	text, err := encode(marked(tree, "\x01"+mark))
	var out []byte
	for _, r := range strings.NewReplacer(`\x01`+mark, "", `\u0001`+mark, "").Replace(string(text)) {
		if isHidden(r) {
			out = fmt.Appendf(out, `\U%08x`, r)
		} else {
			out = append(out, string(r)...)
		}
	}
	return out, err
}

func isHidden(r rune) bool { return r > '~' && !strconv.IsPrint(r) }

// marked appends mark to each string of a tree that has a hidden character.
func marked(tree any, mark string) any {
	switch x := tree.(type) {
	case map[string]any:
		table := map[string]any{}
		for key, item := range x {
			table[marked(key, mark).(string)] = marked(item, mark)
		}
		return table
	case []any:
		return convert(x, func(item any) any { return marked(item, mark) })
	}
	if v := reflect.ValueOf(tree); v.Kind() == reflect.String && strings.ContainsFunc(v.String(), isHidden) {
		return v.String() + mark
	}
	return tree
}
