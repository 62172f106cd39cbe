package console

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/s3"
)

const (
	// recentPeriod is what the audit page shows unless it is asked for another.
	recentPeriod = 24 * time.Hour
	// fieldTime is the format of <input type="datetime-local">.
	fieldTime   = "2006-01-02T15:04"
	problemsMax = 5
)

// auditFilters are the fields of the form. They have the names of audit.Query's parameters.
var auditFilters = []string{"since", "until", "actor", "action", "account", "bucket", "prefix", "failed", "requests"}

// auditPage shows records of the audit log, the newest first.
type auditPage struct {
	Filter  url.Values
	Records []shownRecord
	// Problems name records that cannot be read.
	Problems []string
	// Newest and Older are the URLs of other pages.
	Newest, Older string
	AllAccounts   bool
	Settings      section[audit.Settings]
}

type shownRecord struct {
	audit.Record
	// Fields are all that the record has.
	Fields []s3.Tag
}

// Who shortens the actor's ARN to what follows the account.
func (r shownRecord) Who() string {
	if parts := strings.SplitN(r.Actor, ":", 6); len(parts) == 6 && parts[0] == "arn" {
		// In the records of other actions, a client can name a detail.
		if r.Details[iam.Unverified] != "" && (r.Action == audit.Authenticate || r.Action == signInAction) {
			return parts[5] + " (unverified)"
		}
		return parts[5]
	}
	return r.Actor
}

// Subject is what was acted on.
func (r shownRecord) Subject() string {
	if r.Bucket != "" && r.Resource != "" {
		return r.Bucket + "/" + r.Resource
	}
	return r.Bucket + r.Resource
}

func (v *visit) auditLog() error {
	p := auditPage{Filter: url.Values{}, AllAccounts: v.inRootAccount()}
	for _, name := range auditFilters {
		p.Filter.Set(name, v.query.Get(name))
	}
	if !v.query.Has("since") {
		p.Filter.Set("since", v.Clock().UTC().Add(-recentPeriod).Format(fieldTime))
	}
	err := v.readRecords(&p)
	if err != nil && failureOf(err).status == http.StatusForbidden {
		return err
	}
	p.Settings = sectionIf(v.may("ashlar:ManageAuditLog"), func() (s audit.Settings, err error) {
		err = v.callJSON(request{method: http.MethodGet, query: subresource(audit.SettingsSubresource)}, &s)
		return s, err
	})
	return v.pageWith(err, "audit", "Audit log", p)
}

func (v *visit) inRootAccount() bool { return v.id.Account.Canonical == v.Operator }

// auditQuery leaves all but the times to the gateway to check.
func auditQuery(filter url.Values) (s3.Query, error) {
	q := subresource(audit.Subresource)
	for _, name := range auditFilters {
		value := filter.Get(name)
		if value != "" && (name == "since" || name == "until") {
			at, err := time.Parse(fieldTime, value)
			if err != nil {
				return nil, badRequest("A time has the form 2026-01-31T12:00, in UTC.")
			}
			value = at.Format(time.RFC3339)
		}
		q = append(q, params(name, value)...)
	}
	return q, nil
}

// readRecords keeps the last page of those that match. The log is read from its oldest record and
// grows only at its end, so a page is named by the number of matches up to its newest record.
func (v *visit) readRecords(p *auditPage) error {
	q, err := auditQuery(p.Filter)
	if err != nil {
		return err
	}
	upTo, _ := strconv.Atoi(v.query.Get("upto")) // the newest page, unless it is a number
	var last []string
	matches := 0
	err = v.readLines(q, func(line []byte) error {
		if !audit.IsRecord(line) {
			return p.noteControl(line)
		}
		last = append(last[max(len(last)+1-rowsMax, 0):], string(line))
		matches++
		if matches == upTo {
			return errEnough
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, line := range slices.Backward(last) {
		r, err := showRecord([]byte(line))
		if err != nil {
			return err
		}
		p.Records = append(p.Records, r)
	}
	newest := auditPath + "?" + p.Filter.Encode()
	if upTo > 0 {
		p.Newest = newest
	}
	if matches > rowsMax {
		p.Older = link(newest, "upto", strconv.Itoa(matches-rowsMax))
	}
	return nil
}

func (p *auditPage) noteControl(line []byte) error {
	var c audit.Control
	switch err := json.Unmarshal(line, &c); {
	case err != nil:
		return err
	case c.End != nil:
		return errEnough
	case c.Problem != "" && len(p.Problems) < problemsMax:
		p.Problems = append(p.Problems, c.Problem)
	}
	return nil
}

// showRecord also keeps the fields that only a newer gateway writes.
func showRecord(line []byte) (r shownRecord, err error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(line, &r.Record); err != nil {
		return r, err
	}
	if err := json.Unmarshal(line, &fields); err != nil {
		return r, err
	}
	for _, name := range slices.Sorted(maps.Keys(r.Details)) {
		r.Fields = append(r.Fields, s3.Tag{Key: "details." + name, Value: r.Details[name]}) // a client can name one "actor"
	}
	delete(fields, "details")
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		var text string
		if json.Unmarshal(fields[name], &text) != nil {
			text = string(fields[name])
		}
		r.Fields = append(r.Fields, s3.Tag{Key: name, Value: text})
	}
	return r, nil
}
