package search

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

const (
	// Subresource is the query parameter of the routes of search.
	Subresource = "x-ashlar-search"
	// termsMax bounds the conditions on tags and metadata in one request.
	termsMax = 10
)

// Request says what to find: the objects that meet all of its conditions.
type Request struct {
	prefix, after    string
	sizeMin, sizeMax uint64
	since, until     time.Time
	class            string
	terms            []term
	limit            uint64 // 0 is none
	hide             func(key string, tags, metadata bool) (bool, error)
}

// Hide makes a search that tests tags or metadata call fn for each match, with which of the two it tests.
// An object for which fn returns true counts as no match.
func (r *Request) Hide(fn func(key string, tags, metadata bool) (bool, error)) { r.hide = fn }

func (r *Request) hides(key string) (bool, error) {
	if r.hide == nil || len(r.terms) == 0 {
		return false, nil
	}
	var tags, metadata bool
	for _, t := range r.terms {
		tags, metadata = tags || t.kind == kindTag, metadata || t.kind == kindUser
	}
	return r.hide(key, tags, metadata)
}

// term is a condition on a tag or on an item of metadata.
type term struct {
	kind        byte
	name, value string
	anyValue    bool
}

// ParseRequest reads a request. An error names the parameter. Unknown ones are rejected, because a search
// that ignored a condition would find too much.
func ParseRequest(q s3.Query) (*Request, error) { return ParseRequestFor(q, nil) }

// ParseRequestFor also accepts the names of the operator's storage classes.
func ParseRequestFor(q s3.Query, classes []string) (*Request, error) {
	r, seen := &Request{sizeMax: math.MaxUint64}, map[string]bool{}
	for _, p := range q {
		if strings.HasPrefix(strings.ToLower(p.Name), "x-") {
			continue
		}
		if seen[p.Name] {
			return nil, fmt.Errorf("%s is given twice: only tag and meta may be repeated", p.Name)
		}
		seen[p.Name] = p.Name != "tag" && p.Name != "meta"
		if err := r.set(p.Name, p.Value, classes); err != nil {
			return nil, fmt.Errorf("%.40q is %.40q: %w", p.Name, p.Value, err)
		}
	}
	switch {
	case r.sizeMin > r.sizeMax:
		return nil, errors.New("min-size must not be above max-size")
	case !r.until.IsZero() && !r.until.After(r.since):
		return nil, errors.New("until must be later than since")
	}
	return r, nil
}

func (r *Request) set(name, text string, classes []string) (err error) {
	switch name {
	case "prefix":
		r.prefix, err = text, checkKey(text)
	case "after":
		r.after, err = text, checkKey(text)
	case "min-size":
		r.sizeMin, err = parseNumber(text)
	case "max-size":
		r.sizeMax, err = parseNumber(text)
	case "limit":
		r.limit, err = parseNumber(text)
	case "since":
		r.since, err = parseTime(text)
	case "until":
		r.until, err = parseTime(text)
	case "tag":
		return r.addTerm(kindTag, text)
	case "meta":
		return r.addTerm(kindUser, text)
	case "storage-class":
		r.class = strings.ToUpper(text)
		if _, err := s3.StorageClass(http.Header{"X-Amz-Storage-Class": {r.class}}); err != nil && !slices.Contains(classes, r.class) || text == "" {
			return errors.New("want a class that a PUT accepts, such as STANDARD, STANDARD_IA or GLACIER_IR")
		}
		if store.IsArchive(r.class) { // as such objects are listed
			r.class = store.InstantArchive
		}
	default:
		return errors.New("the parameters are prefix, min-size, max-size, since, until, tag, meta, storage-class, after and limit")
	}
	return err
}

func checkKey(text string) error {
	if len(text) > store.KeyBytesMax || strings.IndexByte(text, 0) >= 0 {
		return fmt.Errorf("want at most %d bytes without NUL", store.KeyBytesMax)
	}
	return nil
}

func parseNumber(text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0, errors.New("want a whole number from 0 up")
	}
	return n, nil
}

func parseTime(text string) (time.Time, error) {
	t, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || t.IsZero() {
		return t, errors.New("want a time such as 2030-01-31T12:00:00Z")
	}
	return t, nil
}

// addTerm reads NAME or NAME=VALUE. The name of a tag may hold "=", which is written "\=".
func (r *Request) addTerm(kind byte, text string) error {
	t := term{kind: kind, name: text, anyValue: true}
	if i := strings.IndexByte(strings.ReplaceAll(text, `\=`, "__"), '='); i >= 0 {
		t = term{kind: kind, name: text[:i], value: text[i+1:]}
	}
	t.name = strings.ReplaceAll(t.name, `\=`, "=")
	if kind == kindUser {
		t.name = strings.TrimPrefix(strings.ToLower(t.name), "x-amz-meta-")
	}
	switch {
	case t.name == "":
		return errors.New("want NAME=VALUE, or NAME for any value")
	case len(r.terms) == termsMax:
		return fmt.Errorf("want at most %d conditions on tags and metadata", termsMax)
	}
	r.terms = append(r.terms, t)
	return nil
}

func (r *Request) wantsKey(key string) bool { return key > r.after && strings.HasPrefix(key, r.prefix) }

// admits evaluates all conditions except the terms.
func (r *Request) admits(m Match) bool {
	return r.wantsKey(m.Key) && r.sizeMin <= m.Size && m.Size <= r.sizeMax && (r.class == "" || r.class == m.StorageClass) &&
		!m.Modified.Before(r.since) && (r.until.IsZero() || m.Modified.Before(r.until))
}

// match returns nil unless the object is there and meets all conditions.
func (r *Request) match(o *store.Object) *Match {
	if o == nil || !r.admits(matchOf(o)) {
		return nil
	}
	for _, t := range r.terms {
		items := o.Tags
		if t.kind == kindUser {
			items = o.User
		}
		if value, has := items[t.name]; !has || !t.anyValue && value != t.value {
			return nil
		}
	}
	return new(matchOf(o))
}
