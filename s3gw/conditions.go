package s3gw

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// headerKeys are condition keys that are headers of the request.
var headerKeys = map[string]string{
	"s3:x-amz-acl": "X-Amz-Acl", "s3:x-amz-grant-read": "X-Amz-Grant-Read", "s3:x-amz-grant-write": "X-Amz-Grant-Write",
	"s3:x-amz-grant-read-acp": "X-Amz-Grant-Read-Acp", "s3:x-amz-grant-write-acp": "X-Amz-Grant-Write-Acp",
	"s3:x-amz-grant-full-control": "X-Amz-Grant-Full-Control", "s3:x-amz-metadata-directive": "X-Amz-Metadata-Directive",
	"s3:x-amz-server-side-encryption":                    "X-Amz-Server-Side-Encryption",
	"s3:x-amz-server-side-encryption-aws-kms-key-id":     "X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id",
	"s3:x-amz-server-side-encryption-customer-algorithm": "X-Amz-Server-Side-Encryption-Customer-Algorithm",
	"s3:x-amz-storage-class":                             "X-Amz-Storage-Class", "s3:x-amz-website-redirect-location": "X-Amz-Website-Redirect-Location",
	"s3:x-amz-object-ownership": "X-Amz-Object-Ownership", "s3:x-amz-content-sha256": "X-Amz-Content-Sha256",
	"s3:if-match": "If-Match", "s3:if-none-match": "If-None-Match",
	"aws:useragent": "User-Agent", "aws:referer": "Referer",
}

// queryKeys are condition keys that are parameters of the query.
var queryKeys = map[string]string{"s3:prefix": "prefix", "s3:delimiter": "delimiter", "s3:max-keys": "max-keys"}

// question returns what policies are asked about a right. See conditions for failed.
func (c *call) question(r *right, failed *error) policy.Request {
	return policy.Request{Principal: c.who.Principal(), Action: r.action, Resource: r.resource(), Values: c.conditions(r, failed), Hops: c.client.Unverified}
}

// conditions returns the values of condition keys for one right. They are looked
// up only when a policy asks for them. What could not be looked up is in failed:
// then no policy has decided anything.
func (c *call) conditions(r *right, failed *error) func(key string) []string {
	return func(key string) []string {
		if key == "s3:prefix" && r.probed != "" {
			return []string{string(r.probed)}
		}
		if name := queryKeys[key]; name != "" {
			if v, given := c.query.Get(name); given {
				return []string{v}
			}
			return nil
		}
		if v := c.who.Value(key); v != nil {
			return v
		}
		if v := c.requestKey(key); v != nil {
			return v
		}
		v, err := c.resourceKey(key, r)
		if err != nil {
			*failed = err
		}
		return v
	}
}

func only(v string) []string {
	if v == "" {
		return nil
	}
	return []string{v}
}

// requestKey answers for what is known of any request: its headers, its signature and
// the connection.
func (c *call) requestKey(key string) []string {
	if name := headerKeys[key]; name != "" {
		if v := c.r.Header[name]; len(v) > 0 {
			return []string{strings.Join(v, ",")}
		}
		return nil
	}
	signed := c.auth.AccessKey != ""
	switch now := c.s.now().UTC(); key {
	case "aws:currenttime":
		return only(now.Format(time.RFC3339))
	case "aws:epochtime":
		return only(strconv.FormatInt(now.Unix(), 10))
	case "aws:sourceip":
		return only(c.client.IP())
	case "aws:securetransport":
		return only(strconv.FormatBool(c.client.Secure))
	case "aws:principalisawsservice", "aws:viaawsservice":
		return only("false")
	case "aws:requestedregion":
		return only(c.s.region)
	case "s3:tlsversion":
		return only(c.client.TLSVersion)
	case "s3:signatureversion":
		switch {
		case !signed:
		case c.auth.Version2:
			return only("AWS")
		default:
			return only("AWS4-HMAC-SHA256")
		}
	case "s3:authtype":
		switch {
		case !signed:
		case c.form != nil:
			return only("POST")
		case c.auth.Presigned:
			return only("REST-QUERY-STRING")
		default:
			return only("REST-HEADER")
		}
	case "s3:signatureage":
		switch {
		case !signed:
		case !c.auth.Time.IsZero():
			return only(strconv.FormatInt(max(0, (now.Sub(c.auth.Time)-c.running).Milliseconds()), 10))
		case c.form != nil:
			return only("0")
		default: // presigned with version 2, nobody knows when: it is older than anything that a policy allows
			return only(strconv.FormatInt(math.MaxInt64, 10))
		}
	}
	return nil
}

// resourceKey answers for what is known of the resource and of what the request
// wants to do with it.
func (c *call) resourceKey(key string, r *right) ([]string, error) {
	switch key {
	case "s3:versionid":
		return only(r.version), nil
	case "s3:x-amz-copy-source":
		bucket, key, _, err := c.copySource()
		if err != nil {
			return nil, nil // no copy, or rights refuses it
		}
		return only(string(bucket) + "/" + string(key)), nil
	case policy.MinIOCopySource:
		return only(c.header("X-Amz-Copy-Source")), nil
	case "aws:resourceaccount", "s3:resourceaccount":
		return c.resourceAccount(r)
	case "s3:objectcreationoperation":
		if r.action != "s3:PutObject" {
			return nil, nil
		}
		return only(strconv.FormatBool(createsObject[c.route.op])), nil
	case "aws:tagkeys":
		_, tags := c.newBucket()
		return slices.Collect(maps.Keys(tags)), nil
	case "s3:requestobjecttagkeys":
		return slices.Collect(maps.Keys(c.requestTags())), nil
	case "s3:locationconstraint":
		location, _ := c.newBucket()
		return only(location), nil
	case "s3:object-lock-legal-hold":
		return only(c.requestedHold()), nil
	case "s3:object-lock-mode", "s3:object-lock-retain-until-date", "s3:object-lock-remaining-retention-days":
		return c.requestedRetention(key), nil
	}
	if name, ok := strings.CutPrefix(key, "s3:requestobjecttag/"); ok {
		return tagNamed(c.requestTags(), name), nil
	}
	if name, ok := strings.CutPrefix(key, "aws:requesttag/"); ok {
		_, tags := c.newBucket()
		return tagNamed(tags, name), nil
	}
	if name, ok := strings.CutPrefix(key, "s3:existingobjecttag/"); ok {
		existing := *r
		existing.with = ""
		o, err := c.subject(&existing)
		if err != nil || o == nil {
			return nil, err
		}
		return tagNamed(o.Tags, name), nil
	}
	return nil, nil
}

// createsObject are the operations after which there is an object. Others need the same
// right: those that begin an upload and bring its parts, which have no conditions.
var createsObject = map[string]bool{"PutObject": true, "PostObject": true, "CopyObject": true, "CompleteMultipartUpload": true, "PutReplica": true}

// resourceAccount is whose the bucket is. What is not there yet, and the list of all
// buckets, is the sender's.
func (c *call) resourceAccount(r *right) ([]string, error) {
	if r.bucket == "" {
		return only(c.who.Account.ID), nil
	}
	a, err := c.access(r.bucket)
	switch {
	case err == nil:
		return only(c.s.accountID(a.Owner)), nil
	case s3.Classify(err).Code == s3.NoSuchBucket:
		return only(c.who.Account.ID), nil
	}
	return nil, err
}

// tagNamed finds a tag; policies write its name in any case.
func tagNamed(tags map[string]string, low string) (values []string) {
	if low == policy.ExactTag {
		return slices.Collect(maps.Keys(tags))
	}
	for k, v := range tags {
		if strings.ToLower(k) == low || policy.ExactTag+k == low {
			values = append(values, v)
		}
	}
	return values
}

// requestTags are the tags that the request gives to an object: in a header, in a
// field of a form or in the document of a PutObjectTagging.
func (c *call) requestTags() map[string]string {
	var tags map[string]string
	var err error
	switch {
	case c.form != nil:
		if doc := c.form.fields["tagging"]; doc != "" {
			tags, err = s3.ParseFormTagging([]byte(doc))
		}
	case c.route.op == "PutObjectTagging":
		doc, failed := c.document()
		if err = failed; err == nil {
			tags, err = s3.ParseTagging(doc, s3.ObjectTagsMax)
		}
	default:
		tags, err = s3.TagsOf(c.r.Header)
	}
	if err != nil {
		return nil // the handler refuses it
	}
	return tags
}

// newBucket is what the document of a CreateBucket says: the location and the tags.
func (c *call) newBucket() (location string, tags map[string]string) {
	if c.route.op != "CreateBucket" {
		return "", nil
	}
	doc, err := c.document()
	if err == nil {
		location, tags, err = s3.ParseNewBucket(doc)
	}
	if err != nil {
		return "", nil // the handler refuses it; so everywhere below
	}
	return location, tags
}

// requestedHold is ON or OFF, from where the handler takes it: the document of a
// PutObjectLegalHold, else the header of a write.
func (c *call) requestedHold() string {
	if c.route.op != "PutObjectLegalHold" {
		return c.header("X-Amz-Object-Lock-Legal-Hold")
	}
	doc, err := c.document()
	if err != nil {
		return ""
	}
	on, err := s3.ParseLegalHold(doc)
	if err != nil {
		return ""
	}
	return map[bool]string{true: "ON", false: "OFF"}[on]
}

// requestedRetention answers for a retention, from where the handler takes it:
// the document of a PutObjectRetention, else the headers of a write.
func (c *call) requestedRetention(key string) []string {
	var l store.Lock
	var err error
	if c.route.op == "PutObjectRetention" {
		var doc []byte
		if doc, err = c.document(); err == nil {
			l.Mode, l.Until, err = s3.ParseRetention(doc, c.s.now())
		}
	} else {
		l, err = c.lock()
	}
	switch {
	case err != nil || l.Mode == "":
		return nil
	case key == "s3:object-lock-mode":
		return only(string(l.Mode))
	case key == "s3:object-lock-retain-until-date":
		return only(l.Until.UTC().Format(time.RFC3339Nano))
	}
	const dayMillis = 24 * 60 * 60 * 1000 // a time.Duration ends at 292 years
	return only(strconv.FormatInt((l.Until.UnixMilli()-c.s.now().UnixMilli())/dayMillis, 10))
}
