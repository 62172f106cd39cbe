package s3gw

import (
	"strings"
	"testing"

	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

// TestNewBucketsEncrypt: a new bucket says AES256 where that is true: where there is a key.
func TestNewBucketsEncrypt(t *testing.T) {
	t.Parallel()
	const missing = "ServerSideEncryptionConfigurationNotFoundError"
	for name, c := range map[string]struct {
		start func() *gateway
		said  string
		code  string
	}{
		"with a key":    {func() *gateway { return startEncrypted(t, false) }, "AES256", ""},
		"without a key": {func() *gateway { return startReal(t, "bucket") }, "", missing},
		"by the operator's": {func() *gateway {
			return startEncrypted(t, false, func(o *Options) { o.DefaultEncryption = EncryptNothing })
		}, "", missing},
	} {
		t.Run(name, func(t *testing.T) {
			g := c.start()
			for _, again := range []bool{false, true} { // as it was made, and after its configuration was deleted
				got := g.do(t, testCall{method: "GET", target: "/bucket?encryption"})
				if got.code != c.code || strings.Contains(got.body, "<SSEAlgorithm>AES256</SSEAlgorithm>") != (c.said != "") {
					t.Errorf("deleted %t: %s", again, got.body)
				}
				put := g.do(t, testCall{method: "PUT", target: "/bucket/k", body: "x"}).want(t, 200, "")
				head := g.do(t, testCall{method: "HEAD", target: "/bucket/k"}).want(t, 200, "")
				if put.header.Get(sseHeader) != c.said || head.header.Get(sseHeader) != c.said {
					t.Errorf("deleted %t: PUT says %q, HEAD %q", again, put.header.Get(sseHeader), head.header.Get(sseHeader))
				}
				g.do(t, testCall{method: "DELETE", target: "/bucket?encryption"}).want(t, 204, "")
			}
			if c.code == "" || name != "without a key" {
				return
			}
			// What no write could follow is rejected when it is configured.
			g.do(t, testCall{method: "PUT", target: "/bucket?encryption", body: encryptionRule(byDefault("AES256", ""))}).want(t, 400, "KMS.NotFoundException")
		})
	}
}

// A keyring can lose its last key while the gateway runs, if no object needs that key yet.
func TestDemandedEncryptionDoesNotLapseWithItsKey(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket", func(o *Options) { o.DefaultEncryption = "AES256" })
	g.do(t, testCall{method: "PUT", target: "/bucket/k", body: "x"}).want(t, 400, "KMS.NotFoundException")
	g.do(t, testCall{method: "GET", target: "/bucket/k"}).want(t, 404, "NoSuchKey")
}

func byDefault(algorithm, key string) string {
	if key != "" {
		key = "<KMSMasterKeyID>" + key + "</KMSMasterKeyID>"
	}
	return "<ApplyServerSideEncryptionByDefault><SSEAlgorithm>" + algorithm + "</SSEAlgorithm>" + key + "</ApplyServerSideEncryptionByDefault>"
}

func encryptionRule(in string) string {
	return "<ServerSideEncryptionConfiguration><Rule>" + in + "</Rule></ServerSideEncryptionConfiguration>"
}

// TestKeysAreNamedAsOnAWS: a key of SSE-KMS is found by name, ARN and alias, by none of them too, and is
// returned as its ARN where it was named by one.
func TestKeysAreNamedAsOnAWS(t *testing.T) {
	t.Parallel()
	g := startEncrypted(t, false)
	for asked, said := range map[string]string{
		"one": "one", "": "one", "alias/one": "one", "alias/aws/s3": "one",
		"arn:aws:kms:us-east-1:111122223333:key/one":         "arn:aws:kms:us-east-1:111122223333:key/one",
		"arn:aws:kms:us-east-1:111122223333:alias/one":       "arn:aws:kms:us-east-1:111122223333:key/one",
		"arn:aws-cn:kms:us-east-1:111122223333:alias/aws/s3": "arn:aws-cn:kms:us-east-1:111122223333:key/one",
	} {
		headers := map[string]string{sseHeader: "aws:kms"}
		if asked != "" {
			headers[kmsHeader] = asked
		}
		g.do(t, testCall{method: "PUT", target: "/bucket/k", body: "content", headers: headers}).want(t, 200, "")
		got := g.do(t, testCall{method: "GET", target: "/bucket/k"}).want(t, 200, "")
		if got.body != "content" || got.header.Get(kmsHeader) != said {
			t.Errorf("asked for %q: %q, sealed by %q", asked, got.body, got.header.Get(kmsHeader))
		}
		// The default of the bucket goes the same way.
		g.do(t, testCall{method: "PUT", target: "/bucket?encryption", body: encryptionRule(byDefault("aws:kms", asked))}).want(t, 200, "")
		g.do(t, testCall{method: "PUT", target: "/bucket/k", body: "content"}).want(t, 200, "")
		if got := g.do(t, testCall{method: "GET", target: "/bucket/k"}).want(t, 200, ""); got.body != "content" || got.header.Get(kmsHeader) != said {
			t.Errorf("by default %q: %q, sealed by %q", asked, got.body, got.header.Get(kmsHeader))
		}
	}
}

// TestBucketKeyIsReported: what was said of a bucket key comes back with the objects.
func TestBucketKeyIsReported(t *testing.T) {
	t.Parallel()
	g := startEncrypted(t, false)
	kms := map[string]string{sseHeader: "aws:kms"}
	for _, c := range []struct {
		bucket  string
		headers map[string]string
		said    string
	}{
		{"false", kms, ""}, {"true", kms, "true"}, {"true", nil, "true"}, {"false", nil, ""},
		{"true", map[string]string{bucketKeyHeader: "false"}, ""}, {"false", map[string]string{bucketKeyHeader: "TRUE"}, "true"},
		{"false", merge(kms, map[string]string{bucketKeyHeader: "true"}), "true"}, {"true", map[string]string{sseHeader: "AES256"}, ""},
	} {
		g.do(t, testCall{method: "PUT", target: "/bucket?encryption",
			body: encryptionRule(byDefault("aws:kms", "") + "<BucketKeyEnabled>" + c.bucket + "</BucketKeyEnabled>")}).want(t, 200, "")
		for _, call := range []testCall{
			{method: "PUT", target: "/bucket/k", body: "x", headers: c.headers}, {method: "GET", target: "/bucket/k"}, {method: "HEAD", target: "/bucket/k"},
			{method: "POST", target: "/bucket/up?uploads", headers: c.headers},
			{method: "PUT", target: "/bucket/copy", headers: merge(c.headers, map[string]string{"X-Amz-Copy-Source": "bucket/k"})},
		} {
			if got := g.do(t, call).want(t, 200, ""); got.header.Get(bucketKeyHeader) != c.said {
				t.Errorf("bucket %s, %v: %s says %q", c.bucket, c.headers, call.method, got.header.Get(bucketKeyHeader))
			}
		}
	}
}

// TestBlockedEncryption: a bucket that blocks SSE-C accepts no new object with it, and serves those that
// it has.
func TestBlockedEncryption(t *testing.T) {
	t.Parallel()
	g := startEncrypted(t, true)
	own := customerHeaders("X-Amz-", sse.NewKey())
	block := func(kind string) {
		g.do(t, testCall{method: "PUT", target: "/bucket?encryption",
			body: encryptionRule("<BlockedEncryptionTypes><EncryptionType>" + kind + "</EncryptionType></BlockedEncryptionTypes>")}).want(t, 200, "")
		got := g.do(t, testCall{method: "GET", target: "/bucket?encryption"}).want(t, 200, "")
		if !strings.Contains(got.body, "<EncryptionType>"+kind+"<") || !strings.Contains(got.body, "AES256") {
			t.Error(got.body)
		}
	}
	writes := []testCall{
		{method: "PUT", target: "/bucket/new", body: "x", headers: own}, {method: "POST", target: "/bucket/new?uploads", headers: own},
		{method: "PUT", target: "/bucket/new", headers: merge(own, map[string]string{"X-Amz-Copy-Source": "bucket/plain"})},
	}
	g.do(t, testCall{method: "PUT", target: "/bucket/old", body: "old", headers: own}).want(t, 200, "")
	g.do(t, testCall{method: "PUT", target: "/bucket/plain", body: "plain"}).want(t, 200, "")
	block(string(store.SSEC))
	for _, w := range writes {
		g.do(t, w).want(t, 403, "AccessDenied")
	}
	g.do(t, testCall{method: "PUT", target: "/bucket/new", body: "x"}).want(t, 200, "")
	if got := g.do(t, testCall{method: "GET", target: "/bucket/old", headers: own}).want(t, 200, ""); got.body != "old" {
		t.Error(got.body)
	}
	block("NONE")
	for _, w := range writes {
		g.do(t, w).want(t, 200, "")
	}
	for in, code := range map[string]string{
		"<BlockedEncryptionTypes><EncryptionType>AES256</EncryptionType></BlockedEncryptionTypes>": "MalformedXML",
		"<BucketKeyEnabled>perhaps</BucketKeyEnabled>":                                             "MalformedXML", "<Other/>": "MalformedXML",
	} {
		g.do(t, testCall{method: "PUT", target: "/bucket?encryption", body: encryptionRule(in)}).want(t, 400, code)
	}
	g.do(t, testCall{method: "PUT", target: "/bucket?encryption", body: encryptionRule(byDefault("aws:kms:dsse", ""))}).want(t, 501, "NotImplemented")
	g.do(t, testCall{method: "PUT", target: "/bucket/new", body: "x", headers: map[string]string{sseHeader: "aws:kms:dsse"}}).want(t, 501, "NotImplemented")
}
