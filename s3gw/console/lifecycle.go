package console

import (
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/console/internal/locate"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/s3"
)

// ruleSet is a bucket's lifecycle configuration.
type ruleSet struct {
	Rules []rule
	text  string
	// header has the part of it that is not in the document.
	header http.Header
}

func (v *visit) rules(b target) (s ruleSet, err error) {
	a, err := v.fetch(request{method: http.MethodGet, target: b, query: subresource("lifecycle")})
	if hasCode(err, s3.NoSuchLifecycleConfiguration) {
		return s, nil
	}
	if err != nil {
		return s, err
	}
	s.text, s.header = a.body.String(), http.Header{s3.HeaderMinimumSize: a.header[s3.HeaderMinimumSize]}
	config, err := s3.ParseLifecycleFor(a.body.Bytes(), true, classesIn(s.text))
	if err != nil {
		return s, err
	}
	for _, r := range config.Rules {
		s.Rules = append(s.Rules, rule{r})
	}
	return s, nil
}

var storageClass = regexp.MustCompile(`<StorageClass>\s*([^<\s]*)`)

func classesIn(doc string) []string {
	classes := map[string]bool{}
	for _, m := range storageClass.FindAllStringSubmatch(doc, -1) {
		classes[m[1]] = true
	}
	return slices.Collect(maps.Keys(classes))
}

func (v *visit) putRules(b target, s ruleSet) error {
	q := request{method: http.MethodDelete, target: b, query: subresource("lifecycle")}
	if len(s.Rules) > 0 {
		var config lifecycle.Config
		for _, r := range s.Rules {
			config.Rules = append(config.Rules, r.Rule)
		}
		var w s3.Writer
		w.Lifecycle(&config)
		q.method, q.header, q.doc = http.MethodPut, s.header, w.B
	}
	return v.call(q, nil)
}

func (v *visit) editLifecycle() error {
	b, err := v.configured()
	if err != nil {
		return err
	}
	s, unread := v.rules(b)
	may := v.may("s3:PutLifecycleConfiguration", b.bucket)
	return v.edit(document{
		Title: "Lifecycle rules of " + b.bucket, Hint: "The XML of PutBucketLifecycleConfiguration. Rules also apply to existing objects.", MaySave: may, MayDelete: may,
		example: "<LifecycleConfiguration><Rule><ID>abort-old-uploads</ID><Filter></Filter><Status>Enabled</Status>" +
			"<AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>",
		read: func() (string, error) { return s.text, unread },
		write: func(text string) error {
			return v.call(request{method: http.MethodPut, target: b, query: subresource("lifecycle"), header: s.header, doc: []byte(text)}, nil)
		},
		remove: func() error { return v.putRules(b, ruleSet{}) },
		indent: indentXML,
		locate: func(text, message string) (int, string) { return locate.Lifecycle(text, v.classes(), message) },
	})
}

// classes returns the storage classes to which the gateway accepts transitions.
func (c *Console) classes() (names []string) {
	if m := c.Cluster.Map(); m != nil && m.TableCount() > 1 {
		for _, class := range m.Classes() {
			names = append(names, class.Name)
		}
	}
	return names
}

// xmlLine is an element with only text, or else one tag.
var xmlLine = regexp.MustCompile(`<\w+>[^<]*</\w+>|</?\w[^>]*>`)

// indentXML formats a document that the gateway wrote.
func indentXML(doc string) string {
	var b strings.Builder
	depth := 0
	for _, line := range xmlLine.FindAllString(doc, -1) {
		if strings.HasPrefix(line, "</") {
			depth--
		}
		b.WriteString(strings.Repeat("  ", depth) + line + "\n")
		if !strings.Contains(line, "</") {
			depth++
		}
	}
	return b.String()
}

type rule struct{ lifecycle.Rule }

// Simple reports whether the rule's form shows all of it.
func (r rule) Simple() bool {
	return len(r.Tags)+len(r.Transitions) == 0 && r.Greater == nil && r.Less == nil && r.Date.IsZero() && !strings.ContainsAny(r.ID+r.Prefix, "\r\n") && !deletesAtOnce(&r.Rule)
}

// deletesAtOnce reports MinIO's rule for noncurrent versions without days, for which the form would say "never".
func deletesAtOnce(r *lifecycle.Rule) bool { return r.NoncurrentKeep > 0 && r.NoncurrentDays == 0 }

// Scope says which objects the rule is for.
func (r rule) Scope() string {
	scope := "All objects"
	if r.Prefix != "" {
		scope = fmt.Sprintf("Keys that start with %q", r.Prefix)
	}
	for _, key := range slices.Sorted(maps.Keys(r.Tags)) {
		scope += ", tagged " + key + "=" + r.Tags[key]
	}
	if r.Greater != nil {
		scope += ", larger than " + ashlar.FormatSize(*r.Greater)
	}
	if r.Less != nil {
		scope += ", smaller than " + ashlar.FormatSize(*r.Less)
	}
	return scope
}

// Effects say what the rule does.
func (r rule) Effects() (all []string) {
	add := func(what string, days int, date time.Time, keep int) {
		when := " after " + counted(days, "day")
		if !date.IsZero() {
			when = " from " + date.Format(time.DateOnly)
		}
		if keep > 0 {
			when += ", except the newest " + number(keep)
		}
		all = append(all, what+when)
	}
	for _, t := range r.Transitions {
		what := "Move objects to "
		if t.Noncurrent {
			what = "Move noncurrent versions to "
		}
		add(what+t.Class, t.Days, t.Date, t.Keep)
	}
	if r.Days > 0 || !r.Date.IsZero() {
		add("Delete objects", r.Days, r.Date, 0)
	}
	if r.NoncurrentDays+r.NoncurrentKeep > 0 {
		add("Delete noncurrent versions", r.NoncurrentDays, time.Time{}, r.NoncurrentKeep)
	}
	if r.AbortDays > 0 {
		add("Abort incomplete uploads", r.AbortDays, time.Time{}, 0)
	}
	if r.LoneMarkers {
		all = append(all, "Remove delete markers without versions")
	}
	return all
}

// Fingerprint changes with what the rule's form shows.
func (r rule) Fingerprint() string { return fingerprint(fmt.Sprint(r.Enabled, r.Scope(), r.Effects())) }

type rulePage struct {
	rule
	Action, Was string
}

// rule shows, saves or deletes the rule that the query names, or a new one. The others stay as they are.
func (v *visit) rule() error {
	b, err := v.configured()
	if err != nil {
		return err
	}
	s, err := v.rules(b)
	if err != nil {
		return err
	}
	id := v.query.Get("id")
	if id == "" {
		s.Rules = append(s.Rules, rule{lifecycle.Rule{Enabled: true}})
	}
	at := slices.IndexFunc(s.Rules, func(r rule) bool { return r.ID == id })
	switch {
	case at < 0:
		return &failure{status: http.StatusNotFound, message: "The bucket has no such rule any more."}
	case v.r.PostForm.Has("delete"):
		return v.deleteRule(b, s, at)
	case !s.Rules[at].Simple():
		return v.redirect(link("/lifecycle", "bucket", b.bucket))
	}
	p := rulePage{s.Rules[at], v.r.URL.RequestURI(), s.Rules[at].Fingerprint()}
	if v.r.Method == http.MethodPost {
		switch err = v.readRule(&p.Rule); {
		case err != nil:
			p.Was = v.field("was")
		case id != "" && v.field("was") != p.Was:
			err = conflict("Somebody has changed this rule since you opened it. Save again to replace their version.")
		case v.asks() && p.Enabled && p.Days+p.NoncurrentDays > 0:
			return v.confirm(confirmation{Title: "Save a rule that deletes data?", Names: p.Effects(), Button: "Save rule",
				Text: p.Scope() + " in the bucket " + b.bucket + " are affected. What is already old enough is deleted soon."})
		default:
			s.Rules[at] = p.rule
			if err = v.putRules(b, s); err == nil {
				return v.finish(v.back, "saved")
			}
		}
	}
	return v.pageWith(err, "rule", "Lifecycle rule of "+b.bucket, p)
}

func (v *visit) readRule(r *lifecycle.Rule) (err error) {
	r.ID, r.Prefix, r.Enabled, r.LoneMarkers = v.field("id"), v.r.PostForm.Get("prefix"), v.field("enabled") != "", v.field("markers") != ""
	for name, to := range map[string]*int{"days": &r.Days, "noncurrent": &r.NoncurrentDays, "keep": &r.NoncurrentKeep, "abort": &r.AbortDays} {
		n, bad := strconv.ParseUint(v.field(name), 10, 31)
		*to = int(n)
		if v.field(name) != "" && (bad != nil || n == 0) {
			err = badRequest("Days and versions are whole numbers from 1. Leave a field empty to omit its action.")
		}
	}
	if err == nil && deletesAtOnce(r) {
		return badRequest("A number of versions to keep also needs the days after which the others are deleted. Leave both empty to keep all.")
	}
	if r.Days > 0 && r.LoneMarkers {
		return badRequest("One rule cannot both delete objects and remove delete markers. Add a second rule.")
	}
	return err
}

func (v *visit) deleteRule(b target, s ruleSet, at int) error {
	if v.asks() {
		return v.confirm(confirmation{Title: "Delete this rule?", Names: []string{s.Rules[at].ID}, Text: "No object is deleted with it.", Button: "Delete rule"})
	}
	s.Rules = slices.Delete(s.Rules, at, at+1)
	if err := v.putRules(b, s); err != nil {
		return err
	}
	return v.finish(v.back, "deleted")
}
