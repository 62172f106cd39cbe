package s3gw

import (
	"slices"
	"strings"
	"testing"
)

// TestListBucketsTellsMore: with a parameter, buckets have a region and an ARN.
func TestListBucketsTellsMore(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	const more = "<BucketRegion>us-east-1</BucketRegion><BucketArn>arn:aws:s3:::bucket</BucketArn>"
	for query, want := range map[string]struct {
		status   int
		code     string
		buckets  int
		detailed bool
	}{
		"": {200, "", 1, false}, "?max-buckets=5": {200, "", 1, true}, "?prefix=b": {200, "", 1, true}, "?prefix=x": {200, "", 0, false},
		"?bucket-region=us-east-1": {200, "", 1, true}, "?bucket-region=eu-west-1": {200, "", 0, false}, "?bucket-region=%20": {400, "InvalidArgument", 0, false},
		"?continuation-token=": {200, "", 1, false}, "?continuation-token=x": {400, "InvalidArgument", 0, false},
	} {
		got := g.do(t, testCall{method: "GET", target: "/" + query}).want(t, want.status, want.code)
		if strings.Count(got.body, "<Bucket>") != want.buckets || strings.Contains(got.body, more) != want.detailed {
			t.Errorf("%q: %s", query, got.body)
		}
	}
	if got := g.do(t, testCall{method: "HEAD", target: "/bucket"}).header.Get("X-Amz-Bucket-Arn"); got != "arn:aws:s3:::bucket" {
		t.Errorf("HEAD says %q", got)
	}
}

// TestBucketIsMadeAgain: creating a bucket that exists succeeds, unless the request has tags.
func TestBucketIsMadeAgain(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	for body, status := range map[string]int{
		"": 200, "<CreateBucketConfiguration><Tags/></CreateBucketConfiguration>": 200,
		"<CreateBucketConfiguration><Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags></CreateBucketConfiguration>": 409,
	} {
		if got := g.do(t, testCall{method: "PUT", target: "/bucket", body: body}); got.status != status {
			t.Errorf("%s: %d %s", body, got.status, got.body)
		}
	}
	for namespace, c := range map[string]struct {
		status int
		code   string
	}{"global": {200, ""}, "account-regional": {501, "NotImplemented"}, "mine": {400, "InvalidArgument"}, "": {400, "InvalidArgument"}} {
		g.do(t, testCall{method: "PUT", target: "/bucket", headers: map[string]string{"X-Amz-Bucket-Namespace": namespace}}).want(t, c.status, c.code)
	}
}

// TestEmptyDocuments: where a document must be sent, the error says that it is missing.
func TestEmptyDocuments(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	g.do(t, testCall{method: "PUT", target: "/bucket/some/key", body: "x"}).want(t, 200, "")
	other := map[string]string{"CreateBucket": "", "PutBucketAcl": "MissingSecurityHeader", "PutObjectAcl": "MissingSecurityHeader", "PutBucketPolicy": "MalformedPolicy",
		"PutObjectLegalHold": "MalformedXML", "PutImportRecord": "InvalidRequest", "DryRunBucketChange": "InvalidArgument"}
	asked := 0
	for i := range routes {
		rt := &routes[i]
		if rt.body != xmlBody || strings.HasPrefix(rt.need, "ashlar:") || rt.op == "DeleteObjects" { // that one wants a digest first
			continue
		}
		want, known := other[rt.op]
		if !known {
			want = "MissingRequestBodyError"
		}
		if got := g.do(t, testCall{method: rt.method, target: rt.target()}); got.code != want {
			t.Errorf("%s: %d %s, want %s", rt.op, got.status, got.code, want)
		}
		asked++
	}
	if asked < 20 {
		t.Errorf("%d operations were asked for", asked)
	}
}

// TestNobodyHasConfigured: who looks through the configurations of a bucket finds none of
// those that cannot be made, and may say that there is to be none.
func TestNobodyHasConfigured(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	for _, sub := range []string{"analytics", "metrics", "intelligent-tiering"} {
		if got := g.do(t, testCall{method: "GET", target: "/bucket?" + sub}).want(t, 200, ""); !strings.Contains(got.body, "<IsTruncated>false</IsTruncated>") || strings.Contains(got.body, "<Id>") {
			t.Error(got.body)
		}
		g.do(t, testCall{method: "GET", target: "/bucket?id=x&" + sub}).want(t, 404, "NoSuchConfiguration")
		g.do(t, testCall{method: "DELETE", target: "/bucket?id=x&" + sub}).want(t, 404, "NoSuchConfiguration")
		g.do(t, testCall{method: "PUT", target: "/bucket?id=x&" + sub, body: "<x/>"}).want(t, 501, "NotImplemented")
		for _, method := range []string{"GET", "DELETE"} {
			g.do(t, testCall{method: method, target: "/nobucket?" + sub}).want(t, 404, "NoSuchBucket")
		}
	}
	g.do(t, testCall{method: "DELETE", target: "/bucket?replication"}).want(t, 204, "")
	for _, c := range []struct{ target, root, element, value, other string }{
		{"/bucket?requestPayment", "RequestPaymentConfiguration", "Payer", "BucketOwner", "Requester"}, {"/bucket?abac", "AbacStatus", "Status", "Disabled", "Enabled"},
	} {
		doc := func(value string) string {
			return "<" + c.root + "><" + c.element + ">" + value + "</" + c.element + "></" + c.root + ">"
		}
		g.do(t, testCall{method: "PUT", target: c.target, body: doc(c.value)}).want(t, 200, "")
		g.do(t, testCall{method: "PUT", target: c.target, body: doc(c.other)}).want(t, 501, "NotImplemented")
		g.do(t, testCall{method: "PUT", target: c.target, body: doc("x")}).want(t, 400, "MalformedXML")
		g.do(t, testCall{method: "PUT", target: c.target, body: "<x/>"}).want(t, 400, "MalformedXML")
		if got := g.do(t, testCall{method: "GET", target: c.target}).want(t, 200, ""); !strings.Contains(got.body, "<"+c.element+">"+c.value+"<") {
			t.Error(got.body)
		}
	}
}

// TestErrorsNameWhatWasSent: some errors repeat the rejected value.
func TestErrorsNameWhatWasSent(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket", func(o *Options) { o.Credentials = known{cast(t)} })
	for _, c := range []struct {
		header, value string
		status        int
		code, said    string
	}{
		{"Content-MD5", "not a sum", 400, "InvalidDigest", "<Content-MD5>not a sum</Content-MD5>"},
		{"X-Amz-Expected-Bucket-Owner", "somebody", 400, "InvalidBucketOwnerAWSAccountID", "somebody"},
		{"X-Amz-Expected-Bucket-Owner", "999999999999", 403, "AccessDenied", ""},
		{"X-Amz-Expected-Bucket-Owner", homeAccount.ID, 204, "", ""}, {"X-Amz-Expected-Bucket-Owner", homeAccount.Canonical, 204, "", ""},
	} {
		got := g.do(t, testCall{method: "PUT", target: "/bucket?tagging", body: "<Tagging><TagSet/></Tagging>", headers: map[string]string{c.header: c.value}}).want(t, c.status, c.code)
		if !strings.Contains(got.body, c.said) {
			t.Errorf("%s %s: %s", c.header, c.value, got.body)
		}
	}
}

// TestTagsByS3Control: Terraform's provider reads and writes the tags of buckets there.
func TestTagsByS3Control(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket", func(o *Options) { o.Credentials = known{cast(t)} })
	const target = controlTags + "arn%3Aaws%3As3%3A%3A%3Abucket"
	account := map[string]string{controlAccount: homeAccount.ID}
	send := func(method, target, body string) answer {
		t.Helper()
		return g.do(t, testCall{method: method, target: target, body: body, headers: account})
	}
	tag := func(pairs ...string) string {
		var b strings.Builder
		for pair := range slices.Chunk(pairs, 2) {
			b.WriteString("<Tag><Key>" + pair[0] + "</Key><Value>" + pair[1] + "</Value></Tag>")
		}
		return b.String()
	}
	holds := func(pairs ...string) {
		t.Helper()
		if got := send("GET", target, "").want(t, 200, ""); !strings.Contains(got.body, "<Tags>"+tag(pairs...)+"</Tags>") {
			t.Errorf("%v: %s", pairs, got.body)
		}
	}
	add := func(pairs ...string) string {
		return `<TagResourceRequest xmlns="` + controlSpace + `"><Tags>` + tag(pairs...) + "</Tags></TagResourceRequest>"
	}
	holds()
	send("POST", target, add("a", "1", "b", "2")).want(t, 204, "")
	send("POST", target, add("b", "3", "c", "")).want(t, 204, "")
	holds("a", "1", "b", "3", "c", "")
	if got := send("GET", "/bucket?tagging", "").want(t, 200, ""); !strings.Contains(got.body, tag("a", "1", "b", "3", "c", "")) {
		t.Error(got.body)
	}
	send("DELETE", target+"?tagKeys=a&tagKeys=c&tagKeys=none", "").want(t, 204, "")
	holds("b", "3")
	send("DELETE", target+"?tagKeys=b", "").want(t, 204, "")
	send("GET", "/bucket?tagging", "").want(t, 404, "NoSuchTagSet")

	many := make([]string, 0, 102)
	for i := range 51 {
		many = append(many, "k"+strings.Repeat("x", i), "v")
	}
	send("POST", target, add(many...)).want(t, 400, "BadRequest")
	send("POST", target, add(many[:100]...)).want(t, 204, "")
	send("POST", target, add("one", "more")).want(t, 400, "BadRequest")
	send("POST", target, "<x/>").want(t, 400, "MalformedXML")
	send("DELETE", target, "").want(t, 400, "InvalidArgument")
	send("GET", controlTags+"arn%3Aaws%3As3%3A%3A%3Anobody", "").want(t, 404, "NoSuchResource")
	send("GET", controlTags+"arn%3Aaws%3As3%3Aus-east-1%3A1%3Aaccesspoint/x", "").want(t, 501, "NotImplemented")
	account[controlAccount] = otherAccount.ID
	send("GET", target, "").want(t, 403, "AccessDenied")
	send("POST", target, add("a", "1")).want(t, 403, "AccessDenied")
	// Without the account it is an object of a bucket with an odd name.
	r := g.request(t, forms[0], testCall{method: "PUT", target: "/v20180820"})
	g.send(t, r).want(t, 200, "")
	delete(account, controlAccount)
	if got := g.do(t, testCall{method: "PUT", target: "/v20180820/tags%2Fx", body: "x"}).want(t, 200, ""); got.header.Get("ETag") == "" {
		t.Error(got.header)
	}
}
