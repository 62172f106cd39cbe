package settings

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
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
	if err := strangeCharacter(text); err != nil {
		return err
	}
	key := f.keyOn(line)
	for _, known := range mistakes {
		if known.message.MatchString(message) {
			return fmt.Errorf(known.says, key)
		}
	}
	return fmt.Errorf("%s is not written as TOML wants it: KEY = VALUE, and texts in quotes", key)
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
		want = "" // one in the list is refused by its type, which says why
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

// strangeCharacter names what word processors and web pages put in place of ASCII.
func strangeCharacter(text string) error {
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
