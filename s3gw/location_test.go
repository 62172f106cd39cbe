package s3gw

import (
	"strings"
	"testing"
)

func TestBucketKeepsItsLocation(t *testing.T) {
	g := startReal(t, "bucket", func(o *Options) { o.Region = "" })
	create := func(bucket, location, signedFor string) testCall {
		return testCall{method: "PUT", target: "/" + bucket, region: signedFor,
			body: "<CreateBucketConfiguration><LocationConstraint>" + location + "</LocationConstraint></CreateBucketConfiguration>"}
	}
	for _, location := range []string{"foo", "aws-global", "EU-CENTRAL-1"} {
		g.do(t, create("wrong", location, usEast1)).want(t, 400, "InvalidLocationConstraint")
	}
	for _, c := range []struct{ bucket, location, signedFor, region string }{
		{"first", "eu-central-1", usEast1, "eu-central-1"}, {"old", "EU", usEast1, "eu-west-1"},
		{"own", "garage", "garage", "garage"}, {"second", "eu-central-1", "eu-central-1", "eu-central-1"},
	} {
		g.do(t, create(c.bucket, c.location, c.signedFor)).want(t, 200, "")
		g.ask(t, "GET", "/"+c.bucket+"?location", "", nil, 200, ">"+c.location+"</LocationConstraint>")
		for _, call := range []testCall{{}, {tamper: anonymise}} {
			call.method, call.target = "HEAD", "/"+c.bucket
			if a := g.do(t, call); a.header.Get("X-Amz-Bucket-Region") != c.region {
				t.Errorf("%s: %d %v", c.bucket, a.status, a.header)
			}
		}
	}
	const list = "/?bucket-region=eu-central-1&max-buckets=1"
	g.ask(t, "GET", list, "", nil, 200, "<Name>first</Name>", "<BucketRegion>eu-central-1<", "<ContinuationToken>"+makeToken("first")+"<")
	if last := g.ask(t, "GET", list+"&continuation-token="+makeToken("first"), "", nil, 200, "<Name>second</Name>"); strings.Contains(last.body, "ContinuationToken") {
		t.Error(last.body)
	}
	if got := g.ask(t, "GET", "/?bucket-region=us-east-1", "", nil, 200, "<Name>bucket</Name>"); strings.Count(got.body, "<Name>") != 1 {
		t.Error(got.body)
	}
}
