// Package configerror explains mistakes in files that people write.
//
// It finds the key that a misspelt one stands for, and words the errors of the TOML decoder.
// No message quotes the line, which may hold a secret. It knows the keys of no file:
// packages settings and provision pass theirs.
package configerror

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Nearest returns the key that a misspelt one is most like, or "".
func Nearest[V any](word string, keys map[string]V) string {
	plain := func(s string) string { return strings.ToLower(strings.NewReplacer("-", "", "_", "").Replace(s)) }
	best, least := "", 1+min(3, len(word)/3)
	for key := range keys {
		d := distance(plain(word), plain(key))
		if len(word) > 3 && strings.HasPrefix(key, word) {
			d = min(d, 1)
		}
		if d < least || d == least && best != "" && key < best {
			best, least = key, d
		}
	}
	return best
}

// distance counts the letters to insert, drop, change or swap to make b of a.
func distance(a, b string) int {
	rows := make([][]int, len(a)+1)
	for i := range rows {
		rows[i] = make([]int, len(b)+1)
		for j := range rows[i] {
			if i == 0 || j == 0 {
				rows[i][j] = i + j
				continue
			}
			change := rows[i-1][j-1]
			if a[i-1] != b[j-1] {
				change++
			}
			rows[i][j] = min(change, rows[i-1][j]+1, rows[i][j-1]+1)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				rows[i][j] = min(rows[i][j], rows[i-2][j-2]+1)
			}
		}
	}
	return rows[len(a)][len(b)]
}

// InTOML explains the decoder's message about a line of text, which sets key.
func InTOML(text, key, message string) error {
	if err := StrangeCharacter(text); err != nil {
		return err
	}
	for _, known := range mistakes {
		if known.message.MatchString(message) {
			return fmt.Errorf(known.says, key)
		}
	}
	return fmt.Errorf("%s is not written as TOML wants it: KEY = VALUE, and texts in quotes", key)
}

// mistakes are what people write, by the decoder's message.
var mistakes = []struct {
	message *regexp.Regexp
	says    string
}{
	{regexp.MustCompile(`already (defined|exists)`), "%s is there twice: keep one"},
	{regexp.MustCompile(`not terminated|unterminated|cannot have new lines|incomplete`), "%s has no end: a quote or bracket is missing"},
	{regexp.MustCompile(`escape|need a character after`), `%s: \ begins an escape in "…": write \\, or '…'`},
	{regexp.MustCompile(`expected '=' after key`), "%s: want KEY = VALUE"},
	{regexp.MustCompile(`expected newline`), "%s: only one value is allowed on a line, and a string needs quotes"},
	{regexp.MustCompile(`must be quoted|start of value|expected keyword|expected value|expected digit|digit|leading zero`), "%s: a string needs quotes"},
	{regexp.MustCompile(`table name|close`), "%s: a [table] has no end"},
}

// StrangeCharacter names what word processors and web pages put in place of ASCII.
func StrangeCharacter(text string) error {
	if !utf8.ValidString(text) {
		return errors.New("a letter is not in UTF-8: save the file with that encoding")
	}
	text = regexp.MustCompile(`"[^"]*"|'[^']*'`).ReplaceAllString(text, "")
	text, _, _ = strings.Cut(text, "#")
	for _, r := range text {
		switch {
		case strings.ContainsRune("“”„‟«»″", r):
			return fmt.Errorf("%c is a typographic quote: write \"", r)
		case strings.ContainsRune("‘’‚‛′", r):
			return fmt.Errorf("%c is a typographic quote: write '", r)
		case r != ' ' && r != '\t' && r != '\r' && (unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) || unicode.IsControl(r)):
			return fmt.Errorf("%U is no space, though it may look like one: write a space", r)
		case r == '`':
			return errors.New("` is no character of TOML: remove the line if it came with a copied page, else write a quote")
		}
	}
	return nil
}
