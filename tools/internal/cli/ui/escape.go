package ui

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Escape writes what is not printable as Go's escapes, such as \t and \x1b.
func Escape(text string) string { return escapeBut(text, "") }

// EscapeLines is Escape that keeps line breaks and tabs. It is the last defence for output that is
// already composed, and cannot tell a line break of a user from one of the program.
func EscapeLines(text string) string {
	lines := strings.Split(text, "\r\n")
	for i, line := range lines {
		lines[i] = escapeBut(line, "\n\t")
	}
	return strings.Join(lines, "\r\n")
}

func escapeBut(text, kept string) string {
	var b strings.Builder
	for text != "" {
		r, n := utf8.DecodeRuneInString(text)
		char := text[:n]
		if !strconv.IsPrint(r) && !strings.Contains(kept, char) || r == utf8.RuneError && n == 1 {
			char = strings.Trim(strconv.Quote(char), `"`)
		}
		b.WriteString(char)
		text = text[n:]
	}
	return b.String()
}

// Sprintf is fmt.Sprintf that escapes the arguments.
func Sprintf(format string, args ...any) string {
	cells := make([]any, len(args))
	for i, arg := range args {
		cells[i] = cell{arg}
	}
	return fmt.Sprintf(format, cells...)
}

type cell struct{ value any }

func (c cell) Format(f fmt.State, verb rune) {
	io.WriteString(f, Escape(fmt.Sprintf(fmt.FormatString(f, verb), c.value)))
}

// EscapeJSON returns JSON with the same value, and without the unprintable characters that JSON
// allows. The result may be text itself.
func EscapeJSON(text []byte) []byte {
	if !slices.ContainsFunc(text, func(b byte) bool { return b > '~' || b == '\r' }) {
		return text
	}
	text = bytes.ReplaceAll(bytes.TrimPrefix(text, []byte("\ufeff")), []byte("\r\n"), []byte("\n"))
	out := make([]byte, 0, len(text))
	for _, r := range string(text) {
		switch {
		case r == '\r': // white space, with which a document could overwrite its own line
			out = append(out, '\n')
		case r <= '~' || strconv.IsPrint(r):
			out = utf8.AppendRune(out, r)
		default:
			for _, unit := range utf16.AppendRune(nil, r) {
				out = fmt.Appendf(out, `\u%04x`, unit)
			}
		}
	}
	return out
}

// ForTerminal returns a writer that applies EscapeLines if w is a terminal, and otherwise w itself,
// so that pipes and files get the exact bytes. Call flush after the last write.
func ForTerminal(w io.Writer) (_ io.Writer, flush func()) {
	if !IsTerminal(w) {
		return w, func() {}
	}
	e := &escaper{w: w}
	return e, func() { _ = e.write(len(e.held)) } // earlier writes have reported a broken terminal
}

type escaper struct {
	w    io.Writer
	held []byte // may be the start of a character, or of CR LF
}

func (e *escaper) Write(p []byte) (int, error) {
	e.held = append(e.held, p...)
	n := len(bytes.TrimSuffix(e.held, []byte("\r")))
	for i := max(0, n-utf8.UTFMax+1); i < n; i++ {
		if !utf8.FullRune(e.held[i:]) {
			n = i
		}
	}
	return len(p), e.write(n)
}

func (e *escaper) write(n int) error {
	text := EscapeLines(string(e.held[:n]))
	e.held = append(e.held[:0], e.held[n:]...)
	_, err := io.WriteString(e.w, text)
	return err
}
