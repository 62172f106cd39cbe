package policy

import (
	"slices"
	"strings"
	"unicode/utf8"
)

func lower(s string) string { return strings.ToLower(s) }

// Symbols of a pattern beside characters.
const (
	manyChars = -1 // *
	oneChar   = -2 // ?
)

// piece is a run of symbols, or a variable.
type piece struct {
	symbols  []rune
	variable string // lower case; empty for symbols
	name     string // of the variable as it was written
	def      string
	hasDef   bool
}

// pattern is a text with wildcards and variables.
type pattern struct {
	pieces []piece
	plain  string // the whole text, if it has neither
	isText bool
}

// parsePattern reads a text. Wildcards mean something if wild is set, variables if
// variables is not nil: it says whether there is one of a name. It fails where a variable
// is not closed or there is none.
func parsePattern(text string, wild bool, variables func(name string) bool) (p pattern, ok bool) {
	var run []rune
	flush := func() {
		if len(run) > 0 {
			p.pieces = append(p.pieces, piece{symbols: run})
			run = nil
		}
	}
	p.isText = true
	for i := 0; i < len(text); {
		if variables != nil && strings.HasPrefix(text[i:], "${") {
			end := strings.IndexByte(text[i:], '}')
			if end < 0 {
				return p, false
			}
			v, valid := parseVariable(text[i+2:i+end], variables)
			i += end + 1
			p.isText = false
			switch {
			case !valid:
				return p, false
			case v.variable == "": // an escaped symbol
				run = append(run, v.symbols...)
			default:
				flush()
				p.pieces = append(p.pieces, v)
			}
			continue
		}
		c, size := utf8.DecodeRuneInString(text[i:])
		i += size
		if wild && (c == '*' || c == '?') {
			c = map[rune]rune{'*': manyChars, '?': oneChar}[c]
			p.isText = false
		}
		run = append(run, c)
	}
	flush()
	p.plain = text
	return p, true
}

func parseVariable(s string, known func(name string) bool) (piece, bool) {
	switch s {
	case "*", "?", "$":
		return piece{symbols: []rune(s)}, true
	}
	name, def, hasDef := strings.Cut(s, ",")
	name, def = strings.TrimSpace(name), strings.TrimSpace(def)
	if hasDef {
		if len(def) < 2 || def[0] != '\'' || def[len(def)-1] != '\'' {
			return piece{}, false
		}
		def = def[1 : len(def)-1]
	}
	return piece{variable: lower(name), name: name, def: def, hasDef: hasDef}, known(name)
}

// symbols writes out the variables. It fails where one has no single value: then
// the pattern matches nothing.
func (p *pattern) symbols(r *Request) ([]rune, bool) {
	if len(p.pieces) == 1 && p.pieces[0].variable == "" {
		return p.pieces[0].symbols, true
	}
	var out []rune
	for i := range p.pieces {
		v := &p.pieces[i]
		if v.variable == "" {
			out = append(out, v.symbols...)
			continue
		}
		switch values := r.values(v.variable); {
		case len(values) == 1:
			out = append(out, []rune(values[0])...)
		case len(values) == 0 && v.hasDef:
			out = append(out, []rune(v.def)...)
		default:
			return nil, false
		}
	}
	return out, true
}

func (p *pattern) match(text string, r *Request) bool {
	if p.isText {
		return p.plain == text
	}
	symbols, ok := p.symbols(r)
	return ok && glob(symbols, []rune(text))
}

// matchBelow reports whether some, and whether all, texts that begin with prefix match.
func (p *pattern) matchBelow(prefix string, r *Request) (some, all bool) {
	symbols, ok := p.symbols(r)
	if !ok {
		return false, false
	}
	text := []rune(prefix)
	for i, c := range text {
		if i < len(symbols) && symbols[i] == manyChars {
			break
		}
		if i == len(symbols) || symbols[i] != oneChar && symbols[i] != c {
			return false, false
		}
	}
	return true, len(symbols) > 0 && symbols[len(symbols)-1] == manyChars && glob(symbols, text)
}

// fixed reports whether a pattern names one text: no wildcard, no variable.
func (p *pattern) fixed() bool { return p.isText }

// glob reads the text once for every 64 symbols. Backtracking would let a pattern such as *aaab cost the
// product of both lengths.
func glob(symbols, text []rune) bool {
	for len(symbols) > 0 && symbols[0] != manyChars {
		if len(text) == 0 || symbols[0] != oneChar && symbols[0] != text[0] {
			return false
		}
		symbols, text = symbols[1:], text[1:]
	}
	if len(symbols) <= 1 {
		return len(symbols) == 1 || len(text) == 0
	}
	matches := slices.Repeat([]bool{true}, len(text)+1)
	for len(symbols) > 0 && slices.Contains(matches, true) {
		symbols = matchNext(matches, symbols, text)
	}
	return matches[len(text)]
}

// matchNext takes up to 64 characters of a pattern with the stars after them, and returns the rest. It
// updates matches[i], which says whether the pattern so far matches text[:i]. This is the Shift-And
// algorithm: each character is one bit of the state.
func matchNext(matches []bool, symbols, text []rune) (rest []rune) {
	var ascii [utf8.RuneSelf]uint64
	var others map[rune]uint64
	var wild, starred, last uint64
	for ; len(symbols) > 0 && (last != 1<<63 || symbols[0] == manyChars); symbols = symbols[1:] {
		c := symbols[0]
		if c == manyChars {
			starred |= last
			continue
		}
		last = max(last<<1, 1)
		switch {
		case c == oneChar:
			wild |= last
		case c < utf8.RuneSelf:
			ascii[c] |= last
		case others == nil:
			others = map[rune]uint64{c: last}
		default:
			others[c] |= last
		}
	}
	if last == 0 { // only more stars
		return symbols
	}
	var state uint64
	for i, c := range text {
		next := state << 1
		if matches[i] {
			next |= 1
		}
		matches[i] = state&last != 0
		if c < utf8.RuneSelf {
			next &= wild | ascii[c]
		} else {
			next &= wild | others[c]
		}
		state = next | state&starred
	}
	matches[len(text)] = state&last != 0
	return symbols
}
