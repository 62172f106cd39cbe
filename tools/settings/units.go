package settings

import (
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"

	"ashlar"
	"ashlar/tools/internal/cli/ui"
)

// withoutUnits rewrites sizes such as "512MiB" and durations such as "7d" into what the types of
// the configuration decode. Lines keep their numbers, and what is invalid is left to the decoder.
func withoutUnits(text []byte, config reflect.Type) []byte {
	var (
		parser     unstable.Parser
		out        []byte
		copied     uint32
		table      []string
		visitValue func(path []string, keyValue *unstable.Node)
	)
	visitValue = func(path []string, keyValue *unstable.Node) {
		path, value := slices.Concat(path, keyOf(keyValue)), keyValue.Value()
		switch value.Kind {
		case unstable.InlineTable:
			for children := value.Children(); children.Next(); {
				if child := children.Node(); child.Kind == unstable.KeyValue {
					visitValue(path, child)
				}
			}
		case unstable.String:
			if plain := plainValue(path[len(path)-1], find(config, path), string(value.Data)); plain != "" {
				out = append(append(out, text[copied:value.Raw.Offset]...), plain...)
				copied = value.Raw.Offset + value.Raw.Length
			}
		}
	}
	for parser.Reset(text); parser.NextExpression(); {
		switch e := parser.Expression(); e.Kind {
		case unstable.Table, unstable.ArrayTable:
			table = keyOf(e)
		case unstable.KeyValue:
			visitValue(table, e)
		}
	}
	return append(out, text[copied:]...)
}

func keyOf(n *unstable.Node) (path []string) {
	for parts := n.Key(); parts.Next(); {
		path = append(path, string(parts.Node().Data))
	}
	return path
}

// plainValue returns "" if the value stays as it is.
func plainValue(key string, t reflect.Type, value string) string {
	if t == nil {
		return ""
	}
	switch zero := reflect.Zero(element(t)); {
	case isDuration(zero.Type()):
		if d, err := ui.ParseDuration(value); err == nil && strings.ContainsAny(value, "dw") {
			return strconv.Quote(d.String())
		}
	case strings.Contains(key, "bytes") && (zero.CanInt() || zero.CanUint() || zero.CanFloat()):
		if n, err := ashlar.ParseSize(value); err == nil {
			return strconv.FormatInt(n, 10)
		}
	}
	return ""
}
