package replicator

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

func set(h http.Header, name, value string) {
	if value != "" {
		h.Set(name, value)
	}
}

// attributeHeaders are what a client said of the content.
func attributeHeaders(o *store.Object) http.Header {
	h := http.Header{}
	set(h, "Content-Type", o.ContentType)
	set(h, "Content-Encoding", o.ContentEncoding)
	set(h, "Content-Disposition", o.ContentDisposition)
	set(h, "Content-Language", o.ContentLanguage)
	set(h, "Cache-Control", o.CacheControl)
	set(h, "Expires", o.Expires)
	set(h, "X-Amz-Website-Redirect-Location", o.WebsiteRedirect)
	for name, value := range o.User {
		h.Set("X-Amz-Meta-"+name, s3.EncodeMetadata(value))
	}
	return h
}

// withRawMetadata puts user metadata in UTF-8 where a header can carry that. It is shorter.
func withRawMetadata(h http.Header, o *store.Object) http.Header {
	for name, value := range o.User {
		if utf8.ValidString(value) && !strings.ContainsFunc(value, unicode.IsControl) && strings.TrimSpace(value) == value {
			h.Set("X-Amz-Meta-"+name, value)
		}
	}
	return h
}

// creationHeaders make a version under a rule, without its encryption, tags and lock.
func creationHeaders(o *store.Object, rule *replication.Rule) http.Header {
	h, d := attributeHeaders(o), &rule.Destination
	set(h, "X-Amz-Storage-Class", cmp.Or(d.StorageClass, o.StorageClass))
	if _, err := s3.StorageClass(h); err != nil { // the operator's own name means nothing at the destination
		h.Del("X-Amz-Storage-Class")
	}
	set(h, "X-Amz-Expected-Bucket-Owner", d.Account)
	if d.AccessControlTranslation != nil {
		h.Set("X-Amz-Acl", "bucket-owner-full-control")
	}
	return h
}

// withState adds tags and lock.
func withState(h http.Header, tags map[string]string, l store.Lock) http.Header {
	q := url.Values{}
	for name, value := range tags {
		q.Set(name, value)
	}
	set(h, "X-Amz-Tagging", strings.ReplaceAll(q.Encode(), "+", "%20"))
	set(h, "X-Amz-Object-Lock-Legal-Hold", l.Hold)
	if l.Mode != "" {
		h.Set("X-Amz-Object-Lock-Mode", string(l.Mode))
		h.Set("X-Amz-Object-Lock-Retain-Until-Date", untilText(l))
	}
	return h
}

// inForce returns the lock without an expired retention, which S3 rejects, and without a legal hold that
// is off.
func inForce(l store.Lock) store.Lock {
	if !l.Until.After(time.Now()) {
		l.Mode, l.Until = "", time.Time{}
	}
	if l.Hold != store.HoldOn {
		l.Hold = ""
	}
	return l
}

// withBypass asks to pass a retention in governance mode, as the client at the source did.
func withBypass(h http.Header, bypass bool) http.Header {
	if bypass {
		h.Set("X-Amz-Bypass-Governance-Retention", "true")
	}
	return h
}

func withChecksum(h http.Header, sum *store.Checksum) http.Header {
	if sum != nil && sum.Parts == 0 {
		if a := s3.AlgorithmOf(sum.Algorithm); a != nil {
			h.Set(a.Header, s3.FormatChecksum(sum))
		}
	}
	return h
}

func untilText(l store.Lock) string { return l.Until.UTC().Format(time.RFC3339Nano) }
