// Package provision makes an account's buckets and identities match a TOML or YAML file.
//
// A run reads what the file names, computes the steps, has the gateway check them all, performs them,
// and repeats this until nothing differs. Package iamsync plans the steps for identities.
// Every step can be repeated, so runs need no lock and store no state.
// What a file omits is nil in its structs and is left alone; an empty value removes a setting.
// The package uses the S3 and IAM APIs with the caller's key, and package operate for the
// settings that only an operator may change. `ashlar provision` and the container call it.
package provision

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"ashlar"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/cli/ui"
)

const fileBytesMax = 4 * ashlar.MiB

// File is the declared state of an account.
type File struct {
	Buckets  map[string]*bucket        `key:"buckets"`
	Policies map[string]*managedPolicy `key:"policies"`
	Groups   map[string]*principal     `key:"groups"`
	Users    map[string]*user          `key:"users"`

	path string
}

// position is embedded in the structs whose lines the decoder records.
type position struct {
	line int
	keys map[string]int
}

func (p *position) setPosition(to position) { *p = to }

// at gives an error the line of a key, or else that of the table.
func (p *position) at(key string, err error) error {
	if _, has := errors.AsType[*lineError](err); has || err == nil {
		return err
	}
	return &lineError{cmp.Or(p.keys[key], p.line), err}
}

type lineError struct {
	line  int
	cause error
}

func (e *lineError) Unwrap() error { return e.cause }
func (e *lineError) Error() string {
	return fmt.Sprintf("line %d: %s", e.line, ui.Escape(e.cause.Error()))
}

func errorAt(line int, format string, args ...any) error {
	return &lineError{line, fmt.Errorf(format, args...)}
}

// explain adds the file's name to an error with a line.
func (f *File) explain(err error) error {
	if _, has := errors.AsType[*lineError](err); has {
		return fmt.Errorf("%s, %w", f.path, err)
	}
	return err
}

// withoutCode drops the protocol's error code from the result of a local check.
func withoutCode(err error) error {
	if e, ok := errors.AsType[*s3.Error](err); ok && e.Message == "" && e.Err != nil {
		return fmt.Errorf("invalid: %w", e.Err)
	} else if ok {
		return errors.New(e.Text())
	}
	return err
}

// Load reads and checks a file, with the secrets and policies that it names. It opens no connection.
func Load(path string, getenv func(string) string) (*File, error) {
	text, err := readText(path)
	if err != nil {
		return nil, err
	}
	f := &File{path: path}
	root, err := parse(path, text)
	if err == nil {
		err = (&decoder{budget: len(text) + aliasBytesMax}).decode("the file", root, reflect.ValueOf(f).Elem())
	}
	if err == nil {
		err = f.check(sources{filepath.Dir(path), getenv})
	}
	if err != nil {
		return nil, f.explain(err)
	}
	return f, nil
}

func readText(path string) ([]byte, error) {
	switch info, err := os.Stat(path); {
	case err != nil: // textfile reports it, or finds a credential
	case info.IsDir():
		return nil, fmt.Errorf("%s is a directory: name a file (Docker creates a directory if the file to mount is missing)", path)
	case info.Size() > fileBytesMax || info.Mode()&fs.ModeDevice != 0:
		return nil, fmt.Errorf("%s: want a text file of at most %s", path, ashlar.ExactSize(fileBytesMax))
	}
	return textfile.Read(path)
}

// sources are where a file's references lead.
type sources struct {
	dir    string
	getenv func(string) string
}

// resolve returns the value of KEY, KEY-file or KEY-env, or "" if the table has none of them.
// An error does not repeat a secret's reference that leads nowhere, because that may be the secret itself.
func (s sources) resolve(p *position, key, value, file, variable string) (string, error) {
	given := slices.DeleteFunc([]string{key, key + "-file", key + "-env"}, func(k string) bool { return p.keys[k] == 0 })
	switch {
	case len(given) > 1:
		return "", errorAt(p.keys[given[1]], "%s and %s exclude each other: keep one", given[0], given[1])
	case len(given) == 0 || given[0] == key:
		return value, nil
	case file != "":
		if !filepath.IsAbs(file) && !strings.HasPrefix(file, "credential:") {
			file = filepath.Join(s.dir, file)
		}
		text, err := readText(file)
		if key == "secret" && errors.Is(err, fs.ErrNotExist) {
			return "", errorAt(p.keys[given[0]], "%s: there is no such file: want the path of a file that has the secret, absolute or relative to %s", given[0], s.dir)
		} else if err != nil {
			return "", errorAt(p.keys[given[0]], "%s: %w", given[0], err)
		}
		value = string(text)
	default:
		value = s.getenv(variable)
	}
	if value = strings.TrimSpace(value); value == "" && key == "secret" && variable != "" {
		return "", errorAt(p.keys[given[0]], "%s: the variable is empty or not set: want its name, without $", given[0])
	} else if value == "" {
		return "", errorAt(p.keys[given[0]], "%s: %q is empty or not set", given[0], file+variable)
	}
	return value, nil
}

func (f *File) check(from sources) error {
	for name, b := range sorted(f.Buckets) {
		if err := b.check(name, from); err != nil {
			return err
		}
	}
	return f.checkIdentities(from)
}

func sorted[V any](m map[string]V) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, k := range slices.Sorted(maps.Keys(m)) {
			if !yield(k, m[k]) {
				return
			}
		}
	}
}

// value returns the zero value for nil.
func value[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// convert never returns nil, which would mean "not declared".
func convert[A, B any](list []A, fn func(A) B) []B {
	out := make([]B, len(list))
	for i, a := range list {
		out[i] = fn(a)
	}
	return out
}
