package s3gw

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"ashlar/s3gw/bulk"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/s3client"
)

var oneInBulk = string(bulk.Append(nil, &bulk.Object{Key: "key", Data: []byte("x")}))

// deniedInBulk reports whether a response denies the object of oneInBulk.
func deniedInBulk(body string) bool {
	return strings.HasPrefix(body, `[{"status":403,"code":"AccessDenied"`)
}

func TestBulkWriteServesEachObjectAsAlone(t *testing.T) {
	w, ann := deniedTown(t)
	w.version(t, "Enabled")
	w.as(t, ann, "PUT", "/bucket/taken", "old").want(t, 200, "")
	w.setBucketPolicy(t, denyTo("s3:PutObject", `"Resource":"arn:aws:s3:::bucket/private/*","Condition":{"StringNotEquals":{"aws:UserAgent":"trusted"}}`))
	const feed = "/bucket?" + changes.Subresource + "&from="
	lines := decodeLines[changes.Line](t, w.as(t, rootOfHome, "GET", feed+"now", ""))
	cases := []struct{ key, query, header, value, code string }{
		{"a/../b c", "", "content-type", "text/x", ""},
		{"summed", "", "Content-Md5", md5Base64("data"), ""},
		{"damaged", "", "Content-Md5", md5Base64("other"), "BadDigest"},
		{"taken", "", "If-None-Match", "*", "PreconditionFailed"},
		{"private/a", "", "User-Agent", "trusted", "AccessDenied"},
		{"locked", "", "X-Amz-Object-Lock-Legal-Hold", "ON", "InvalidRequest"},
		{"copy", "", "X-Amz-Copy-Source", "bucket/taken", "InvalidRequest"},
		{"upload", "uploads", "A", "b", "InvalidRequest"},
		{"long", "", "A", strings.Repeat("b", 9000), "RequestHeaderSectionTooLarge"},
		{"", bulk.Subresource, "A", "b", "InvalidURI"},
	}
	var objects []bulk.Object
	for _, c := range cases {
		objects = append(objects, bulk.Object{Key: c.key, Query: c.query, Header: http.Header{c.header: {c.value}}, Data: []byte("data")})
	}
	client := &s3client.Client{Endpoint: w.url, HTTP: w.http, Keys: s3client.Keys{AccessKey: ann.key, SecretKey: ann.secret, Region: testRegion}}
	results, err := bulk.Put(t.Context(), client, "bucket", objects)
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range cases {
		if r := results[i]; s3client.CodeOf(r.Err()) != c.code || c.code == "" && r.ETag != md5Hex("data") {
			t.Errorf("%q: %+v, want %s", c.key, r, c.code)
		}
	}
	if a := w.as(t, ann, "GET", "/bucket/a/../b%20c?versionId="+results[0].Version, ""); a.body != "data" || a.header.Get("Content-Type") != "text/x" {
		t.Errorf("stored %q with %v", a.body, a.header)
	}
	var written []string
	for _, l := range decodeLines[changes.Line](t, w.as(t, rootOfHome, "GET", feed+lines[len(lines)-1].Position+"&actor=ann", "")) {
		if l.Type == changes.Change {
			written = append(written, l.Operation+" "+l.Key)
		}
	}
	slices.Sort(written)
	if !slices.Equal(written, []string{"PutObject a/../b c", "PutObject summed"}) {
		t.Errorf("the feed has %q", written)
	}
}

func TestARejectedBulkWriteWritesNothing(t *testing.T) {
	g := startReal(t, "bucket")
	with := func(body string, headers map[string]string) testCall {
		return testCall{method: "POST", target: "/bucket?" + bulk.Subresource, body: body, headers: headers}
	}
	g.do(t, with(oneInBulk+"\x09", nil)).want(t, 400, "InvalidRequest")
	g.do(t, with(oneInBulk, map[string]string{"Content-Md5": md5Base64("other")})).want(t, 400, "BadDigest")
	g.do(t, with(oneInBulk, map[string]string{"If-None-Match": "*"})).want(t, 400, "InvalidRequest")
	g.do(t, with(strings.Repeat("x", bulk.BodyBytesMax+1), nil)).want(t, 400, "EntityTooLarge")
	for _, f := range forms {
		if !hashed(&f) && !f.signsChunks() {
			g.send(t, g.request(t, f, with(oneInBulk, nil))).want(t, 403, "AccessDenied")
		}
	}
	waitFor(t, func() bool { held, _ := g.server.memory.Load(); return held == 0 }) // no rejected request has kept its memory
	restore := useUpMemory(t, g.server)
	g.do(t, with(oneInBulk, nil)).want(t, 503, "SlowDown")
	restore()
	g.do(t, testCall{method: "GET", target: "/bucket/key"}).want(t, 404, "NoSuchKey")
}
