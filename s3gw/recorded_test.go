package s3gw

import (
	"crypto/md5"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"ashlar/s3gw/sse"
)

// These tests hold responses to what AWS was recorded to give.

func TestWrongCustomerKeyIsDenied(t *testing.T) {
	for answers, status := range map[string]int{AnswersAWS: 403, AnswersMinIO: 403, AnswersRGW: 400} {
		g := startEncrypted(t, true, func(o *Options) { o.Answers = answers })
		key, other := customerHeaders("X-Amz-", sse.NewKey()), sse.NewKey()
		g.ask(t, "PUT", "/bucket/k", "x", key, 200)
		g.ask(t, "GET", "/bucket/k", "", customerHeaders("X-Amz-", other), status)
		g.ask(t, "PUT", "/bucket/copy", "", merge(customerHeaders("X-Amz-Copy-Source-", other), fields{"X-Amz-Copy-Source": "bucket/k"}), status)
		g.ask(t, "GET", "/bucket/k", "", nil, 400)
		id, _ := g.newUpload(t, "/bucket/m", key)
		g.ask(t, "PUT", "/bucket/m?partNumber=1&uploadId="+id, "x", customerHeaders("X-Amz-", other), 400)
	}
}

func TestWrongChecksumOfAListedPart(t *testing.T) {
	g := startReal(t, "bucket")
	id, parts := g.newUpload(t, "/bucket/m", fields{"X-Amz-Checksum-Algorithm": "CRC32"}, "x")
	g.ask(t, "POST", "/bucket/m?uploadId="+id, completion(parts[0]+"<ChecksumCRC32>AAAAAA==</ChecksumCRC32>"), nil, 400,
		"<Code>InvalidPart<", "<UploadId>"+id, "<PartNumber>1<", "<ETag>")
	g.ask(t, "POST", "/bucket/m?uploadId="+id, completion(parts[0]+"<ChecksumCRC32C>AAAAAA==</ChecksumCRC32C>"), nil, 400, "<Code>BadDigest<")
	for _, empty := range []string{"", "<CompleteMultipartUpload/>"} {
		g.ask(t, "POST", "/bucket/m?uploadId="+id, empty, nil, 400)
		g.ask(t, "POST", "/bucket/m?uploadId=unknown", empty, nil, 404, "NoSuchUpload")
	}
}

func TestRangeOfEverythingHasTheChecksum(t *testing.T) {
	g := startReal(t, "bucket")
	sum := crc32Of("0123456789")
	g.ask(t, "PUT", "/bucket/k", "0123456789", fields{"X-Amz-Checksum-Crc32": sum}, 200)
	for span, want := range map[string]string{"bytes=0-99": sum, "bytes=0-": sum, "bytes=-10": sum, "": sum, "bytes=0-8": "", "bytes=1-": ""} {
		target, h := "/bucket/k?partNumber=1", fields{"X-Amz-Checksum-Mode": "ENABLED"}
		if span != "" {
			target, h["Range"] = "/bucket/k", span
		}
		if got := g.ask(t, "GET", target, "", h, 206).header.Get("X-Amz-Checksum-Crc32"); got != want {
			t.Errorf("%q: checksum %q", span, got)
		}
	}
}

func TestErrorDocumentThatRedirects(t *testing.T) {
	g := startSite(t, indexDocument+errorDocument)
	g.ask(t, "PUT", "/site/error.html", "sorry", fields{"X-Amz-Website-Redirect-Location": "/new.html"}, 200)
	if a := g.visit(t, "GET", "site."+testWebsites, "/missing", nil).want(t, 301, ""); a.header.Get("Location") != "/new.html" {
		t.Error(a.header)
	}
}

func TestCopySourceAsURL(t *testing.T) {
	g := startReal(t, "bucket")
	g.ask(t, "PUT", "/bucket/a/b%20c", "x", nil, 200)
	for _, source := range []string{g.url + "/bucket/a/b%20c", "http%3A//host%3A9000/bucket/a/b%20c", "https%3A%2F%2Fhost%2Fbucket%2Fa%2Fb+c", "https://bucket." + testDomain + ":443/a/b%20c"} {
		g.ask(t, "PUT", "/bucket/copy", "", fields{"X-Amz-Copy-Source": source}, 200)
	}
	g.ask(t, "PUT", "/bucket/copy", "", fields{"X-Amz-Copy-Source": "http://host/bucket"}, 400)
}

func TestTaggingWithoutTagSet(t *testing.T) {
	g := startReal(t, "bucket")
	g.ask(t, "PUT", "/bucket/k", "x", nil, 200)
	for target, status := range map[string]int{"/bucket/k?tagging": 200, "/bucket?tagging": 204} {
		g.ask(t, "PUT", target, taggingOf("b"), nil, status)
		g.ask(t, "PUT", target, "<Tagging/>", nil, status)
		if a := g.do(t, testCall{method: "GET", target: target}); strings.Contains(a.body, "<Tag>") {
			t.Error(a.body)
		}
	}
}

func TestRecordedErrors(t *testing.T) {
	g := startReal(t, "bucket")
	g.ask(t, "PUT", "/locked", "", fields{"X-Amz-Bucket-Object-Lock-Enabled": "true"}, 200)
	g.ask(t, "PUT", "/locked/k", "x", nil, 200)
	g.ask(t, "PUT", "/locked/k?legal-hold", "", nil, 400, "MalformedXML")
	g.ask(t, "PUT", "/bucket?notification", notificationDocument("<QueueConfiguration><Queue>arn:ashlar:sqs::lake:webhook</Queue><Event>s3:ObjectCreated:*</Event>"+
		"<Filter><S3Key><FilterRule><Name>prefix</Name></FilterRule></S3Key></Filter></QueueConfiguration>"), nil, 400, "MalformedXML")
	g.ask(t, "PUT", "/new", "", fields{"X-Amz-Object-Ownership": ""}, 400, "InvalidArgument")
	g.ask(t, "PUT", "/bucket/k", "x", fields{"Content-Md5": md5Base64("y")}, 400, fmt.Sprintf("<ExpectedDigest>%x<", md5.Sum([]byte("y"))), "<CalculatedDigest>"+md5Base64("x"))
	g.ask(t, "PUT", "/bucket?acl", "", fields{"X-Amz-Acl": "nonsense"}, 400, "InvalidArgument")
	g.ask(t, "GET", controlTags+"arn%3Aaws%3As3%3A%3A%3Amissing", "", nil, 404, "NoSuchResource")

	const conditions = `{"bucket":"bucket"},{"key":"k"},`
	testForm{bucket: "bucket", conditions: conditions + `["content-length-range","few",10]`, fields: [][2]string{{"key", "k"}}}.send(t, g).want(t, 403, "AccessDenied")
	for tagging, code := range map[string]string{"<Other/>": "", "<Tagging><Tag/></Tagging>": "", "no XML": "MalformedXML"} {
		a := testForm{bucket: "bucket", conditions: conditions + `["starts-with","$tagging",""]`, fields: [][2]string{{"key", "k"}, {"tagging", tagging}}}.send(t, g)
		if a.code != code {
			t.Errorf("%s: %d %s", tagging, a.status, a.body)
		}
	}
	g.ask(t, "GET", "/bucket/k?tagging", "", nil, 200, "<TagSet></TagSet>")

	g.send(t, g.request(t, version2Forms[1], testCall{method: "PUT", target: "/bucket/k", body: "x", tamper: func(r *http.Request) {
		r.Header.Set("X-Amz-Content-Sha256", streamSigned)
	}})).want(t, 403, "SignatureDoesNotMatch")
}
