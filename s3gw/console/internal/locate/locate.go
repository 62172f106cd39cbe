// Package locate finds the line of a policy or lifecycle configuration that an error is about.
//
// The gateway's parsers word their errors as S3 does, mostly without a position. This package
// gives such a parser one element at a time, and descends into the element that causes the same
// error. It therefore has no rules of its own about what is valid.
// The console calls it after the gateway has rejected a document.
package locate

import (
	"regexp"
	"strings"
)

// element is a part of a document. Its children lie between open and close.
type element struct {
	start, end  int
	open, close string
	children    []element
}

// narrow returns the innermost element that still fails without its siblings.
func narrow(doc, message string, e element, fails func(string) bool) element {
	if name := strings.Trim(e.open, "\"<>:[{ \t\n"); strings.Contains(message, name) && fails(e.open+e.close) {
		return e // its name is wrong, whatever it holds
	}
	for _, child := range e.children {
		alone := func(text string) bool { return fails(e.open + text + e.close) }
		if alone(doc[child.start:child.end]) {
			return narrow(doc, message, child, alone)
		}
	}
	return e
}

var quoted = regexp.MustCompile(`"[^"]+"`)

// line returns the line of what the message quotes from the element, or else the element's first.
func (e element) line(doc, message string) int {
	at := e.start
	if name := quoted.FindString(message); name != "" {
		at += max(0, strings.LastIndex(doc[e.start:e.end], name))
	}
	return 1 + strings.Count(doc[:at], "\n")
}
