package changes

import (
	"errors"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/store"
)

const (
	// Subresource is the query parameter of the feed's routes.
	Subresource = "x-ashlar-changes"
	// Reader is the name under which clients are subscribed to a feed.
	Reader = "changes"
	// Now stands for the newest position.
	Now = "now"

	// KeepDefault and KeepChangesDefault bound what a feed keeps unless the request that starts it sets
	// other limits.
	KeepDefault        = 7 * 24 * time.Hour
	KeepChangesDefault = 100_000_000
	keepMin            = time.Minute
)

// Request says what a reader wants.
type Request struct {
	// From is a position or Now. Empty asks for a snapshot first, or for all of a history.
	From   string
	Follow bool
	Prefix string
	// With any of these the reader wants a history: changes only, and never a snapshot.
	Since, Until   time.Time
	Actor, Gateway string
	// BarePositions leaves the prefix out of positions, because a gateway of version 6 would reject them.
	// It is no part of the query.
	BarePositions bool
}

// History reports whether the request is for a history.
func (r *Request) History() bool {
	return !r.Since.IsZero() || !r.Until.IsZero() || r.Actor != "" || r.Gateway != ""
}

func (r *Request) wants(c *store.Change) bool {
	actor := c.Origin.Actor
	return strings.HasPrefix(c.Key, r.Prefix) && !c.At.Before(r.Since) && (r.Until.IsZero() || c.At.Before(r.Until)) &&
		(r.Actor == "" || r.Actor == actor || r.Actor == actor[strings.LastIndexAny(actor, ":/")+1:]) &&
		(r.Gateway == "" || r.Gateway == c.Origin.Host)
}

// Query is the request as ParseRequest reads it.
func (r *Request) Query() url.Values {
	q := url.Values{Subresource: {""}, "follow": {strconv.FormatBool(r.Follow)}}
	for name, v := range map[string]string{"from": r.From, "prefix": r.Prefix, "actor": r.Actor, "gateway": r.Gateway} {
		if v != "" {
			q.Set(name, v)
		}
	}
	for name, t := range map[string]time.Time{"since": r.Since, "until": r.Until} {
		if !t.IsZero() {
			q.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
	}
	return q
}

// Parameters are those of a query.
type Parameters interface {
	Has(name string) bool
	Value(name string) string
}

// ParseRequest reads a request. An error names the parameter.
func ParseRequest(q Parameters) (r Request, err error) {
	r = Request{From: q.Value("from"), Prefix: q.Value("prefix"), Actor: q.Value("actor"), Gateway: q.Value("gateway"), Follow: q.Has("follow")}
	if text := q.Value("follow"); text != "" {
		if r.Follow, err = strconv.ParseBool(text); err != nil {
			return r, fmt.Errorf("follow is %.40q: want true or false", text)
		}
	}
	for name, t := range map[string]*time.Time{"since": &r.Since, "until": &r.Until} {
		if text := q.Value(name); text != "" {
			if *t, err = time.Parse(time.RFC3339Nano, text); err != nil || t.IsZero() {
				return r, fmt.Errorf("%s is %.40q: want a time such as 2030-01-31T12:00:00Z", name, text)
			}
		}
	}
	return r, r.Check()
}

// Check rejects a request that has no meaning.
func (r *Request) Check() error {
	switch {
	case len(r.Prefix) > store.KeyBytesMax || strings.IndexByte(r.Prefix, 0) >= 0:
		return fmt.Errorf("prefix: want at most %d bytes without NUL", store.KeyBytesMax)
	case !r.Until.IsZero() && (r.Follow || !r.Until.After(r.Since)):
		return errors.New("until must be later than since, and does not go with follow")
	case r.From == "" || r.From == Now:
		return nil
	}
	_, _, err := parsePosition(r.From)
	return err
}

// LimitsHeader has the Limits in the response to a start.
const LimitsHeader = "X-Ashlar-Changes-Limits"

// Limits returns the bucket's setting for a reader.
func Limits(r store.Reader) string {
	return fmt.Sprintf("keep=%v keep-changes=%d", r.Keep, r.KeepChanges)
}

// ParseLimits reads what Limits returns. An empty string stands for the defaults.
func ParseLimits(text string) (store.Reader, error) {
	r := store.Reader{Name: Reader, Keep: KeepDefault, KeepChanges: KeepChangesDefault}
	if text == "" {
		return r, nil
	}
	var keep string
	_, err := fmt.Sscanf(text, "keep=%s keep-changes=%d", &keep, &r.KeepChanges)
	if err == nil {
		r.Keep, err = time.ParseDuration(keep)
	}
	return r, err
}

// ParseReader reads for how long, and how many, changes are to be kept. A limit that q omits is that of r.
func ParseReader(q Parameters, r store.Reader) (_ store.Reader, err error) {
	if text := q.Value("keep"); text != "" {
		if r.Keep, err = ParseSpan(text); err != nil || r.Keep < keepMin {
			return r, fmt.Errorf("keep is %.40q: want a minute to 106751d, such as 12h or 30d", text)
		}
	}
	if text := q.Value("keep-changes"); text != "" {
		if r.KeepChanges, err = strconv.ParseUint(text, 10, 63); err != nil || r.KeepChanges == 0 {
			return r, fmt.Errorf("keep-changes is %.40q: want a number from 1 to 9223372036854775807", text)
		}
	}
	return r, nil
}

// ParseSpan reads a time.Duration that is not negative, or whole days such as 7d.
func ParseSpan(text string) (time.Duration, error) {
	const day = 24 * time.Hour
	if days, ok := strings.CutSuffix(text, "d"); ok {
		if n, err := strconv.ParseUint(days, 10, 32); err == nil && time.Duration(n) <= math.MaxInt64/day {
			return time.Duration(n) * day, nil
		}
	} else if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return d, nil
	}
	return 0, fmt.Errorf("%.40q is not a duration: want one such as 90m, 12h or 7d", text)
}
