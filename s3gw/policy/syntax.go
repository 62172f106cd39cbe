package policy

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// SyntaxError says where a document stops being JSON.
type SyntaxError struct {
	// Line and Column count from 1; a column is a character.
	Line, Column int
	Cause        string

	sentence string // as S3 words it
	bare     bool
}

// Error is Detail, but for a document of one line without a typical editing mistake. Programs
// send those, and compare S3's sentence.
func (e *SyntaxError) Error() string {
	if e.bare {
		return e.sentence
	}
	return e.Detail()
}

// Detail is S3's sentence followed by the position and the cause.
func (e *SyntaxError) Detail() string {
	return fmt.Sprintf("%s: line %d, column %d: %s", e.sentence, e.Line, e.Column, e.Cause)
}

func syntaxErrorAt(doc []byte, at int, sentence, cause string) *SyntaxError {
	before := doc[:at]
	return &SyntaxError{
		Line: bytes.Count(before, []byte("\n")) + 1, Column: utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:]) + 1,
		Cause: cause, sentence: sentence,
	}
}

const jsonSpace = " \t\r\n"

var errTooDeep = errors.New("nested too deep")

func checkUTF8(doc []byte) error {
	for at, c := range string(doc) {
		if c == utf8.RuneError && !bytes.HasPrefix(doc[at:], []byte("\uFFFD")) {
			return syntaxErrorAt(doc, at, "policies must be UTF-8", "save the file in that encoding")
		}
	}
	return nil
}

// explainSyntax words an error of the decoder for the author of the document.
func explainSyntax(doc []byte, err error) *SyntaxError {
	sentence := errInvalidJSON.Error()
	if !bytes.HasPrefix(bytes.TrimLeft(doc, jsonSpace), []byte("{")) {
		sentence = errNoObject.Error()
	}
	at, cause := len(doc), "the document ends too early: look for a missing quote, ] or }"
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok && !errors.Is(err, io.ErrUnexpectedEOF) {
		at, cause = int(e.ByteOffset), e.Err.Error()
		switch e.Err {
		case jsontext.ErrDuplicateName:
			return syntaxErrorAt(doc, at, sentence, fmt.Sprintf("%q is there twice", e.JSONPointer.LastToken()))
		case errTooDeep:
			return syntaxErrorAt(doc, at, sentence, cause)
		}
	}
	if at, cause := typicalMistake(doc, at); cause != "" {
		return syntaxErrorAt(doc, at, sentence, cause)
	}
	e := syntaxErrorAt(doc, at, sentence, cause)
	e.bare = !bytes.Contains(bytes.Trim(doc, jsonSpace), []byte("\n"))
	return e
}

const curlyQuotes = "“”„‟‘’‚«»"

// typicalMistake names what editors and web pages put into documents, if that explains an
// error at a position. It returns where the mistake is.
func typicalMistake(doc []byte, at int) (int, string) {
	const curly = `a curly quote (%c): use a straight one (")`
	c, size := utf8.DecodeRune(doc[at:])
	next, _ := utf8.DecodeRune(bytes.TrimLeft(doc[at+size:], jsonSpace))
	switch {
	case strings.ContainsRune(curlyQuotes, c):
		return at, fmt.Sprintf(curly, c)
	case c == '\u00a0', c == '\u202f', c == '\u2007':
		return at, fmt.Sprintf("a no-break space (%U): use an ordinary space", c)
	case c == '\ufeff':
		return at, "a byte order mark: save the file as UTF-8 without one"
	case c >= utf8.RuneSelf && (unicode.IsSpace(c) || unicode.Is(unicode.Cf, c)):
		return at, fmt.Sprintf("an invisible character (%U): remove it", c)
	case c == ',' && (next == '}' || next == ']'):
		return at, fmt.Sprintf("a trailing comma before %c: remove it", next)
	}
	// A curly quote that should have closed a string is noticed only later in the line.
	line := bytes.LastIndexByte(doc[:at], '\n') + 1
	if i := bytes.LastIndexAny(doc[line:at], curlyQuotes); i >= 0 {
		c, size := utf8.DecodeRune(doc[line+i:])
		if rest := bytes.TrimLeft(doc[line+i+size:], jsonSpace); len(rest) > 0 && strings.IndexByte(":,]}", rest[0]) >= 0 {
			return line + i, fmt.Sprintf(curly, c)
		}
	}
	return at, ""
}
