package s3gw

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// presignedURL is a presigned request as any client could make it. It separates what is signed from what
// the user of the URL sends.
type presignedURL struct {
	method, path string
	query        string      // signed with the rest
	signed       [][2]string // headers that are signed, lower case, sorted, besides host
	names        string      // how they are named, if otherwise
	sent         [][2]string // headers of the user
	body         string
	payload      string // the digest that is signed, if any
}

// follow signs a presigned URL and uses it.
func (g *gateway) follow(t *testing.T, l presignedURL) answer {
	t.Helper()
	now := time.Now().UTC()
	q, err := url.ParseQuery(l.query)
	if err != nil {
		t.Fatal(err)
	}
	names, headers := "host", "host:"+g.addr+"\n"
	for _, h := range l.signed {
		names, headers = names+";"+h[0], headers+h[0]+":"+h[1]+"\n"
	}
	scope := now.Format("20060102") + "/" + testRegion + "/s3/aws4_request"
	for name, value := range map[string]string{
		"X-Amz-Algorithm": "AWS4-HMAC-SHA256", "X-Amz-Credential": testKey + "/" + scope, "X-Amz-Date": now.Format(stampLayout), "X-Amz-Expires": "300", "X-Amz-SignedHeaders": cmp.Or(l.names, names),
	} {
		q.Set(name, value)
	}
	raw := strings.ReplaceAll(q.Encode(), "+", "%20")
	sum := sha256.Sum256([]byte(strings.Join([]string{l.method, l.path, raw, headers, names, cmp.Or(l.payload, unsigned)}, "\n")))
	key := []byte("AWS4" + testSecret)
	for _, part := range strings.Split(scope, "/") {
		key = testMAC(key, part)
	}
	signature := testMAC(key, strings.Join([]string{"AWS4-HMAC-SHA256", now.Format(stampLayout), scope, hex.EncodeToString(sum[:])}, "\n"))
	r, err := http.NewRequest(l.method, g.url+l.path+"?"+raw+"&X-Amz-Signature="+hex.EncodeToString(signature), strings.NewReader(l.body))
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range l.sent {
		r.Header.Set(h[0], h[1])
	}
	return g.send(t, r)
}

// TestChecksumOfNoBody: SDKs sign the checksum of the body that they do not have into the presigned URLs
// of uploads. It says nothing; what the client sends in a header does.
func TestChecksumOfNoBody(t *testing.T) {
	g := startReal(t, "bucket")
	id, err := g.server.backendFor(nil, nil).CreateUpload(t.Context(), &store.Upload{Bucket: "bucket", Key: "part"})
	if err != nil {
		t.Fatal(err)
	}
	const body = "not empty"
	g.follow(t, presignedURL{method: "PUT", path: "/bucket/new", query: "x-amz-checksum-crc99=AA%3D%3D&x-amz-sdk-checksum-algorithm=CRC99", body: body}).want(t, 200, "")
	for _, a := range s3.Algorithms {
		empty := url.QueryEscape(s3.FormatChecksum(&store.Checksum{Value: a.New().Sum(nil)}))
		header := strings.ToLower(a.Header)
		query := header + "=" + empty + "&x-amz-sdk-checksum-algorithm=" + a.Name
		g.follow(t, presignedURL{method: "PUT", path: "/bucket/" + a.Name, query: query + "&x-id=PutObject", body: body}).want(t, 200, "")
		if got := g.do(t, testCall{method: "GET", target: "/bucket/" + a.Name}); got.body != body {
			t.Errorf("%s: %q is stored", a.Name, got.body)
		}
		g.follow(t, presignedURL{method: "PUT", path: "/bucket/part", query: query + "&x-id=UploadPart&partNumber=1&uploadId=" + id, body: body}).want(t, 200, "")

		h := a.New()
		io.WriteString(h, body)
		right := s3.FormatChecksum(&store.Checksum{Value: h.Sum(nil)})
		wrong := s3.FormatChecksum(&store.Checksum{Value: a.New().Sum(nil)})
		for sum, code := range map[string]string{right: "", wrong: "BadDigest"} {
			pair, status := [][2]string{{header, sum}}, 200
			if code != "" {
				status = 400
			}
			g.follow(t, presignedURL{method: "PUT", path: "/bucket/k", query: "x-amz-sdk-checksum-algorithm=CRC32", signed: pair, sent: pair, body: body}).
				want(t, status, code)
		}
	}
}

// TestDigestInQueryBindsTheContent: only the content that the signer described is stored.
func TestDigestInQueryBindsTheContent(t *testing.T) {
	g := startReal(t, "bucket")
	id, err := g.server.backendFor(nil, nil).CreateUpload(t.Context(), &store.Upload{Bucket: "bucket", Key: "k"})
	if err != nil {
		t.Fatal(err)
	}
	const body = "signed"
	queries := []string{"Content-MD5=" + url.QueryEscape(md5Base64(body))}
	for _, a := range s3.Algorithms {
		h := a.New()
		io.WriteString(h, body)
		query := strings.ToLower(a.Header) + "=" + url.QueryEscape(s3.FormatChecksum(&store.Checksum{Value: h.Sum(nil)}))
		queries = append(queries, query, query+"&X-Amz-Sdk-Checksum-Algorithm=CRC32")
	}
	for _, query := range queries {
		for _, part := range []string{"", "&partNumber=1&uploadId=" + id} {
			g.follow(t, presignedURL{method: "PUT", path: "/bucket/k", query: query + part, body: body}).want(t, 200, "")
			g.follow(t, presignedURL{method: "PUT", path: "/bucket/k", query: query + part, body: "other"}).want(t, 400, "BadDigest")
		}
	}
	g.follow(t, presignedURL{method: "PUT", path: "/bucket/k", query: queries[0], sent: [][2]string{{"Content-MD5", md5Base64("other")}}, body: "other"}).want(t, 400, "InvalidArgument")
	for _, query := range []string{"x-amz-checksum-crc99=AQ%3D%3D", "x-amz-checksum-sha256=wrong"} {
		g.follow(t, presignedURL{method: "PUT", path: "/bucket/k", query: query, body: "other"}).want(t, 400, "InvalidRequest")
	}
	sum := sha256.Sum256([]byte(body))
	l := presignedURL{method: "PUT", path: "/bucket/k", payload: hex.EncodeToString(sum[:]), query: "X-Amz-Content-Sha256=" + hex.EncodeToString(sum[:]), body: body}
	g.follow(t, l).want(t, 200, "")
	l.sent, l.body = [][2]string{{"x-amz-content-sha256", unsigned}}, "other"
	g.follow(t, l).want(t, 400, "XAmzContentSHA256Mismatch")
	if got := g.do(t, testCall{method: "GET", target: "/bucket/k"}); got.body != body {
		t.Errorf("%q is stored", got.body)
	}
}

// TestPartsOfPresignedURLs: a part that comes by a presigned URL without a checksum has the one that its
// upload wants, whatever an SDK wrote into the URL.
func TestPartsOfPresignedURLs(t *testing.T) {
	g := startReal(t, "bucket")
	const body = "part"
	for _, a := range s3.Algorithms {
		r := g.do(t, testCall{method: "POST", target: "/bucket/k?uploads", headers: map[string]string{"X-Amz-Checksum-Algorithm": a.Name}}).want(t, 200, "")
		_, rest, _ := strings.Cut(r.body, "<UploadId>")
		id, _, _ := strings.Cut(rest, "<")
		h := a.New()
		io.WriteString(h, body)
		sum := s3.FormatChecksum(&store.Checksum{Value: h.Sum(nil)})
		for _, more := range []string{"", "&x-amz-checksum-crc32=AAAAAA%3D%3D&x-amz-sdk-checksum-algorithm=CRC32"} {
			part := g.follow(t, presignedURL{method: "PUT", path: "/bucket/k", query: "partNumber=1&uploadId=" + id + more, body: body}).want(t, 200, "")
			if got := part.header.Get(a.Header); got != sum {
				t.Errorf("%s, %q: the sum is %q, want %q", a.Name, more, got, sum)
			}
		}
		g.follow(t, presignedURL{method: "PUT", path: "/bucket/k", query: "partNumber=1&uploadId=none", body: body}).want(t, 404, "NoSuchUpload")
	}
}

// TestHeadersOfPresignedURLs: some SDKs sign an x-amz-* header and put it into the query as well. Who uses
// the URL may send it or not, but no other.
func TestHeadersOfPresignedURLs(t *testing.T) {
	g := startReal(t, "bucket")
	signed := [][2]string{{"x-amz-acl", "private"}, {"x-amz-meta-colour", "blue"}}
	const query = "x-amz-acl=private&X-Amz-Meta-Colour=blue"
	put := func(signed, sent [][2]string, query string) answer {
		t.Helper()
		return g.follow(t, presignedURL{method: "PUT", path: "/bucket/k", query: query, signed: signed, sent: sent, body: "x"})
	}
	colour := func(want string) {
		t.Helper()
		if got := g.do(t, testCall{method: "HEAD", target: "/bucket/k"}).want(t, 200, "").header.Get("X-Amz-Meta-Colour"); got != want {
			t.Errorf("colour %q, want %q", got, want)
		}
	}
	for _, sent := range [][][2]string{nil, signed, signed[1:]} {
		put(signed, sent, query).want(t, 200, "")
		colour("blue")
		put(nil, nil, "x").want(t, 200, "")
		colour("")
	}
	put(nil, nil, query).want(t, 200, "") // in the query alone
	colour("blue")
	// The SDK for PHP names the headers in the order in which it has them.
	g.follow(t, presignedURL{method: "PUT", path: "/bucket/k", query: query, signed: signed, names: "Host;x-amz-meta-colour;x-amz-acl", body: "x"}).want(t, 200, "")
	g.follow(t, presignedURL{method: "PUT", path: "/bucket/k", query: query, signed: signed, names: "host;x-amz-acl;host;x-amz-meta-colour", body: "x"}).want(t, 400, "AuthorizationHeaderMalformed")
	colour("blue")
	put(signed, nil, "").want(t, 403, "SignatureDoesNotMatch") // signed, and nowhere
	put(signed, [][2]string{{"x-amz-meta-colour", "red"}}, query).want(t, 403, "SignatureDoesNotMatch")
	put(nil, [][2]string{{"x-amz-meta-colour", "red"}}, query).want(t, 403, "AccessDenied")
	colour("blue")
}

// TestDigestBesidesPresignedURL: what the user of a presigned URL says of the body need not be signed.
func TestDigestBesidesPresignedURL(t *testing.T) {
	g := startReal(t, "bucket")
	sum := sha256.Sum256([]byte("x"))
	for value, code := range map[string]string{
		unsigned: "", hex.EncodeToString(sum[:]): "", emptyHash: "XAmzContentSHA256Mismatch", streamSigned: "AccessDenied", streamTrailer: "AccessDenied", "abc": "InvalidArgument",
	} {
		a := g.follow(t, presignedURL{method: "PUT", path: "/bucket/k", sent: [][2]string{{"x-amz-content-sha256", value}}, body: "x"})
		if a.code != code || (a.status == 200) != (code == "") {
			t.Errorf("%s: %d %s, want %q", value, a.status, a.body, code)
		}
	}
	pair := [][2]string{{"x-amz-content-sha256", unsigned}}
	g.follow(t, presignedURL{method: "PUT", path: "/bucket/k", signed: pair, sent: pair, body: "x"}).want(t, 200, "")
	g.follow(t, presignedURL{method: "PUT", path: "/bucket/k", signed: pair, body: "x"}).want(t, 403, "SignatureDoesNotMatch")
}

// TestConditionsOfPresignedURLs: a condition in the query counts, and the user of the URL cannot take it
// back.
func TestConditionsOfPresignedURLs(t *testing.T) {
	g := startReal(t, "bucket")
	g.do(t, testCall{method: "PUT", target: "/bucket/old", body: "x"}).want(t, 200, "")
	const etag, other = `"9dd4e461268c8034f5c8564e155c67a6"`, `"0123456789abcdef0123456789abcdef"`
	future, past := time.Now().Add(time.Hour).UTC().Format(http.TimeFormat), time.Now().Add(-time.Hour).UTC().Format(http.TimeFormat)
	for _, c := range []struct {
		method, key, name, value string
		status                   int
		code                     string
	}{
		{"PUT", "old", "If-None-Match", "*", 412, "PreconditionFailed"}, {"PUT", "old", "if-none-match", "*", 412, "PreconditionFailed"}, {"PUT", "new", "If-None-Match", "*", 200, ""},
		{"PUT", "old", "If-Match", other, 412, "PreconditionFailed"}, {"PUT", "old", "if-match", etag, 200, ""}, {"PUT", "none", "If-Match", etag, 404, "NoSuchKey"},
		{"GET", "old", "If-None-Match", etag, 304, ""}, {"GET", "old", "If-Match", other, 412, "PreconditionFailed"}, {"GET", "old", "If-Match", etag, 200, ""},
		{"GET", "old", "If-Unmodified-Since", past, 412, "PreconditionFailed"}, {"GET", "old", "If-Unmodified-Since", future, 200, ""}, {"GET", "old", "If-Modified-Since", past, 200, ""},
		{"DELETE", "old", "If-Match", other, 412, "PreconditionFailed"},
	} {
		l := presignedURL{method: c.method, path: "/bucket/" + c.key, query: c.name + "=" + url.QueryEscape(c.value), body: map[string]string{"PUT": "x"}[c.method]}
		if a := g.follow(t, l); a.status != c.status || a.code != c.code {
			t.Errorf("%+v: %d %s", c, a.status, a.body)
		}
	}
	l := presignedURL{method: "PUT", path: "/bucket/old", query: "If-None-Match=*", body: "lost"}
	for value, status := range map[string]int{"*": 412, other: 400, "": 400} {
		l.sent = [][2]string{{"If-None-Match", value}}
		if a := g.follow(t, l); a.status != status {
			t.Errorf("If-None-Match: %q besides: %d %s", value, a.status, a.body)
		}
	}
	if a := g.do(t, testCall{method: "GET", target: "/bucket/old"}); a.body != "x" {
		t.Errorf("overwritten with %q", a.body)
	}
}

// TestParametersOfPresignedURLs: what S3 does not know is ignored, whatever a presigned URL is for.
func TestParametersOfPresignedURLs(t *testing.T) {
	g := startReal(t, "bucket")
	const noise = "Content-Type=text%2Fhtml&Cache-Control=no-store&Content-MD5=x&Content-Disposition=a&customer_id=7&v2&response-cache-control=no-cache"
	for _, c := range []struct {
		method, body string
		status       int
	}{{"PUT", "x", 200}, {"GET", "", 200}, {"HEAD", "", 200}, {"DELETE", "", 204}} {
		a := g.follow(t, presignedURL{method: c.method, path: "/bucket/k", query: noise, body: c.body})
		if a.status != c.status || a.header.Get("Cache-Control") != "" && c.method != "GET" && c.method != "HEAD" {
			t.Errorf("%s: %d %v %s", c.method, a.status, a.header, a.body)
		}
		if c.method == "GET" && (a.header.Get("Content-Type") != "binary/octet-stream" || a.header.Get("Cache-Control") != "no-cache") {
			t.Errorf("what nobody sent is kept: %v", a.header)
		}
	}
}

// TestMismatchIsExplained: who signs wrongly reads what should have been signed, and no secret.
func TestMismatchIsExplained(t *testing.T) {
	g := start(t, withVersion2).withBucket(t, "bucket")
	for _, f := range allForms {
		r := g.request(t, f, testCall{method: "PUT", target: "/bucket/k?x-id=a%20b", key: testKey, secret: "guess", headers: map[string]string{
			"X-Amz-Meta-A": "b", "X-Amz-Server-Side-Encryption-Customer-Key": "c2VjcmV0",
		}})
		a := g.send(t, r).want(t, 403, "SignatureDoesNotMatch")
		wanted := []string{"<AWSAccessKeyId>" + testKey, "<SignatureProvided>", "<StringToSign>", "<StringToSignBytes>"}
		if !f.old {
			wanted = append(wanted, "<CanonicalRequest>PUT&#xa;/bucket/k&#xa;", "x-id=a%20b", "<CanonicalRequestBytes>50 55 54 0a ")
		}
		for _, text := range wanted {
			if !strings.Contains(a.body, text) {
				t.Errorf("%s: no %s in %s", f.name, text, a.body)
			}
		}
		if strings.Contains(a.body, "c2VjcmV0") {
			t.Errorf("%s: a secret is told: %s", f.name, a.body)
		}
	}
}

// TestPresignedURLsOfSDK uses URLs that the SDK for Go makes where nothing is configured.
func TestPresignedURLsOfSDK(t *testing.T) {
	g := startReal(t, "bucket")
	client := g.sdk()
	presigner, bucket, key := awss3.NewPresignClient(client), aws.String("bucket"), aws.String("a b+ü")
	up, err := client.CreateMultipartUpload(ctx, &awss3.CreateMultipartUploadInput{Bucket: bucket, Key: key})
	if err != nil {
		t.Fatal(err)
	}
	put, errPut := presigner.PresignPutObject(ctx, &awss3.PutObjectInput{Bucket: bucket, Key: key, Metadata: map[string]string{"a": "b"}, ContentType: aws.String("text/x")})
	get, errGet := presigner.PresignGetObject(ctx, &awss3.GetObjectInput{Bucket: bucket, Key: key})
	head, errHead := presigner.PresignHeadObject(ctx, &awss3.HeadObjectInput{Bucket: bucket, Key: key})
	part, errPart := presigner.PresignUploadPart(ctx, &awss3.UploadPartInput{Bucket: bucket, Key: key, UploadId: up.UploadId, PartNumber: aws.Int32(1)})
	for i, l := range []struct {
		url, method string
		headers     http.Header
		err         error
	}{{put.URL, put.Method, put.SignedHeader, errPut}, {get.URL, get.Method, get.SignedHeader, errGet}, {head.URL, head.Method, head.SignedHeader, errHead}, {part.URL, part.Method, part.SignedHeader, errPart}} {
		if l.err != nil {
			t.Fatal(l.err)
		}
		body := ""
		if l.method == "PUT" {
			body = "content"
		}
		r, err := http.NewRequest(l.method, l.url, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		maps.Copy(r.Header, l.headers)
		if a := g.send(t, r).want(t, 200, ""); l.method == "GET" && a.body != "content" {
			t.Errorf("link %d: %q", i, a.body)
		}
	}
}
