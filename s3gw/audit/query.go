package audit

import (
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"
)

// The gateway's routes: GET /?x-ashlar-audit with a Query returns JSON lines. GET and POST
// /?x-ashlar-audit-settings return Settings; POST first applies the parameters bucket, days and
// notify, or requests (on or off) for the bucket in the parameter of.
const (
	Subresource         = "x-ashlar-audit"
	SettingsSubresource = "x-ashlar-audit-settings"
)

// Settings say where records go.
type Settings struct {
	// Bucket is the audit bucket, whose objects are locked for Days. Without one, records stay in the
	// metadata until they are too many, and the log then creates one.
	Bucket string `json:"bucket,omitempty"`
	Days   int    `json:"days,omitempty"`
	// Notify names notification targets.
	Notify []string `json:"notify,omitempty"`
	// Requests says whether the object requests of a bucket are recorded, in a response about one.
	Requests *bool `json:"requests,omitempty"`
	// Paused is only in responses.
	Paused []Export `json:"paused,omitempty"`
}

// DaysMax bounds Settings.Days.
const DaysMax = 36500

// Export is a setting of an audit bucket that sends its objects or their keys elsewhere.
type Export struct {
	Bucket string `json:"bucket"`
	// Name is "replication", "notifications", "access log", or "inventory" and an id.
	Name string `json:"name"`
}

// ResumeExport says how a paused Export continues.
const ResumeExport = "check the destination, then put the configuration again or delete it, with ashlar:GetAuditLog and ashlar:ManageAuditLog"

// Control is a line of a response that is not a record.
type Control struct {
	// Start is what precedes the next record: older ones have expired or were not asked for.
	Start *Link `json:"start,omitempty"`
	// Dropped counts the records that version 6 or earlier has pushed out of a log without an audit bucket.
	Dropped uint64 `json:"dropped,omitempty"`
	// Anchor is a link in the name of a locked object.
	Anchor *Link `json:"anchor,omitempty"`
	// Problem names records that cannot be read.
	Problem string `json:"problem,omitempty"`
	// Position is how far a long search has come.
	Position uint64 `json:"position,omitempty"`
	// End is the head of the log, in the last line. Numbers can repeat in another Generation.
	End        *Link  `json:"end,omitempty"`
	Generation uint64 `json:"generation,omitempty"`
}

// IsRecord tells a record from a Control.
func IsRecord(line []byte) bool {
	return bytes.HasPrefix(line, []byte(`{"seq":`)) || bytes.HasPrefix(line, []byte(`{"time":`))
}

// Query selects records. Empty fields select all.
type Query struct {
	// After is a sequence number.
	After        uint64
	Since, Until time.Time
	// Actor is an ARN, its last part, or an access key, also of the origin of a session.
	// Action may contain * and omit the service.
	Actor, Action, Account, Bucket string
	// Prefix is one of Record.Resource.
	Prefix string
	Failed bool
	// Requests adds object requests.
	Requests bool
	// Verify asks for what a Verifier needs, and has the batches read. Only After applies with it.
	Verify bool
}

func (q *Query) fields() (map[string]*string, map[string]*time.Time, map[string]*bool) {
	return map[string]*string{"actor": &q.Actor, "action": &q.Action, "account": &q.Account, "bucket": &q.Bucket, "prefix": &q.Prefix},
		map[string]*time.Time{"since": &q.Since, "until": &q.Until},
		map[string]*bool{"failed": &q.Failed, "requests": &q.Requests, "verify": &q.Verify}
}

// Values returns the parameters of the request.
func (q Query) Values() url.Values {
	v := url.Values{Subresource: {""}, "after": {strconv.FormatUint(q.After, 10)}}
	texts, times, flags := q.fields()
	for name, text := range texts {
		v.Set(name, *text)
	}
	for name, at := range times {
		v.Set(name, at.UTC().Format(time.RFC3339Nano))
	}
	for name, flag := range flags {
		v.Set(name, strconv.FormatBool(*flag))
	}
	return v
}

// ParseQuery is the inverse of Values.
func ParseQuery(get func(name string) string) (q Query, err error) {
	texts, times, flags := q.fields()
	for name, text := range texts {
		*text = get(name)
	}
	for name, at := range times {
		if *at, err = time.Parse(time.RFC3339Nano, get(name)); err != nil && get(name) != "" {
			return q, fmt.Errorf("%s is %q: want a time such as 2026-01-31T12:00:00Z", name, get(name))
		}
	}
	for name, flag := range flags {
		if *flag, err = strconv.ParseBool(get(name)); err != nil && get(name) != "" {
			return q, fmt.Errorf("%s is %q: want true or false", name, get(name))
		}
	}
	if q.After, err = strconv.ParseUint(get("after"), 10, 63); err != nil && get("after") != "" {
		return q, fmt.Errorf("after is %q: want the number of a record", get("after"))
	}
	if q.Verify {
		q = Query{After: q.After, Verify: true}
	}
	return q, q.Check()
}

// Check rejects a query that can match nothing.
func (q *Query) Check() error {
	if _, err := path.Match(q.Action, ""); err != nil {
		return fmt.Errorf("the action %q is malformed: want one such as CreateUser or iam:*", q.Action)
	}
	if !q.Until.IsZero() && !q.Since.Before(q.Until) {
		return errors.New("the period is empty: since must be before until")
	}
	return nil
}

// Overlaps reports whether the query's period includes a time between from and to.
func (q *Query) Overlaps(from, to time.Time) bool {
	return !to.Before(q.Since) && (q.Until.IsZero() || from.Before(q.Until))
}

// Matches reports whether the query selects a record.
func (q *Query) Matches(r *Record) bool {
	return q.Overlaps(r.Time, r.Time) && (!q.Failed || r.Failed()) && strings.HasPrefix(r.Resource, q.Prefix) &&
		(q.Account == "" || q.Account == r.Account || q.Account == r.Owner) && (q.Bucket == "" || q.Bucket == r.Bucket) &&
		(q.Actor == "" || q.matchesActor(r.Actor, r.AccessKey) || q.matchesActor(r.Details["SessionOf"], r.Details["SessionOfKey"])) &&
		(q.Action == "" || q.matchesAction(r.Action))
}

func (q *Query) matchesActor(arn, accessKey string) bool {
	return q.Actor == arn || q.Actor == accessKey || q.Actor == arn[strings.LastIndexAny(arn, "/:")+1:]
}

func (q *Query) matchesAction(action string) bool {
	if !strings.Contains(q.Action, ":") {
		_, action, _ = strings.Cut(action, ":")
	}
	ok, _ := path.Match(strings.ToLower(q.Action), strings.ToLower(action)) // see Check
	return ok
}
