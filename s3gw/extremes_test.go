package s3gw

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/search"
	"ashlar/s3gw/store"
)

// extreme is a date, duration, size or count of a request, with the values at its ends.
type extreme struct {
	// field is "Operation.Member" as the AWS SDK names it, or the name of a parameter.
	field string
	// name must be in the body of every rejection, in any case.
	name           string
	kept, rejected []string
	send           sendValue
}

// sendValue sends a request with the value, and reports whether exactly that value was
// read back or took effect.
type sendValue func(s *extremeSite, value string) (a answer, exact bool)

// extremeSite has a bucket with object lock, an object "k" of one byte, and an upload of
// "k" with one part.
type extremeSite struct {
	*replicaSite
	town          *town
	store         *store.Store
	upload, parts string
}

func newExtremeSite(t *testing.T) *extremeSite {
	s := &extremeSite{}
	s.town = startTown(t, func(o *Options) {
		o.Replication, o.Operator, s.store = someTarget(t), iam.RootCanonical(), o.Backend.(*store.Store)
	})
	s.replicaSite = &replicaSite{t: t, gateway: s.town.gateway}
	s.must("PUT", "/bucket", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	s.must("PUT", "/bucket/k", "x")
	s.begin()
	return s
}

func (s *extremeSite) begin(headers ...string) answer {
	a := s.call("POST", "/bucket/k?uploads", "", headers...)
	if a.status == http.StatusOK {
		s.upload = "/bucket/k?uploadId=" + a.field("UploadId")
		etag := s.call("PUT", s.upload+"&partNumber=1", "x").header.Get("ETag")
		s.parts = "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + etag + "</ETag></Part></CompleteMultipartUpload>"
	}
	return a
}

// write stores "k" by an operation that takes the headers of an object.
func (s *extremeSite) write(op string, headers ...string) answer {
	switch op {
	case "PutObject":
		return s.call("PUT", "/bucket/k", "x", headers...)
	case "CopyObject":
		return s.call("PUT", "/bucket/k", "", append(headers, "X-Amz-Copy-Source", "bucket/k", "X-Amz-Metadata-Directive", "REPLACE")...)
	}
	if a := s.begin(headers...); a.status != http.StatusOK {
		return a
	}
	return s.call("POST", s.upload, s.parts)
}

func (s *extremeSite) lockedUntil(version, value string) bool {
	head := s.call("HEAD", "/bucket/k?versionId="+version, "")
	return sameValue(head.header.Get("X-Amz-Object-Lock-Retain-Until-Date"), value) &&
		sameValue(s.call("GET", "/bucket/k?retention&versionId="+version, "").field("RetainUntilDate"), value) &&
		s.call("DELETE", "/bucket/k?versionId="+version, "").status == http.StatusForbidden
}

func sameValue(got, want string) bool {
	a, errA := time.Parse(time.RFC3339, got)
	b, errB := time.Parse(time.RFC3339, want)
	return got == want || errA == nil && errB == nil && a.Equal(b)
}

// configured puts a document of the bucket that has the value in place of %s, and reads it back.
func configured(subresource, doc, element string) sendValue {
	return func(s *extremeSite, v string) (answer, bool) {
		a := s.call("PUT", "/bucket?"+subresource, fmt.Sprintf(doc, "<"+element+">"+v+"</"+element+">"))
		return a, sameValue(s.call("GET", "/bucket?"+subresource, "").field(element), v)
	}
}

// pageSize asks for a listing of one entry. Limits above 1000 mean 1000, as on AWS, except for parts.
func pageSize(target, element string) sendValue {
	longest := store.ListMax
	if element == "MaxParts" {
		longest = store.PartsMax
	}
	return func(s *extremeSite, v string) (answer, bool) {
		a := s.call("GET", strings.Replace(target, "UPLOAD", s.upload, 1)+v, "")
		n, _ := strconv.Atoi(v)
		return a, a.field(element) == strconv.Itoa(min(n, longest)) && strings.Contains(a.body, "<StorageClass>") == (n > 0 || element == "MaxParts")
	}
}

const (
	maxInt32, overInt32 = "2147483647", "2147483648"
	maxInt64, overInt64 = "9223372036854775807", "9223372036854775808"
	// These are 1 where they are cut to 32 or 64 bits.
	wraps32, wraps64 = "4294967297", "18446744073709551617"
	firstHTTPDate    = "Mon, 01 Jan 0001 00:00:00 GMT"
	lastHTTPDate     = "Fri, 31 Dec 9999 23:59:59 GMT"
)

var (
	badCounts  = []string{"-1", overInt32, wraps32, wraps64, "1.5"}
	badSizes   = []string{"-1", overInt64, wraps64, "1.5"}
	httpDates  = []string{firstHTTPDate, "Thu, 01 Jan 1970 00:00:00 GMT", "Mon, 01 Jan 2300 00:00:00 GMT", "Wed, 01 Jan 2600 00:00:00 GMT", lastHTTPDate}
	lockDates  = []string{"2262-04-11T23:47:16.854775807Z", "2262-04-12T00:00:00Z", "2300-01-01T00:00:00.001Z", "2700-01-01T00:00:00+05:30", "9999-12-31T23:59:59.999999999Z"}
	afterDates = []string{"10000-01-01T00:00:00Z", "9999-12-31T23:00:00-01:00"}
)

func isFuture(httpDate string) bool {
	t, _ := http.ParseTime(httpDate)
	return t.After(time.Now())
}

func bucketExtremes() (list []extreme) {
	rule := func(path, doc string, kept, rejected []string) {
		element := path[strings.LastIndexByte(path, '.')+1:]
		doc = "<LifecycleConfiguration><Rule><Status>Enabled</Status>" + doc + "</Rule></LifecycleConfiguration>"
		list = append(list, extreme{"PutBucketLifecycleConfiguration.LifecycleConfiguration.Rules." + path, element, kept, rejected, configured("lifecycle", doc, element)})
	}
	days, badDays := []string{"1", "73000", "73001", "99999", "9999999", maxInt32}, append([]string{"0"}, badCounts...)
	rule("Expiration.Days", "<Filter/><Expiration>%s</Expiration>", days, badDays)
	rule("Expiration.Date", "<Filter/><Expiration>%s</Expiration>",
		[]string{"0001-01-02T00:00:00Z", "1600-01-01T00:00:00Z", "1969-12-31T00:00:00Z", "1970-01-01T00:00:00Z", "2262-04-11T00:00:00Z", "2262-04-12T00:00:00Z", "9999-12-31T00:00:00Z"},
		append([]string{"0001-01-01T00:00:00Z", "2030-01-01T00:00:00.001Z"}, afterDates...))
	rule("NoncurrentVersionExpiration.NoncurrentDays", "<Filter/><NoncurrentVersionExpiration>%s</NoncurrentVersionExpiration>", days, badDays)
	rule("NoncurrentVersionExpiration.NewerNoncurrentVersions",
		"<Filter/><NoncurrentVersionExpiration><NoncurrentDays>99999</NoncurrentDays>%s</NoncurrentVersionExpiration>", []string{"1", "100"}, append([]string{"101"}, badDays...))
	rule("AbortIncompleteMultipartUpload.DaysAfterInitiation", "<Filter/><AbortIncompleteMultipartUpload>%s</AbortIncompleteMultipartUpload>", days, badDays)
	for path, filter := range map[string]string{"Filter.": "%s", "Filter.And.": "<And>%s</And>"} {
		doc := "<Filter>" + filter + "</Filter><Expiration><Days>1</Days></Expiration>"
		rule(path+"ObjectSizeGreaterThan", doc, []string{"0", maxInt64}, badSizes)
		rule(path+"ObjectSizeLessThan", doc, []string{"1", maxInt64}, append([]string{"0"}, badSizes...))
	}

	const lock = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>COMPLIANCE</Mode>%s</DefaultRetention></Rule></ObjectLockConfiguration>"
	const cors = "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>%s</CORSRule></CORSConfiguration>"
	destination := func(inner string) string {
		return replicationDoc(strings.Replace(replicationRule("t0", "<Prefix></Prefix>"), "</Bucket>", "</Bucket>"+inner, 1))
	}
	const retention, rules = "PutObjectLockConfiguration.ObjectLockConfiguration.Rule.DefaultRetention.", "PutBucketReplication.ReplicationConfiguration.Rules."
	int32s, badInt32s := []string{"-2147483648", "0", maxInt32}, badCounts[1:]
	return append(list, []extreme{
		{retention + "Days", "retention period|days", []string{"1", "36500"}, append([]string{"36501"}, badDays...), configured("object-lock", lock, "Days")},
		{retention + "Years", "retention period|years", []string{"1", "100"}, append([]string{"101"}, badDays...), configured("object-lock", lock, "Years")},
		{"PutBucketCors.CORSConfiguration.CORSRules.MaxAgeSeconds", "MaxAgeSeconds", int32s, badInt32s, configured("cors", cors, "MaxAgeSeconds")},
		{rules + "Priority", "Priority", int32s, badInt32s, configured("replication",
			replicationDoc(replicationRule("t0", "%s<Filter/><DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>")), "Priority")},
		{rules + "Destination.Metrics.EventThreshold.Minutes", "Minutes", int32s, badInt32s,
			configured("replication", destination("<Metrics><Status>Enabled</Status><EventThreshold>%s</EventThreshold></Metrics>"), "Minutes")},
		{rules + "Destination.ReplicationTime.Time.Minutes", "Minutes", int32s, badInt32s,
			configured("replication", destination("<ReplicationTime><Status>Disabled</Status><Time>%s</Time></ReplicationTime>"), "Minutes")},
		{"ListBuckets.MaxBuckets", "max-buckets", []string{"1", "10000"}, append([]string{"10001"}, badDays...), func(s *extremeSite, v string) (answer, bool) {
			a := s.call("GET", "/?max-buckets="+v, "")
			return a, a.field("Name") == "bucket"
		}},
	}...)
}

func listingExtremes() (list []extreme) {
	counts := []string{"0", "1", "1000", "1001", maxInt32}
	attributes := func(header, element string) sendValue {
		return func(s *extremeSite, v string) (answer, bool) {
			s.begin("X-Amz-Checksum-Algorithm", "CRC64NVME")
			s.must("POST", s.upload, s.parts)
			a := s.call("GET", "/bucket/k?attributes", "", "X-Amz-Object-Attributes", "ObjectParts", header, v)
			return a, a.field(element) == v || element == "MaxParts" && len(v) > 5 && a.field(element) == "10000"
		}
	}
	return []extreme{
		{"ListObjects.MaxKeys", "max-keys", counts, badCounts, pageSize("/bucket?max-keys=", "MaxKeys")},
		{"ListObjectsV2.MaxKeys", "max-keys", counts, badCounts, pageSize("/bucket?list-type=2&max-keys=", "MaxKeys")},
		{"ListObjectVersions.MaxKeys", "max-keys", counts, badCounts, pageSize("/bucket?versions&max-keys=", "MaxKeys")},
		{"ListMultipartUploads.MaxUploads", "max-uploads", counts, badCounts, pageSize("/bucket?uploads&max-uploads=", "MaxUploads")},
		{"ListParts.MaxParts", "max-parts", counts, badCounts, pageSize("UPLOAD&max-parts=", "MaxParts")},
		{"part-number-marker", "part-number-marker", []string{"0", "1", "65535", "65536", maxInt32}, badCounts, func(s *extremeSite, v string) (answer, bool) {
			a := s.call("GET", s.upload+"&part-number-marker="+v, "")
			return a, a.field("PartNumberMarker") == v && strings.Contains(a.body, "<Part>") == (v == "0")
		}},
		{"GetObjectAttributes.MaxParts", "max-parts", counts, badCounts, attributes("X-Amz-Max-Parts", "MaxParts")},
		{"x-amz-part-number-marker", "part-number-marker", counts, badCounts, attributes("X-Amz-Part-Number-Marker", "PartNumberMarker")},
	}
}

func writeExtremes() (list []extreme) {
	badLocks := append([]string{"0001-01-01T00:00:00Z", "1816-03-29T05:56:08Z"}, afterDates...)
	for _, op := range []string{"PutObject", "CopyObject", "CreateMultipartUpload"} {
		list = append(list, extreme{op + ".Expires", "", httpDates, nil, func(s *extremeSite, v string) (answer, bool) {
			a := s.write(op, "Expires", v)
			return a, s.call("HEAD", "/bucket/k", "").header.Get("Expires") == v
		}}, extreme{op + ".ObjectLockRetainUntilDate", "retain-until-date", lockDates, badLocks, func(s *extremeSite, v string) (answer, bool) {
			a := s.write(op, "X-Amz-Object-Lock-Mode", "COMPLIANCE", "X-Amz-Object-Lock-Retain-Until-Date", v)
			return a, a.status == http.StatusOK && s.lockedUntil(a.header.Get("X-Amz-Version-Id"), v)
		}})
	}
	badParts := append([]string{"0", "10001", "65537"}, badCounts...)
	for op, headers := range map[string][]string{"UploadPart": nil, "UploadPartCopy": {"X-Amz-Copy-Source", "bucket/k"}} {
		list = append(list, extreme{op + ".PartNumber", "partNumber", []string{"2", "10000"}, badParts, func(s *extremeSite, v string) (answer, bool) {
			a := s.call("PUT", s.upload+"&partNumber="+v, "", headers...)
			return a, strings.Contains(s.call("GET", s.upload, "").body, "<PartNumber>"+v+"<")
		}})
	}
	for op, target := range map[string]string{"PutObject": "/bucket/k", "UploadPart": "UPLOAD&partNumber=1"} {
		list = append(list, extreme{op + ".ContentLength", "size|Content-Length", []string{"1"}, append([]string{"5368709121", maxInt64}, badSizes...), func(s *extremeSite, v string) (answer, bool) {
			r := s.request(s.t, form{payload: streamTrailer, chunked: true}, testCall{method: "PUT", target: strings.Replace(target, "UPLOAD", s.upload, 1), body: "x"})
			r.Header.Set("X-Amz-Decoded-Content-Length", v)
			r.Header.Del("Authorization")
			s.sign(s.t, r, form{}, testCall{key: testKey, secret: testSecret, region: testRegion, at: time.Now()}, streamTrailer)
			a := s.send(s.t, r)
			return a, a.status == http.StatusOK
		}})
	}
	return append(list, []extreme{
		{"PutObjectRetention.Retention.RetainUntilDate", "retain ?until ?date", lockDates, badLocks, func(s *extremeSite, v string) (answer, bool) {
			version := s.must("PUT", "/bucket/k", "x", "X-Amz-Object-Lock-Mode", "COMPLIANCE", "X-Amz-Object-Lock-Retain-Until-Date", "2200-01-01T00:00:00Z")
			a := s.call("PUT", "/bucket/k?retention", "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>"+v+"</RetainUntilDate></Retention>")
			return a, s.lockedUntil(version, v)
		}},
		{"CompleteMultipartUpload.MpuObjectSize", "mp-object-size", []string{"1"}, append([]string{"0", wraps32}, badSizes...), func(s *extremeSite, v string) (answer, bool) {
			s.begin()
			a := s.call("POST", s.upload, s.parts, "X-Amz-Mp-Object-Size", v)
			return a, a.field("ETag") != ""
		}},
		{"CompleteMultipartUpload.MultipartUpload.Parts.PartNumber", "part ?number", []string{"1"}, badParts, func(s *extremeSite, v string) (answer, bool) {
			s.begin()
			a := s.call("POST", s.upload, strings.Replace(s.parts, ">1<", ">"+v+"<", 1))
			return a, a.status == http.StatusOK
		}},
	}...)
}

func conditionExtremes() (list []extreme) {
	for op, r := range map[string]struct{ method, target, prefix, member string }{
		"GetObject": {"GET", "/bucket/k", "", ""}, "HeadObject": {"HEAD", "/bucket/k", "", ""},
		"CopyObject": {"PUT", "/bucket/copy", "X-Amz-Copy-Source-", "CopySource"}, "UploadPartCopy": {"PUT", "UPLOAD&partNumber=1", "X-Amz-Copy-Source-", "CopySource"},
	} {
		for _, word := range []string{"Modified", "Unmodified"} {
			list = append(list, extreme{op + "." + r.member + "If" + word + "Since", "", httpDates, nil, func(s *extremeSite, v string) (answer, bool) {
				headers := []string{r.prefix + "If-" + word + "-Since", v}
				if r.prefix != "" {
					headers = append(headers, "X-Amz-Copy-Source", "bucket/k")
				}
				a := s.call(r.method, strings.Replace(r.target, "UPLOAD", s.upload, 1), "", headers...)
				if word == "Unmodified" && !isFuture(v) { // like S3, the gateway ignores If-Modified-Since in the future
					return a, a.status == http.StatusPreconditionFailed
				}
				return a, a.status == http.StatusOK
			}})
		}
		if r.prefix == "" {
			name := map[string]string{"GET": "partNumber"}[r.method] // HEAD has no body
			list = append(list, extreme{op + ".PartNumber", name, []string{"1"}, append([]string{"0", "10000", "65537"}, badCounts...), func(s *extremeSite, v string) (answer, bool) {
				a := s.call(r.method, "/bucket/k?partNumber="+v, "")
				return a, a.header.Get("Content-Length") == "1"
			}}, extreme{op + ".ResponseExpires", "", httpDates, nil, func(s *extremeSite, v string) (answer, bool) {
				a := s.call(r.method, "/bucket/k?response-expires="+url.PathEscape(v), "")
				return a, a.header.Get("Expires") == v
			}})
		}
	}
	// No value of these is that of the object, so each must keep it from being deleted.
	unmet := func(target, header string) sendValue {
		return func(s *extremeSite, v string) (answer, bool) {
			a := s.call("DELETE", strings.Replace(target, "UPLOAD", s.upload, 1), "", header, v)
			return a, a.status == http.StatusPreconditionFailed
		}
	}
	unmetInList := func(element string) sendValue {
		return func(s *extremeSite, v string) (answer, bool) {
			a := s.call("POST", "/bucket?delete", "<Delete><Object><Key>k</Key><"+element+">"+v+"</"+element+"></Object></Delete>")
			return a, a.field("Code") == "PreconditionFailed"
		}
	}
	sizes, badDates := []string{"0", wraps32, maxInt64}, []string{"Sat, 01 Jan 10000 00:00:00 GMT"}
	return append(list, []extreme{
		{"DeleteObject.IfMatchSize", "if-match-size", sizes, badSizes, unmet("/bucket/k", "X-Amz-If-Match-Size")},
		{"DeleteObject.IfMatchLastModifiedTime", "last-modified-time", httpDates, badDates, unmet("/bucket/k", "X-Amz-If-Match-Last-Modified-Time")},
		{"AbortMultipartUpload.IfMatchInitiatedTime", "initiated-time", httpDates, badDates, unmet("UPLOAD", "X-Amz-If-Match-Initiated-Time")},
		{"DeleteObjects.Delete.Objects.Size", "Size", sizes, badSizes, unmetInList("Size")},
		{"DeleteObjects.Delete.Objects.LastModifiedTime", "LastModifiedTime", httpDates, badDates, unmetInList("LastModifiedTime")},
		{"Range", "range", []string{"0-" + maxInt64, "0-" + wraps64, "-" + wraps64}, []string{"4294967296-", "18446744073709551616-"}, func(s *extremeSite, v string) (answer, bool) {
			a := s.call("GET", "/bucket/k", "", "Range", "bytes="+v)
			return a, a.header.Get("Content-Range") == "bytes 0-0/1"
		}},
	}...)
}

// deniesIf reports whether a policy with the condition denies a PUT that is locked for two million days.
func (s *extremeSite) deniesIf(operator, key, value string) (answer, bool) {
	a := s.call("PUT", "/bucket?policy", fmt.Sprintf(`{"Version":"2012-10-17","Statement":{"Effect":"Deny","Principal":"*","Action":"s3:PutObject",`+
		`"Resource":"arn:aws:s3:::bucket/*","Condition":{%q:{%q:%q}}}}`, operator, key, value))
	until := time.Now().UTC().AddDate(0, 0, 2_000_000).Add(12 * time.Hour).Format(time.RFC3339)
	return a, s.write("PutObject", "X-Amz-Object-Lock-Mode", "GOVERNANCE", "X-Amz-Object-Lock-Retain-Until-Date", until).status == http.StatusForbidden
}

func accessExtremes() (list []extreme) {
	// ordered checks that the key's value is above the values in low, and below the others.
	ordered := func(kind, key string, low ...string) sendValue {
		return func(s *extremeSite, v string) (answer, bool) {
			a, above := s.deniesIf(kind+"GreaterThan", key, v)
			_, below := s.deniesIf(kind+"LessThan", key, v)
			return a, above != below && above == slices.Contains(low, v)
		}
	}
	const trust = `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":"` + iam.RootID + `"}}}`
	session := func(action string, params ...string) sendValue {
		return func(s *extremeSite, v string) (answer, bool) {
			s.town.api(s.t, rootOfHome, "CreateRole", "RoleName", "r", "AssumeRolePolicyDocument", trust, "MaxSessionDuration", "43200")
			who, before := s.town.user(s.t, "u"+strings.Trim(v, "-"), allow(`"sts:AssumeRole"`, "*")), time.Now().Unix()
			a := s.town.api(s.t, who, action, append(params, "DurationSeconds", v)...)
			seconds, _ := strconv.ParseInt(v, 10, 64)
			end, _ := time.Parse(time.RFC3339, a.field("Expiration"))
			return a, end.Unix() >= before+seconds && end.Unix() <= time.Now().Unix()+seconds
		}
	}
	role := func(action string) sendValue {
		return func(s *extremeSite, v string) (answer, bool) {
			params := []string{"RoleName", "r" + v, "AssumeRolePolicyDocument", trust}
			if action == "UpdateRole" {
				s.town.api(s.t, rootOfHome, "CreateRole", params...)
				params = params[:2]
			}
			a := s.town.api(s.t, rootOfHome, action, append(params, "MaxSessionDuration", v)...)
			return a, s.town.api(s.t, rootOfHome, "GetRole", params[:2]...).field("MaxSessionDuration") == v
		}
	}
	posted := func(policy string) sendValue {
		return func(s *extremeSite, v string) (answer, bool) {
			a := testForm{bucket: "bucket", file: "x", old: true, fields: [][2]string{{"key", "up/k"}}, policy: fmt.Sprintf(policy, v)}.send(s.t, s.gateway)
			return a, a.status == http.StatusNoContent
		}
	}
	badSeconds := []string{"-1", "899", "4294970896", "18446744073709555216"} // the last two are 3600 when cut
	return []extreme{
		{"Condition.Date", "date", []string{"0001-01-01T00:00:00Z", "-" + maxInt64, "2300-01-01T00:00:00Z", "9999-12-31T23:59:59Z", maxInt64}, []string{afterDates[0], overInt64},
			ordered("Date", "aws:CurrentTime", "0001-01-01T00:00:00Z", "-"+maxInt64)},
		{"s3:object-lock-retain-until-date", "date", []string{"2300-01-01T00:00:00Z", "9999-12-31T23:59:59Z"}, nil,
			ordered("Date", "s3:object-lock-retain-until-date", "2300-01-01T00:00:00Z")},
		{"Condition.Numeric", "numeric", []string{"-" + wraps64, "1999999.999999999999", "2000000.000000000001", wraps64}, []string{"1e999999", strings.Repeat("9", 65)},
			ordered("Numeric", "s3:object-lock-remaining-retention-days", "-"+wraps64, "1999999.999999999999")},
		{"DurationSeconds", "DurationSeconds", []string{"900", "43200"}, append(badSeconds, "43201"), session("AssumeRole", "RoleArn", "arn:aws:iam::"+iam.RootID+":role/r", "RoleSessionName", "work")},
		{"DurationSeconds", "DurationSeconds", []string{"900", "129600"}, append(badSeconds, "129601"), session("GetSessionToken")},
		{"MaxSessionDuration", "MaxSessionDuration", []string{"3600", "43200"}, append(badSeconds, "43201"), role("CreateRole")},
		{"MaxSessionDuration", "MaxSessionDuration", []string{"3600", "43200"}, append(badSeconds, "43201"), role("UpdateRole")},
		{"MaxItems", "MaxItems", []string{"1", "1000"}, append([]string{"0", "1001"}, badCounts...), func(s *extremeSite, v string) (answer, bool) {
			s.town.api(s.t, rootOfHome, "CreateUser", "UserName", "a")
			s.town.api(s.t, rootOfHome, "CreateUser", "UserName", "b")
			a := s.town.api(s.t, rootOfHome, "ListUsers", "MaxItems", v)
			return a, a.field("IsTruncated") == strconv.FormatBool(v == "1")
		}},
		{"X-Amz-Expires", "X-Amz-Expires", []string{"3600", "604800"}, append([]string{"0", "604801"}, badCounts...), func(s *extremeSite, v string) (answer, bool) {
			seconds, _ := strconv.ParseInt(v, 10, 32)
			signed := func(margin time.Duration) answer {
				at := time.Now().Add(margin - time.Duration(min(max(seconds, 600), 604800))*time.Second)
				return s.send(s.t, s.request(s.t, form{payload: unsigned, presign: true}, testCall{method: "GET", target: "/bucket/k?X-Amz-Expires=" + v, at: at}))
			}
			a := signed(5 * time.Minute)
			return a, a.status == http.StatusOK && signed(-2*time.Second).status == http.StatusForbidden
		}},
		{"Expires", "Expires", []string{"10413792000", "253402300799"}, []string{"-1", maxInt64, wraps64}, func(s *extremeSite, v string) (answer, bool) {
			seconds, _ := strconv.ParseInt(v, 10, 64)
			r := s.request(s.t, form{payload: unsigned, presign: true, old: true}, testCall{method: "GET", target: "/bucket/k", at: time.Unix(seconds-300, 0)})
			a := s.send(s.t, r)
			return a, a.status == http.StatusOK && r.URL.Query().Get("Expires") == v
		}},
		{"expiration", "expir", lockDates, []string{"0001-01-01T00:00:00Z", afterDates[0]}, posted(`{"expiration":"%s","conditions":[` + anyForm + `]}`)},
		{"content-length-range", "content-length-range", []string{"1", "4294967296", maxInt64}, badSizes,
			posted(`{"expiration":"9999-01-01T00:00:00Z","conditions":[` + anyForm + `,["content-length-range",0,%s]]}`)},
	}
}

func ownExtremes() (list []extreme) {
	keep := func(name string) sendValue {
		return func(s *extremeSite, v string) (answer, bool) {
			a := s.call("POST", "/bucket?"+changes.Subresource+"=start&"+name+"="+v, "")
			setting, err := s.store.Setting(s.t.Context(), "bucket", changes.Reader)
			if d, bad := changes.ParseSpan(v); bad == nil {
				v = d.String()
			}
			return a, err == nil && slices.Contains(strings.Fields(string(setting)), name+"="+v)
		}
	}
	// history and found check that "k" is selected by exactly the values in with.
	history := func(name string, with ...string) sendValue {
		return func(s *extremeSite, v string) (answer, bool) {
			s.must("POST", "/bucket?"+changes.Subresource+"=start", "")
			s.must("PUT", "/bucket/k", "x")
			a := s.call("GET", "/bucket?"+changes.Subresource+"&"+name+"="+url.QueryEscape(v), "")
			return a, a.status == http.StatusOK && strings.Contains(a.body, `"key":"k"`) == slices.Contains(with, v)
		}
	}
	found := func(name string, with ...string) sendValue {
		return func(s *extremeSite, v string) (answer, bool) {
			s.index()
			a := s.call("GET", "/bucket?x-ashlar-search&"+name+"="+url.QueryEscape(v), "")
			return a, a.status == http.StatusOK && strings.Contains(a.body, `"key":"k"`) == slices.Contains(with, v)
		}
	}
	past, badDates := []string{"0001-01-02T00:00:00Z", "1600-01-01T00:00:00Z", "1970-01-01T00:00:00Z"}, []string{"0001-01-01T00:00:00Z", afterDates[0]}
	dates, sizes := slices.Concat(past, lockDates), []string{"0", "1", "4294967296", maxInt64}
	return []extreme{
		{"X-Ashlar-Shards", "x-ashlar-shards", []string{"1", "64"}, append([]string{"0", "65", "257"}, badCounts...), func(s *extremeSite, v string) (answer, bool) {
			bucket := "/shards" + strings.Trim(v, "-")
			a := s.call("PUT", bucket, "", "X-Ashlar-Shards", v)
			return a, s.call("HEAD", bucket, "").header.Get("X-Ashlar-Shards") == v
		}},
		{"changes.keep", "keep", []string{"1m", "99999d", "106751d", "2562047h"}, []string{"59s", "-1h", "106752d", "2562048h", wraps32 + "d"}, keep("keep")},
		{"changes.keep-changes", "keep-changes", []string{"1", maxInt64}, append([]string{"0"}, badSizes...), keep("keep-changes")},
		{"changes.since", "since", dates, badDates, history("since", past...)},
		{"changes.until", "until", dates, badDates, history("until", lockDates...)},
		{"search.since", "since", dates, badDates, found("since", past...)},
		{"search.until", "until", dates, badDates, found("until", lockDates...)},
		{"search.min-size", "min-size", sizes, badSizes, found("min-size", sizes[:2]...)},
		{"search.max-size", "max-size", sizes, badSizes, found("max-size", sizes[1:]...)},
		{"search.limit", "limit", sizes, badSizes, found("limit", sizes...)},
		{"days", "days", []string{"1", "36500"}, append([]string{"0", "36501"}, badCounts...), func(s *extremeSite, v string) (answer, bool) {
			const route = "/?x-ashlar-audit-settings"
			w, _ := auditedTown(s.t)
			a := w.as(s.t, rootOfHome, "POST", route+"&bucket=logs&days="+v, "")
			return a, regexp.MustCompile(`"days":` + v + `\b`).MatchString(w.as(s.t, rootOfHome, "GET", route, "").body)
		}},
		{"quota", "quota", []string{"100", wraps32, maxInt64}, []string{overInt64}, func(s *extremeSite, v string) (answer, bool) {
			n, _ := strconv.ParseUint(v, 10, 64)
			q := store.Quota{Bytes: n, Objects: n}
			if err := s.store.SetQuota(s.t.Context(), "bucket", q); err != nil { // the command line calls it
				return answer{status: http.StatusBadRequest, body: err.Error()}, false
			}
			b, err := s.store.HeadBucket(s.t.Context(), "bucket")
			a := s.write("PutObject")
			return a, err == nil && b.Quota == q && a.status == http.StatusOK
		}},
	}
}

// index builds the search index, unless it is there.
func (s *extremeSite) index() {
	const route = "/bucket?x-ashlar-search"
	if s.call("GET", route, "").status != http.StatusNotFound {
		return
	}
	s.must("POST", route+"=start", "")
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.store.RunFeeds(s.t.Context(), map[string]store.Worker{search.Reader.Name: search.Keep})
	}()
	s.t.Cleanup(func() { <-done })
	for end := time.Now().Add(time.Minute); !strings.Contains(s.call("GET", route, "").body, `"matches":1,`); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatal("no index after a minute")
		}
	}
}

func extremes() []extreme {
	return slices.Concat(bucketExtremes(), listingExtremes(), writeExtremes(), conditionExtremes(), accessExtremes(), ownExtremes())
}

// numericParameters finds the dates and numbers that the SDK of S3 does not know, by the
// functions that read them.
func numericParameters(t *testing.T) (names []string) {
	for _, in := range []struct{ files, prefix, call string }{
		{"*.go", "", `\.number\("([\w-]+)"`},
		{"iam/api/*.go", "", `\.number\("(\w+)"`},
		{"policy/*.go", "Condition.", `add\("(\w+)"\+c\.suffix`},
		{"search/*.go", "search.", `case "([\w-]+)":\s+.*= parse[A-Z]`},
		{"changes/*.go", "changes.", `"(\w+)": &r\.|q\.Value\("([\w-]+)"\); text != "" \{\s+.*(?:ParseSpan|ParseU?[Ii]nt|Atoi|time\.Parse)`},
	} {
		files, _ := filepath.Glob(in.files)
		before := len(names)
		for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range regexp.MustCompile(in.call).FindAllStringSubmatch(string(text), -1) {
				names = append(names, in.prefix+cmp.Or(m[1:]...))
			}
		}
		if len(names) == before {
			t.Errorf("nothing in %s matches %s", in.files, in.call)
		}
	}
	return names
}

// Every date, duration, size and count is kept exactly, or rejected by name.
func TestExtremeValues(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	table := extremes()
	for op, in := range servedOps(t) {
		for _, l := range leavesOf(in, "") {
			numeric := l.kind == reflect.TypeFor[time.Time]() || reflect.Zero(l.kind).CanInt() || reflect.Zero(l.kind).CanFloat()
			f, _, _ := fateOf(op, l.path)
			if numeric && f.code != "NotImplemented" && !slices.ContainsFunc(table, func(e extreme) bool { return e.field == op+"."+l.path }) {
				t.Errorf("the table lacks %s.%s", op, l.path)
			}
		}
	}
	for _, name := range numericParameters(t) {
		if !slices.ContainsFunc(table, func(e extreme) bool { return e.field == name || e.name == name }) {
			t.Errorf("the table lacks the parameter %s", name)
		}
	}
	for _, e := range table {
		t.Run(e.field, func(t *testing.T) {
			s := newExtremeSite(t)
			for _, v := range e.kept {
				if a, exact := e.send(s, v); !exact {
					t.Errorf("%s is not kept exactly: %d %.400s", v, a.status, a.body)
				}
			}
			for _, v := range e.rejected {
				a, _ := e.send(s, v)
				says := regexp.MustCompile(`<Resource>.*`).ReplaceAllString(a.body, "")
				if a.status/100 != 4 || !regexp.MustCompile("(?i)"+e.name).MatchString(says) {
					t.Errorf("%s is not rejected by name: %d %.400s", v, a.status, a.body)
				}
			}
		})
	}
}

// Clients cannot parse a year of five digits, and some fail the whole request for it.
func TestExpiryIsAnnouncedUpTo9999(t *testing.T) {
	s := newExtremeSite(t)
	for days, announced := range map[int]bool{99999: true, 9999999: false} {
		s.must("PUT", "/bucket?lifecycle", fmt.Sprintf("<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>%d</Days></Expiration>"+
			"<AbortIncompleteMultipartUpload><DaysAfterInitiation>%[1]d</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>", days))
		expiry, abort := s.write("PutObject").header.Get("X-Amz-Expiration"), s.begin().header.Get("X-Amz-Abort-Date")
		if (expiry != "") != announced || isFuture(abort) != announced || (abort != "") != announced {
			t.Errorf("%d days: expiration %q, abort date %q", days, expiry, abort)
		}
	}
}
