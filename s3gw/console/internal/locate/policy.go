package locate

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"

	"ashlar/s3gw/policy"
)

// Policy returns the line that the gateway's message is about, or 0, and the most detailed
// message. bucket is empty for an identity policy.
func Policy(doc, bucket, message string) (line int, detail string) {
	kind := policy.Identity
	if bucket != "" {
		kind = policy.Bucket
	}
	for _, parse := range []func([]byte, policy.Kind, string) (*policy.Policy, error){policy.Parse, policy.ParseMinIO} {
		check := func(text string) error {
			p, err := parse([]byte(text), kind, bucket)
			if err != nil {
				return err
			}
			return p.Check()
		}
		fails := func(text string) bool { err := check(text); return err != nil && err.Error() == message }
		err := check(doc)
		if syntax, ok := errors.AsType[*policy.SyntaxError](err); ok {
			return syntax.Line, "This is not valid JSON: " + syntax.Cause
		}
		if errors.Is(err, policy.ErrTooLarge) || !fails(doc) {
			continue
		}
		root := readJSON(doc)
		if version, ok := root.member(doc, "Version"); ok { // it selects the rules for the rest
			text := doc[version.start:version.end]
			if fails("{" + text + "}") {
				return version.line(doc, ""), message
			}
			root.open += text + ","
		}
		return narrow(doc, message, root, fails).line(doc, message), message
	}
	return 0, message
}

// Statement returns the first line and the indented text of a stored policy's statement, which
// counts from 0. The line is 0 if there is no such statement.
func Statement(doc string, n int) (line int, text string) {
	e, ok := readJSON(doc).member(doc, "Statement")
	switch {
	case ok && e.close == "}" && n == 0:
		e.start += len(e.open) - 1
	case ok && e.close == "]" && n < len(e.children):
		e = e.children[n]
	default:
		return 0, ""
	}
	var b bytes.Buffer
	_ = json.Indent(&b, []byte(doc[e.start:e.end]), "", "  ") // readJSON has checked it
	return e.line(doc, ""), b.String()
}

func (e element) member(doc, name string) (element, bool) {
	for _, child := range e.children {
		if strings.HasPrefix(doc[child.start:], `"`+name+`"`) {
			return child, true
		}
	}
	return element{}, false
}

// readJSON returns an empty element for what is not JSON. A member includes its name.
func readJSON(doc string) element {
	if !json.Valid([]byte(doc)) {
		return element{}
	}
	d := json.NewDecoder(strings.NewReader(doc))
	d.UseNumber()
	next := func() json.Token { t, _ := d.Token(); return t }
	var read func(named bool) element
	read = func(named bool) element {
		e := element{start: len(doc) - len(strings.TrimLeft(doc[d.InputOffset():], ", \t\r\n"))}
		if named {
			next()
		}
		if delim, ok := next().(json.Delim); ok {
			e.open = doc[e.start:d.InputOffset()]
			for d.More() {
				e.children = append(e.children, read(delim == '{'))
			}
			e.close = next().(json.Delim).String()
		}
		e.end = int(d.InputOffset())
		return e
	}
	return read(false)
}
