package policy

import (
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Keys that only documents with MinIOVersion pass to Request.Values.
const (
	// MinIOUser is the name that the user had at MinIO.
	MinIOUser = "minio user"
	// MinIOKind is User for a user's own access key, and AssumedRole for a service account.
	MinIOKind = "minio kind"
	// MinIOCopySource is the header x-amz-copy-source as it was sent.
	MinIOCopySource = "minio copy source"
	// ExactTag precedes the name of a tag whose case counts. Without a name, it asks for all names.
	ExactTag = "\x00"
)

// minioVariables are the keys that may be variables, and minioKeys those that only conditions have.
var (
	minioVariables = words(`aws:CurrentTime aws:EpochTime aws:groups aws:principaltype aws:Referer aws:SecureTransport aws:SourceIp
		aws:UserAgent aws:userid aws:username s3:authType s3:LocationConstraint s3:signatureAge s3:signatureversion s3:x-amz-content-sha256`)
	minioKeys = words(`s3:delimiter s3:ExistingObjectTag s3:max-keys s3:object-lock-legal-hold s3:object-lock-mode
		s3:object-lock-remaining-retention-days s3:object-lock-retain-until-date s3:prefix s3:RequestObjectTag s3:RequestObjectTagKeys
		s3:versionid s3:x-amz-copy-source s3:x-amz-metadata-directive s3:x-amz-server-side-encryption
		s3:x-amz-server-side-encryption-aws-kms-key-id s3:x-amz-server-side-encryption-customer-algorithm s3:x-amz-storage-class
		sts:DurationSeconds svc:DurationSeconds`)
)

func isMinIOVariable(key string) bool {
	return minioVariables[key] || strings.HasPrefix(key, "jwt:") || strings.HasPrefix(key, "ldap:")
}

// values returns what a condition key has. asMinIO asks for MinIO's value where that is not the true one.
func (q *minioQuestion) values(key, tag string, asMinIO bool) []string {
	r, op := q.Request, q.MinIO.Operation
	switch key {
	case "aws:username", "aws:userid":
		return orEmpty(r.values(MinIOUser))
	case "aws:principaltype":
		return r.values(MinIOKind)
	case "aws:referer", "aws:useragent", "s3:signatureversion", "s3:authtype":
		return orEmpty(r.values(key))
	case "s3:x-amz-copy-source":
		return r.values(MinIOCopySource)
	case "s3:versionid":
		return q.version(asMinIO)
	case "s3:existingobjecttag", "s3:requestobjecttag", "s3:requestobjecttagkeys": // one set of tags serves all three
		if tag == "" && key != "s3:requestobjecttagkeys" {
			return nil
		}
		stored := q.action == "s3:getobject" || q.action == "s3:getobjecttagging" || q.action == "s3:deleteobjecttagging" ||
			op == "GetObject" || op == "HeadObject"
		if stored && op != "GetObjectAttributes" && !(asMinIO && q.copies()) {
			return r.values("s3:existingobjecttag/" + ExactTag + tag)
		}
		return r.values("s3:requestobjecttag/" + ExactTag + tag)
	case "s3:object-lock-remaining-retention-days":
		return q.retentionDays()
	case "s3:object-lock-legal-hold":
		if op == "PutObjectLegalHold" {
			return nil
		}
	case "s3:signatureage":
		if !slices.Contains(r.values("s3:authtype"), "REST-QUERY-STRING") {
			return nil
		}
	case "s3:locationconstraint":
		return nil
	}
	return r.values(key)
}

func orEmpty(values []string) []string {
	if len(values) == 0 {
		return []string{""}
	}
	return values
}

func (q *minioQuestion) version(asMinIO bool) []string {
	switch {
	case q.action == "s3:bypassgovernanceretention" && !asMinIO: // it is asked without the version
		return []string{"unknown"}
	case asMinIO && q.MinIO.Operation == "DeleteObjects":
		return []string{""}
	case asMinIO && q.copies():
		_, query, _ := strings.Cut(orEmpty(q.Request.values(MinIOCopySource))[0], "?")
		values, _ := url.ParseQuery(query) // a malformed source is rejected before
		return []string{values.Get("versionId")}
	}
	return orEmpty(q.Request.values("s3:versionid"))
}

// retentionDays rounds up, unlike AWS.
func (q *minioQuestion) retentionDays() []string {
	until, ok := parseDate(orEmpty(q.Request.values("s3:object-lock-retain-until-date"))[0])
	now, known := parseDate(orEmpty(q.Request.values("aws:currenttime"))[0])
	if !ok || !known || q.MinIO.Operation != "PutObjectRetention" {
		return nil
	}
	days := math.Ceil(float64(until.Unix()-now.Unix()) / (24 * time.Hour).Seconds())
	return []string{strconv.FormatInt(int64(days), 10)}
}

// minioText is a string with variables. One that has no value stays as it is written.
type minioText struct {
	text    string
	pattern pattern
}

func newMinIOText(text string) minioText {
	p, _ := parsePattern(bytewise(text), true, nil)
	return minioText{text, p}
}

// bytewise makes a character of each byte, because MinIO's ? matches one byte.
func bytewise(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r > '~' }) {
		return text
	}
	runes := make([]rune, len(text))
	for i := range runes {
		runes[i] = rune(text[i])
	}
	return string(runes)
}

func (t *minioText) expand(q *minioQuestion) (string, *pattern) {
	if !strings.Contains(t.text, "${") {
		return t.text, &t.pattern
	}
	parts := strings.Split(t.text, "${")
	for i := 1; i < len(parts); i++ {
		name, rest, closed := strings.Cut(parts[i], "}")
		parts[i] = "${" + parts[i]
		if closed && isMinIOVariable(lower(name)) {
			if value := orEmpty(q.values(lower(name), "", false))[0]; value != "" {
				parts[i] = value + rest
			}
		}
	}
	expanded := newMinIOText(strings.Join(parts, ""))
	return expanded.text, &expanded.pattern
}

type minioCondition struct {
	condition
	base, tag string // of the key: before its slash in lower case, and after it
	texts     []minioText
}

func minioConditions(v any) (out []minioCondition, err error) {
	operators, ok := v.(object)
	if !ok {
		return nil, errors.New("the element Condition must be an object")
	}
	for _, m := range operators {
		c, err := parseOperator(m.name)
		keys, ok := m.value.(object)
		if err != nil || !ok || strings.HasPrefix(c.op.name, "Arn") {
			return nil, fmt.Errorf("invalid condition type %q", m.name)
		}
		for _, k := range keys {
			one, err := newMinIOCondition(c, k)
			if err != nil {
				return nil, err
			}
			out = append(out, one)
		}
	}
	return out, nil
}

func newMinIOCondition(c condition, k member) (minioCondition, error) {
	base, tag, _ := strings.Cut(k.name, "/")
	c.key = lower(k.name)
	m := minioCondition{condition: c, base: lower(base), tag: tag}
	if !minioKeys[m.base] && !isMinIOVariable(m.base) {
		return m, fmt.Errorf("policy has an invalid condition key %q", k.name)
	}
	list, ok := k.value.([]any)
	if !ok {
		list = []any{k.value}
	}
	for _, v := range list {
		text := fmt.Sprint(v)
		o, ok := c.op.parse(text, nil)
		if c.op.name == "BinaryEquals" {
			raw, err := base64.StdEncoding.DecodeString(text)
			text, ok = string(raw), err == nil
		}
		if !ok {
			return m, fmt.Errorf("policy has an invalid value %v of the condition key %q for %s", v, k.name, c.op.name)
		}
		m.values, m.texts = append(m.values, o), append(m.texts, newMinIOText(text))
	}
	return m, nil
}

func (c *minioCondition) holds(q *minioQuestion, asMinIO bool) bool {
	values, name := q.values(c.base, c.tag, asMinIO), c.op.name
	switch {
	case c.op.is == nil:
		return slices.ContainsFunc(c.values, func(o operand) bool { return o.truth == (len(values) == 0) })
	case len(values) == 0 && c.ifExists:
		return true
	case strings.HasSuffix(name, "IpAddress"):
		return c.op.negated != slices.ContainsFunc(values, func(v string) bool { return c.one(v, nil) })
	case !strings.HasPrefix(name, "String") && name != "BinaryEquals":
		return len(values) > 0 && c.one(values[0], nil) != c.op.negated
	}
	// A negated operator negates the result for the whole set.
	if c.quantifier == forAll {
		return c.op.negated == slices.ContainsFunc(values, func(v string) bool { return !c.matches(v, q) })
	}
	return c.op.negated != slices.ContainsFunc(values, func(v string) bool { return c.matches(v, q) })
}

func (c *minioCondition) matches(value string, q *minioQuestion) bool {
	return slices.ContainsFunc(c.texts, func(t minioText) bool {
		switch text, p := t.expand(q); {
		case strings.HasSuffix(c.op.name, "Like"):
			return p.match(bytewise(value), nil)
		case strings.HasSuffix(c.op.name, "IgnoreCase"):
			return strings.EqualFold(text, value)
		default:
			return text == value
		}
	})
}
