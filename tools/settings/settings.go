// Package settings reads the configuration files of the services and says what is
// wrong with them: the file, the line, the key, and what is wanted or was perhaps meant.
//
// Files are accepted as editors save them: with a byte-order mark, in UTF-16, with any line ends.
// Reading is strict, because a misspelt key must not be silently absent. No message quotes a line or
// the value of a key that may hold a secret, since messages go to the journal. Read decodes a file;
// Check also checks it as the service would, and names the keys that have no effect. Nothing here
// opens a connection or writes a file.
package settings

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"ashlar"
	"ashlar/s3gw/textfile"
)

// File is a configuration file that was read.
type File struct {
	Path string
	text []byte

	defaultTLSDir bool // Read has set the configuration's TLSDir
}

// Read decodes the file at path into a pointer to a configuration. That of a service gets the default
// tls-dir, unless it has tls-mode = "off".
func Read(path string, into any) (*File, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	f := &File{Path: path, text: withoutUnits(text, reflect.TypeOf(into))}
	err = toml.NewDecoder(bytes.NewReader(f.text)).DisallowUnknownFields().Decode(into)
	var unknown *toml.StrictMissingError
	var bad *toml.DecodeError
	switch {
	case err == nil:
		f.setDefaults(into)
		return f, nil
	case errors.As(err, &unknown):
		var all []error
		for _, e := range unknown.Errors {
			line, _ := e.Position()
			all = append(all, f.at(line, unknownKey(reflect.TypeOf(into), e.Key())))
		}
		return nil, errors.Join(all...)
	case errors.As(err, &bad):
		line, column := bad.Position()
		return nil, f.at(line, f.badValue(reflect.TypeOf(into), bad, line, column))
	}
	line := f.lineOf(err, reflect.TypeOf(into).Elem())
	return nil, f.at(line, fmt.Errorf("%s: %w", f.keyOn(line), err))
}

// lineOf finds the line of an error that names none: the decoder fails as soon as it is given that line.
func (f *File) lineOf(err error, config reflect.Type) int {
	for i, end := 1, 0; end < len(f.text); i++ {
		end += len(f.lines()[i-1]) + 1
		again := toml.Unmarshal(f.text[:min(end, len(f.text))], reflect.New(config).Interface())
		if again != nil && again.Error() == err.Error() {
			return i
		}
	}
	return 0
}

// keyOn returns the key that a line sets.
func (f *File) keyOn(line int) string {
	if line > 0 {
		if m := regexp.MustCompile(`^\s*([A-Za-z][A-Za-z0-9_-]{0,31})\s*=`).FindStringSubmatch(f.lines()[line-1]); m != nil {
			return m[1]
		}
	}
	return "the value"
}

// at names the place of an error; line 0 is none.
func (f *File) at(line int, err error) error {
	if line == 0 {
		return fmt.Errorf("%s: %w", f.Path, err)
	}
	return fmt.Errorf("%s, line %d: %w", f.Path, line, err)
}

// Explain adds the file, and the line if there is one, to an error of a service that rejects its
// configuration, and to each of several. Other errors are returned as they are.
func (f *File) Explain(err error) error {
	if all, ok := err.(interface{ Unwrap() []error }); ok && errors.Join(all.Unwrap()...).Error() == err.Error() {
		var each []error
		for _, e := range all.Unwrap() {
			each = append(each, f.Explain(e))
		}
		return errors.Join(each...)
	}
	var e *ashlar.Error
	if !errors.As(err, &e) || e.Kind != ashlar.Invalid || e.Err == nil {
		return err
	}
	cause := e.Err
	switch {
	case e.Op == "placement: start": // its subject is the member
		e = ashlar.E(e.Op, "", e.Kind, cause)
	case !strings.HasSuffix(e.Op, ": config"):
		return err
	}
	if key, ok := strings.CutSuffix(cause.Error(), " is missing"); ok && f.line(key) > 0 {
		if regexp.MustCompile(`=\s*(""|''|\[\s*\])\s*(#.*)?$`).MatchString(f.lines()[f.line(key)-1]) {
			return f.at(f.line(key), fmt.Errorf("%s is empty: give it a value", key))
		}
		return f.at(f.line(key), fmt.Errorf("%s stands below a [table] and belongs to it: move it above the first one", key))
	}
	for inner, ok := cause.(*ashlar.Error); ok && inner.Err != nil; inner, ok = inner.Err.(*ashlar.Error) {
		cause = inner.Err
		if inner.Subject != "" {
			cause = fmt.Errorf("%s: %w", inner.Subject, inner.Err)
		}
	}
	if e.Subject != "" && !strings.Contains(cause.Error(), e.Subject) {
		cause = fmt.Errorf("%s: %w", e.Subject, cause)
	}
	return f.at(f.line(e.Subject), cause)
}

// line finds the first line that sets a key, or begins its table; 0 if none does.
func (f *File) line(key string) int {
	if key == "" {
		return 0
	}
	sets := regexp.MustCompile(`^\s*(\[+\s*)?"?` + regexp.QuoteMeta(key) + `"?\s*[]=.]`)
	return 1 + slices.IndexFunc(f.lines(), sets.MatchString)
}

// lineWith finds the first line that has a text in quotes; 0 if none does.
func (f *File) lineWith(text string) int {
	return 1 + slices.IndexFunc(f.lines(), func(line string) bool {
		return strings.Contains(line, `"`+text+`"`) || strings.Contains(line, "'"+text+"'")
	})
}

// bare reports whether a key has a number without quotes.
func (f *File) bare(key string) bool {
	line := f.line(key)
	return line > 0 && regexp.MustCompile(`=\s*[1-9][0-9_]*\s*(#.*)?$`).MatchString(f.lines()[line-1])
}

func (f *File) lines() []string { return strings.Split(string(f.text), "\n") }
