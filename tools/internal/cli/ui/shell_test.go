package ui

import "testing"

func TestShellWord(t *testing.T) {
	for text, want := range map[string]string{
		"trips/2030-01": "trips/2030-01", "": "''", "a b$c": "'a b$c'", "it's ü": `'it'\''s ü'`, "a\n'\x1b": `$'a\x0a\x27\x1b'`,
	} {
		if got := ShellWord(text); got != want {
			t.Errorf("%q becomes %s, want %s", text, got, want)
		}
	}
}
