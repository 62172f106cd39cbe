package ui

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
)

const hostile = "a\x1b[31m\n\r\x7f\u009b\u202e\U000e0041 ü😀"

func TestJSONIsPrintableAndKeepsItsValue(t *testing.T) {
	var out bytes.Buffer
	if err := JSON(&out, map[string]string{hostile: hostile}); err != nil {
		t.Fatal(err)
	}
	var back map[string]string
	line := strings.TrimSuffix(out.String(), "\n")
	if err := json.Unmarshal(out.Bytes(), &back); err != nil || back[hostile] != hostile || Escape(line) != line || !strings.Contains(line, "ü😀") {
		t.Errorf("%q is read as %q, %v", line, back, err)
	}
	if got := string(EscapeJSON([]byte("\ufeff{\r\n\"a\":1,\r\"b\":2}"))); got != "{\n\"a\":1,\n\"b\":2}" {
		t.Errorf("a document became %q", got)
	}
}

func TestATerminalGetsTheSameTextInAnyPieces(t *testing.T) {
	const text, want = hostile + "\t\r\n\xff\xe2", `a\x1b[31m` + "\n" + `\r\x7f\u009b\u202e\U000e0041 ü😀` + "\t\r\n" + `\xff\xe2`
	for size := 1; size <= len(text); size++ {
		var out bytes.Buffer
		e := &escaper{w: &out}
		for rest := text; rest != ""; rest = rest[min(size, len(rest)):] {
			e.Write([]byte(rest[:min(size, len(rest))]))
		}
		e.write(len(e.held))
		if out.String() != want {
			t.Errorf("in pieces of %d: %q", size, out.String())
		}
	}
}
