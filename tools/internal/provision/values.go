package provision

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/policy"
	"ashlar/tools/internal/provision/iamsync"
)

// size is a number of bytes.
type size uint64

func (s *size) parse(text string) error {
	if text == "0" {
		return nil
	}
	n, err := ashlar.ParseSize(text)
	*s = size(n)
	return err
}

// String prefers 10GB to 9765625KiB.
func (s size) String() string {
	text := ashlar.ExactSize(int64(s))
	for _, unit := range []string{"KB", "MB", "GB", "TB"} {
		if s%1000 != 0 {
			break
		}
		s /= 1000
		if decimal := fmt.Sprint(uint64(s), unit); len(decimal) < len(text) {
			text = decimal
		}
	}
	return text
}

// positive is a number whose 0 stands for "not set", and therefore cannot be written.
type positive int

func (p *positive) parse(text string) error {
	n, err := strconv.ParseInt(text, 10, 32)
	*p = positive(n)
	if err != nil || n < 1 {
		return fmt.Errorf("want a whole number from 1 to 2147483647, not %.40q", text)
	}
	return nil
}

// timestamp is a time in RFC 3339 and UTC, or empty for none.
type timestamp string

func (s *timestamp) parse(text string) error {
	if text == "never" {
		return nil
	}
	for _, layout := range []string{time.RFC3339, time.DateOnly, "2006-01-02 15:04:05Z07:00"} {
		if t, err := time.Parse(layout, text); err == nil && t.Nanosecond() == 0 && !t.IsZero() && t.UTC().Year() <= 9999 {
			*s = timestampOf(t)
			return nil
		}
	}
	return fmt.Errorf("want a date such as 2035-01-31 or 2035-01-31T12:00:00Z, not %.40q", text)
}

func timestampOf(t time.Time) timestamp {
	if t.IsZero() {
		return ""
	}
	return timestamp(t.UTC().Format(time.RFC3339))
}

func (s timestamp) time() time.Time {
	t, _ := time.Parse(time.RFC3339, string(s)) // zero for none
	return t
}

func (s timestamp) past() bool { return s != "" && s.time().Before(time.Now()) }

// document is a policy in JSON, or empty for none.
type document string

// tree returns nil for an empty document.
func (d document) tree() (tree any) {
	in := json.NewDecoder(strings.NewReader(string(d)))
	in.UseNumber()
	_ = in.Decode(&tree) // check or the gateway has accepted it
	return tree
}

// canonical is equal for documents that differ only in spacing and in the order of keys.
func (d document) canonical() document { return document(iamsync.Canonical(string(d))) }

// check makes the document canonical. It accepts MinIO's forms, which only some gateways do:
// the plan asks the gateway.
func (d *document) check(kind policy.Kind, bucket string) error {
	if *d == "" || *d == "{}" {
		*d = ""
		return nil
	}
	p, err := policy.ParseMinIO([]byte(*d), kind, bucket)
	if syntax, ok := errors.AsType[*policy.SyntaxError](err); ok {
		err = errors.New(syntax.Detail())
	} else if err == nil {
		*d, err = d.canonical(), p.Check()
	}
	if err != nil {
		return fmt.Errorf("in this policy: %w", err)
	}
	return nil
}

func allow(statements ...map[string]any) document {
	for _, s := range statements {
		s["Effect"] = "Allow"
	}
	return document(compactJSON(map[string]any{"Version": "2012-10-17", "Statement": statements}))
}

func compactJSON(tree any) string {
	var b strings.Builder
	out := json.NewEncoder(&b)
	out.SetEscapeHTML(false)
	_ = out.Encode(tree) // trees have only JSON's types
	return strings.TrimSpace(b.String())
}

// plain returns a value as a file has it, in maps, lists and scalars.
func plain(v reflect.Value) any {
	v = reflect.Indirect(v)
	switch x := v.Interface().(type) {
	case size:
		return x.String()
	case document:
		if tree := x.tree(); isPortable(tree) {
			return tree
		}
	case publicBlock:
		if len(x) == 0 || len(x) == len(publicSwitches) {
			return len(x) > 0
		}
	}
	table := map[string]any{}
	switch v.Kind() {
	case reflect.Struct:
		for key, f := range fieldsOf(v.Type()) {
			if field := v.FieldByIndex(f.Index); !field.IsZero() {
				table[key] = plain(field)
			}
		}
	case reflect.Map:
		for key, item := range v.Seq2() {
			table[key.String()] = plain(item)
		}
	case reflect.Slice:
		list := []any{}
		for _, item := range v.Seq2() {
			list = append(list, plain(item))
		}
		return list
	default:
		return v.Interface()
	}
	return table
}

// isPortable reports whether YAML and TOML keep a JSON tree exactly: it has no number and no null.
func isPortable(tree any) bool {
	switch tree.(type) {
	case nil, json.Number:
		return false
	case map[string]any, []any:
		for _, item := range reflect.ValueOf(tree).Seq2() {
			if !isPortable(item.Interface()) {
				return false
			}
		}
	}
	return true
}

// none is how show prints an empty value.
const none = "none"

// show returns a value on one line, for comparing and for people.
func show(x any) string {
	v := reflect.Indirect(reflect.ValueOf(x))
	if !v.IsValid() {
		return none
	}
	text := v.String()
	if v.Kind() != reflect.String {
		text = compactJSON(plain(v))
	}
	if text == "" || text == "{}" || text == "[]" {
		return none
	}
	return text
}
