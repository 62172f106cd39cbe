package s3gw

import (
	"strings"
	"testing"
)

// TestNewBucketsBlockPublicAccess: a new bucket says that it blocks public access, and does so until the
// block is removed. Buckets as AWS made them before 2023 have none, nor have those of gateways that
// respond as other stores.
func TestNewBucketsBlockPublicAccess(t *testing.T) {
	t.Parallel()
	const policy = `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/*"}}`
	public := map[string]string{"X-Amz-Acl": "public-read"}
	writers := map[string]string{"X-Amz-Object-Ownership": "ObjectWriter"}

	g := startReal(t, "other", func(o *Options) { o.Credentials = cast(t) })
	g.do(t, testCall{method: "PUT", target: "/bucket"}).want(t, 200, "")
	if got := g.do(t, testCall{method: "GET", target: "/bucket?publicAccessBlock"}).want(t, 200, ""); strings.Count(got.body, "true") != 4 {
		t.Error(got.body)
	}
	g.do(t, testCall{method: "PUT", target: "/bucket/k", body: "x"}).want(t, 200, "")
	if got := g.do(t, testCall{method: "PUT", target: "/bucket?policy", body: policy}).want(t, 403, "AccessDenied"); !strings.Contains(got.body, "Turn BlockPublicPolicy off first") {
		t.Error(got.body)
	}
	g.do(t, testCall{method: "PUT", target: "/acl", headers: merge(public, writers)}).want(t, 400, "InvalidBucketAclWithBlockPublicAccessError")
	g.do(t, testCall{method: "PUT", target: "/acl", headers: writers}).want(t, 200, "")
	g.do(t, testCall{method: "PUT", target: "/acl?acl", headers: public}).want(t, 403, "AccessDenied")
	g.do(t, testCall{method: "PUT", target: "/acl/k", headers: public, body: "x"}).want(t, 403, "AccessDenied")

	g.do(t, testCall{method: "DELETE", target: "/bucket?publicAccessBlock"}).want(t, 204, "")
	g.do(t, testCall{method: "GET", target: "/bucket?publicAccessBlock"}).want(t, 404, "NoSuchPublicAccessBlockConfiguration")
	g.do(t, testCall{method: "PUT", target: "/bucket?policy", body: policy}).want(t, 204, "")
	g.do(t, testCall{method: "GET", target: "/bucket/k", tamper: anonymise}).want(t, 200, "")

	for name, change := range map[string]func(*Options){
		"ownership of before 2023": func(o *Options) { o.ObjectOwnership = "ObjectWriter" },
		"answers of RGW":           func(o *Options) { o.Answers = AnswersRGW }, "answers of MinIO": func(o *Options) { o.Answers = AnswersMinIO },
	} {
		g := startReal(t, "other", change)
		g.do(t, testCall{method: "PUT", target: "/bucket"}).want(t, 200, "")
		if got := g.do(t, testCall{method: "GET", target: "/bucket?publicAccessBlock"}); got.status != 404 {
			t.Errorf("%s: %s", name, got.body)
		}
		g.do(t, testCall{method: "PUT", target: "/bucket?policy", body: policy}).want(t, 204, "")
	}
}
