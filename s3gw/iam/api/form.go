package api

import (
	"bytes"
	"encoding/base64"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/s3"
)

// FormBytesMax bounds a form: a document of 10 KB, escaped, and its spaces.
const FormBytesMax = 128 << 10

// parametersMax bounds a form's parameters, each of which costs far more memory than its bytes.
const parametersMax = 500

var memberNumber = regexp.MustCompile(`\.[1-9][0-9]{0,2}(\.|$)`)

// parse reads the form and finds its action; every parameter must be one that it accepts.
func (q *query) parse() error {
	if bytes.Count(q.Form, []byte("&")) >= parametersMax {
		return s3.E(s3.ValidationError, "The form has more than "+strconv.Itoa(parametersMax)+" parameters.")
	}
	parsed, err := url.ParseQuery(string(q.Form))
	if err != nil {
		return s3.E(s3.ValidationError, "The form cannot be read.")
	}
	q.values = map[string]string{}
	for name, values := range parsed {
		if len(values) != 1 {
			return s3.E(s3.ValidationError, "The parameter "+strings.ToValidUTF8(name, "?")+" is there more than once.")
		}
		q.values[name] = values[0]
	}
	name, version := q.values["Action"], q.values["Version"]
	if name == dryRunAction {
		name = q.beginDryRun()
	}
	a := actions[name]
	if a == nil || q.dryRun != nil && a.sts || version != "" && version != a.version() {
		return s3.E(s3.InvalidAction, "Could not find operation "+strings.ToValidUTF8(name, "?")+" for version "+strings.ToValidUTF8(version, "?"))
	}
	q.action = a
	delete(q.values, "Action")
	delete(q.values, "Version")
	var known []string
	for _, p := range strings.Fields(a.params) {
		p, must := strings.CutSuffix(p, "!")
		known = append(known, p)
		if must && q.values[p] == "" && !(q.Roleless && a.name == "AssumeRole") {
			return s3.E(s3.ValidationError, "Value null at '"+p+"' failed to satisfy constraint: Member must not be null")
		}
	}
	for name := range q.values {
		if !slices.Contains(known, memberNumber.ReplaceAllString(name, ".#$1")) {
			return s3.E(s3.ValidationError, "The parameter "+strings.ToValidUTF8(name, "?")+" of "+a.name+" is not supported.")
		}
	}
	q.read = true
	return nil
}

func (q *query) get(name string) string { return q.values[name] }

// or returns a parameter, or def if it is not there.
func (q *query) or(name, def string) string {
	if v, ok := q.values[name]; ok {
		return v
	}
	return def
}

// list returns the values of a list, whose parameters are prefix.1 and so on, with suffix.
func (q *query) list(prefix, suffix string) (list []string) {
	for i := 1; ; i++ {
		v, ok := q.values[prefix+strconv.Itoa(i)+suffix]
		if !ok {
			return list
		}
		list = append(list, v)
	}
}

// number reads a parameter within bounds.
func (q *query) number(name string, def, low, high int) (int, error) {
	text, ok := q.values[name]
	if !ok {
		return def, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < low || n > high {
		return 0, s3.E(s3.ValidationError, "Value '"+strings.ToValidUTF8(text, "?")+"' at '"+name+"' failed to satisfy constraint: want "+
			strconv.Itoa(low)+" to "+strconv.Itoa(high)+".")
	}
	return n, nil
}

// page are the bounds of a list: where it begins and how long it is.
func (q *query) page() (marker string, limit int, err error) {
	if limit, err = q.number("MaxItems", 100, 1, directory.ListMax); err != nil {
		return "", 0, err
	}
	if text := q.get("Marker"); text != "" {
		raw, err := base64.RawURLEncoding.DecodeString(text)
		if err != nil {
			return "", 0, s3.E(s3.ValidationError, "Invalid Marker.")
		}
		marker = string(raw)
	}
	return marker, limit, nil
}

// truncated writes whether a list continues, and where.
func truncated(w *s3.Writer, next string) {
	w.Bool("IsTruncated", next != "")
	if next != "" {
		w.Raw("Marker", base64.RawURLEncoding.EncodeToString([]byte(next)))
	}
}

// writePage writes a page of a list as an element, and where the list continues.
func writePage[T any](w *s3.Writer, element string, list []T, next string, write func(T) error) error {
	w.Open(element)
	for _, member := range list {
		if err := write(member); err != nil {
			return err
		}
	}
	w.Close(element)
	truncated(w, next)
	return nil
}

// slice cuts a page out of a list that was read completely.
func (q *query) slice(list []string) ([]string, string, error) {
	marker, limit, err := q.page()
	if err != nil {
		return nil, "", err
	}
	if marker != "" {
		for len(list) > 0 && list[0] <= marker {
			list = list[1:]
		}
	}
	if len(list) <= limit {
		return list, "", nil
	}
	return list[:limit], list[limit-1], nil
}
