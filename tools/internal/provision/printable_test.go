package provision

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"
	"go.yaml.in/yaml/v3"

	"ashlar/tools/internal/cli/ui"
)

func TestExportsArePrintableAndKeepTheirValues(t *testing.T) {
	for name, decode := range map[string]func([]byte, any) error{"a.yaml": yaml.Unmarshal, "a.toml": toml.Unmarshal, "a.json": json.Unmarshal} {
		for _, text := range []string{"a\u202e", "\u009b", "two\nlines\u202e\\", "\x1b[31m\r\x7f", "'\U000e0041\u00a0\u2028ü", `\x01`} {
			out, err := encode(map[string]any{"table": map[string]any{text: []any{document(text)}}, "empty": []any{}}, name)
			must(t, err)
			var back struct{ Table map[string][]string }
			must(t, decode(out, &back))
			if got := back.Table[text]; len(got) != 1 || got[0] != text || ui.EscapeLines(string(out)) != string(out) || !strings.Contains(string(out), "[]") {
				t.Errorf("%s: %q is written as %q, and read as %q", name, text, out, back.Table)
			}
		}
	}
}
