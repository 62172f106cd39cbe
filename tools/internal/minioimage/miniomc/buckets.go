package miniomc

// Creating a bucket, and its simple settings.

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"ashlar/s3gw/s3client"
)

// configure sets a bucket's setting to an XML document.
func (p place) configure(setting string, doc any) error {
	return p.sendXML(p.bucketCall(http.MethodPut, setting, ""), doc)
}

func (p place) configureText(setting string, text []byte) error {
	call := p.bucketCall(http.MethodPut, setting, "")
	call.Body = text
	return p.do(call, nil)
}

func (s *session) createBucket(p place) error {
	call := p.bucketCall(http.MethodPut)
	if s.Has("with-lock") {
		call.Header = http.Header{"X-Amz-Bucket-Object-Lock-Enabled": {"true"}}
	}
	if cmp.Or(s.Value("region"), defaultRegion) == defaultRegion {
		return p.do(call, nil)
	}
	return p.sendXML(call, struct {
		XMLName            xml.Name `xml:"CreateBucketConfiguration"`
		LocationConstraint string
	}{LocationConstraint: s.Value("region")})
}

// makeBucket also creates the folder that the path names.
func makeBucket(s *session, p place) error {
	if err := p.needBucket(); err != nil {
		return err
	}
	err := s.createBucket(p)
	if s3client.CodeOf(err) == "BucketAlreadyOwnedByYou" && (s.Has("ignore-existing") || p.key != "") {
		err = nil
	}
	if err == nil && p.key != "" {
		_, err = s.write(p.below(""), http.NoBody, 0, metadataByName(""))
	}
	if err == nil && s.Has("with-versioning") {
		err = p.configure("versioning", versioning{Status: "Enabled"})
	}
	if err != nil {
		return err
	}
	return s.report(fields{"bucket": p.name, "region": ""}, "Bucket created successfully `%s`.", p.name)
}

type versioning struct {
	XMLName xml.Name `xml:"VersioningConfiguration" json:"-"`
	Status  string   `json:"status"`
}

func setVersioning(s *session, p place) error {
	doc := versioning{Status: map[string]string{"enable": "Enabled", "suspend": "Suspended"}[s.verb]}
	if err := p.configure("versioning", doc); err != nil {
		return err
	}
	return s.report(fields{"Op": s.verb, "url": p.name}, "%s versioning is %s", p.name, strings.ToLower(doc.Status))
}

func showVersioning(s *session, p place) error {
	var doc versioning
	if err := p.do(p.bucketCall(http.MethodGet, "versioning", ""), &doc); err != nil {
		return err
	}
	state := "is un-versioned"
	if doc.Status != "" {
		state = "versioning is " + strings.ToLower(doc.Status)
	}
	return s.report(fields{"Op": s.verb, "url": p.name, "versioning": doc}, "%s %s", p.name, state)
}

func setCORS(s *session, p place) error {
	text, err := s.ReadFile(s.ctx, s.Operands[1])
	if err != nil {
		return err
	}
	if err := p.configureText("cors", text); err != nil {
		return err
	}
	return s.report(fields{}, "The CORS rules of `%s` are set.", p.name)
}

func setEncryption(s *session) error {
	var doc struct {
		XMLName   xml.Name `xml:"ServerSideEncryptionConfiguration"`
		Algorithm string   `xml:"Rule>ApplyServerSideEncryptionByDefault>SSEAlgorithm"`
		Key       string   `xml:"Rule>ApplyServerSideEncryptionByDefault>KMSMasterKeyID,omitempty"`
	}
	switch kind := strings.ToLower(s.Operands[0]); {
	case kind == "sse-s3" && len(s.Operands) == 2:
		doc.Algorithm = "AES256"
	case kind == "sse-kms" && len(s.Operands) == 3:
		doc.Algorithm, doc.Key = "aws:kms", s.Operands[1]
	default:
		return errors.New("want sse-s3, or sse-kms and a key, before the bucket")
	}
	return onBucket(len(s.Operands)-1, func(s *session, p place) error {
		if err := p.configure("encryption", doc); err != nil {
			return err
		}
		return s.report(fields{"url": p.name}, "The default encryption of `%s` is set.", p.name)
	})(s)
}

func setQuota(s *session, p place) error {
	quota := fields{}
	if s.verb == "set" {
		bytes, err := humanize.ParseBytes(s.Value("size")) // for mc, 1G is a power of ten
		if err != nil {
			return fmt.Errorf("--size %q: want a size such as 10GiB", s.Value("size"))
		}
		quota = fields{"quota": bytes, "size": bytes, "quotatype": "hard"}
	}
	if err := p.admin(http.MethodPut, "set-bucket-quota", query("bucket", p.bucket), quota, nil); err != nil {
		return err
	}
	return s.report(fields{"bucket": p.bucket}, "The quota of `%s` is %s.", p.name, cmp.Or(s.Value("size"), "removed"))
}

var validity = regexp.MustCompile(`(?i)^(?:(\d+)d|(\d+)y)$`)

func setRetention(s *session, p place) error {
	if !s.Has("default") || p.key != "" {
		return errors.New("this image's mc sets only a bucket's retention, with --default: for objects, use `aws s3api put-object-retention`")
	}
	period := validity.FindStringSubmatch(s.Operands[1])
	if period == nil {
		return fmt.Errorf("the validity %q: want days or years, such as 30d or 1y", s.Operands[1])
	}
	err := p.configure("object-lock", struct {
		XMLName           xml.Name `xml:"ObjectLockConfiguration"`
		ObjectLockEnabled string
		Mode              string `xml:"Rule>DefaultRetention>Mode"`
		Days              string `xml:"Rule>DefaultRetention>Days,omitempty"`
		Years             string `xml:"Rule>DefaultRetention>Years,omitempty"`
	}{ObjectLockEnabled: "Enabled", Mode: strings.ToUpper(s.Operands[0]), Days: period[1], Years: period[2]})
	if err != nil {
		return err
	}
	return s.report(fields{}, "The default retention of `%s` is set.", p.name)
}

type tag struct{ Key, Value string }

type tagging struct {
	XMLName xml.Name `xml:"Tagging"`
	Tags    []tag    `xml:"TagSet>Tag"`
}

func (t tagging) encode() string {
	values := url.Values{}
	for _, tag := range t.Tags {
		values.Set(tag.Key, tag.Value)
	}
	return values.Encode()
}

func parseTags(text string) (tags []tag, err error) {
	values, err := url.ParseQuery(text)
	if err != nil {
		return nil, fmt.Errorf("the tags %q: want KEY=VALUE&KEY=VALUE", text)
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		tags = append(tags, tag{key, values.Get(key)})
	}
	return tags, nil
}

func setTags(s *session, p place) error {
	tags, err := parseTags(s.Operands[1])
	if err != nil {
		return err
	}
	if err := p.sendXML(p.objectCall(http.MethodPut, "tagging", ""), tagging{Tags: tags}); err != nil {
		return err
	}
	return s.report(fields{}, "Tags set for %s.", p.name)
}
