package signed

import (
	"fmt"
	"slices"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// Printable returns a line of JSON with those control characters escaped, too, that JSON allows.
func Printable(line []byte) []byte {
	if !slices.ContainsFunc(line, func(b byte) bool { return b > '~' }) {
		return line
	}
	out := make([]byte, 0, len(line))
	for _, r := range string(line) {
		if r <= '~' || strconv.IsPrint(r) {
			out = utf8.AppendRune(out, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	return out
}
