package miniomc

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7/pkg/lifecycle"

	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/ui"
)

const ruleOptions = `id= prefix= tags= expire-days|expiry-days= expire-delete-marker|expired-object-delete-marker
	noncurrent-expire-days|noncurrentversion-expiration-days= noncurrent-expire-newer=`

// storedRules keeps the text of each rule, so that a change of one leaves the others exactly as they are.
type storedRules struct {
	Rule []storedRule
}

type storedRule struct {
	ID   string
	Text string `xml:",innerxml"`
}

// replaceRule removes the rule with an id, and adds a rule unless that is nil.
func (p place) replaceRule(id string, added *lifecycle.Rule) error {
	var stored storedRules
	if err := p.do(p.bucketCall(http.MethodGet, "lifecycle", ""), &stored); err != nil && s3client.CodeOf(err) != "NoSuchLifecycleConfiguration" {
		return err
	}
	if added == nil && !slices.ContainsFunc(stored.Rule, func(r storedRule) bool { return r.ID == id }) {
		return fmt.Errorf("there is no rule %q: see `mc ilm rule ls`", id)
	}
	var rules string
	for _, r := range stored.Rule {
		if r.ID != id {
			rules += "<Rule>" + r.Text + "</Rule>"
		}
	}
	text, err := xml.Marshal(added)
	if err != nil {
		return err
	}
	rules += string(text)
	if rules == "" {
		return p.do(p.bucketCall(http.MethodDelete, "lifecycle", ""), nil)
	}
	return p.configureText("lifecycle", []byte("<LifecycleConfiguration>"+rules+"</LifecycleConfiguration>"))
}

func ruleFilter(prefix string, tags []tag) lifecycle.Filter {
	all := lifecycle.And{Prefix: prefix}
	for _, t := range tags {
		all.Tags = append(all.Tags, lifecycle.Tag{Key: t.Key, Value: t.Value})
	}
	switch {
	case len(tags) == 0:
		return lifecycle.Filter{Prefix: prefix}
	case len(tags) == 1 && prefix == "":
		return lifecycle.Filter{Tag: all.Tags[0]}
	}
	return lifecycle.Filter{And: all}
}

func addRule(s *session, p place) error {
	days, errDays := s.Number("expire-days", 0)
	noncurrentDays, errNoncurrent := s.Number("noncurrent-expire-days", 0)
	kept, errKept := s.Number("noncurrent-expire-newer", 0)
	tags, errTags := parseTags(s.Value("tags"))
	if err := cmp.Or(errDays, errNoncurrent, errKept, errTags, p.needAllParts()); err != nil {
		return err
	}
	rule := lifecycle.Rule{
		ID: cmp.Or(s.Value("id"), strings.ToLower(rand.Text()[:20])), Status: "Enabled", RuleFilter: ruleFilter(cmp.Or(s.Value("prefix"), p.key), tags),
		Expiration:                  lifecycle.Expiration{Days: lifecycle.ExpirationDays(days), DeleteMarker: lifecycle.ExpireDeleteMarker(s.Has("expire-delete-marker"))},
		NoncurrentVersionExpiration: lifecycle.NoncurrentVersionExpiration{NoncurrentDays: lifecycle.ExpirationDays(noncurrentDays), NewerNoncurrentVersions: kept},
	}
	if err := p.replaceRule(rule.ID, &rule); err != nil {
		return err
	}
	return s.report(fields{"target": p.name, "id": rule.ID}, "Lifecycle configuration rule added with ID `%s` to %s.", rule.ID, p.name)
}

// importRules rejects an unknown field: without a misspelt filter, a rule would delete more.
func importRules(s *session, p place) error {
	text, err := s.readJSON("/dev/stdin")
	if err != nil {
		return err
	}
	var config lifecycle.Configuration
	if err := decodeStrictly(text, &config); err != nil {
		return fmt.Errorf("want rules as `mc ilm rule export` prints them: %w", err)
	}
	if err := p.configure("lifecycle", config); err != nil {
		return err
	}
	return s.report(fields{"target": p.name}, "Lifecycle configuration imported successfully to `%s`.", p.name)
}

func showRules(s *session, p place) error {
	var config lifecycle.Configuration
	if err := p.do(p.bucketCall(http.MethodGet, "lifecycle", ""), &config); err != nil {
		return err
	}
	text, err := json.Marshal(config)
	if err != nil {
		return err
	}
	return s.reportText(fields{"target": p.name, "config": config}, string(ui.EscapeJSON(text)))
}

func removeRules(s *session, p place) error {
	err := errors.New("want --id, or --all with --force")
	if s.Value("id") != "" {
		err = p.replaceRule(s.Value("id"), nil)
	} else if s.Has("all") && s.Has("force") {
		err = p.do(p.bucketCall(http.MethodDelete, "lifecycle", ""), nil)
	}
	if err != nil {
		return err
	}
	return s.report(fields{"target": p.name}, "The lifecycle rules of `%s` are changed.", p.name)
}
