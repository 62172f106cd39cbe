package s3gw

import (
	"encoding/base64"
	"fmt"
	"hash/crc32"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/internal/objectdata/copybody"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

type fields = map[string]string

// ask makes a call and compares status, code and what an XML response holds.
func (g *gateway) ask(t *testing.T, method, target, body string, headers fields, status int, holds ...string) answer {
	t.Helper()
	a := g.do(t, testCall{method: method, target: target, body: body, headers: headers})
	if a.status != status {
		t.Errorf("%s %s %v: %d, want %d: %s", method, target, headers, a.status, status, a.body)
	}
	for _, text := range holds {
		if !strings.Contains(a.body, text) {
			t.Errorf("%s %s %v: no %s in %s", method, target, headers, text, a.body)
		}
	}
	return a
}

// newUpload begins an upload and stores its parts.
func (g *gateway) newUpload(t *testing.T, target string, headers fields, parts ...string) (id string, list []string) {
	t.Helper()
	id = between(g.ask(t, "POST", target+"?uploads", "", headers, 200).body, "<UploadId>", "</UploadId>")
	for i, body := range parts {
		sum := fields{}
		if headers["X-Amz-Checksum-Algorithm"] == "CRC32" {
			sum["X-Amz-Checksum-Crc32"] = crc32Of(body)
		}
		a := g.ask(t, "PUT", fmt.Sprintf("%s?partNumber=%d&uploadId=%s", target, i+1, id), body, sum, 200)
		list = append(list, fmt.Sprintf("<PartNumber>%d</PartNumber><ETag>%s</ETag>", i+1, a.header.Get("ETag")))
	}
	return id, list
}

func completion(parts ...string) string {
	return "<CompleteMultipartUpload><Part>" + strings.Join(parts, "</Part><Part>") + "</Part></CompleteMultipartUpload>"
}

func crc32Of(text string) string {
	sum := crc32.ChecksumIEEE([]byte(text))
	return base64.StdEncoding.EncodeToString([]byte{byte(sum >> 24), byte(sum >> 16), byte(sum >> 8), byte(sum)})
}

// TestTimesAgree: listings tell the time that headers tell, in whole seconds.
func TestTimesAgree(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	g.version(t, "Enabled")
	g.ask(t, "PUT", "/bucket/k", "x", nil, 200)
	head, err := http.ParseTime(g.do(t, testCall{method: "HEAD", target: "/bucket/k"}).header.Get("Last-Modified"))
	if err != nil {
		t.Fatal(err)
	}
	want := "<LastModified>" + head.Format("2006-01-02T15:04:05.000Z") + "</LastModified>"
	for _, query := range []string{"", "?list-type=2", "?versions"} {
		g.ask(t, "GET", "/bucket"+query, "", nil, 200, want)
	}
	id, _ := g.newUpload(t, "/bucket/up", nil, "part")
	copied := g.ask(t, "PUT", "/bucket/copy", "", fields{"X-Amz-Copy-Source": "bucket/k"}, 200).body
	for _, body := range []string{copied, g.ask(t, "GET", "/bucket/up?uploadId="+id, "", nil, 200).body, g.ask(t, "GET", "/bucket?uploads", "", nil, 200).body,
		g.ask(t, "GET", "/", "", nil, 200).body} {
		if !regexp.MustCompile(`<(LastModified|Initiated|CreationDate)>[-0-9T:]{19}\.000Z<`).MatchString(body) {
			t.Errorf("no time in whole seconds: %s", body)
		}
	}
}

// TestMetadataOutsideASCII: RFC 2047 out, and decoded in.
func TestMetadataOutsideASCII(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	for _, c := range []struct{ in, out string }{
		{"plain text, 100%", "plain text, 100%"}, {"Größe", "=?UTF-8?Q?Gr=C3=B6=C3=9Fe?="}, {"=?UTF-8?B?R3LDtsOfZQ==?=", "=?UTF-8?Q?Gr=C3=B6=C3=9Fe?="},
		{"=?UTF-8?Q?plain_text?=", "plain text"}, {"世界", "=?UTF-8?B?5LiW55WM?="}, {"Gr\xf6\xdfe", "=?UTF-8?Q?Gr=C3=B6=C3=9Fe?="},
		{"=?UTF-8?B?=GGG?=", "=?UTF-8?B?=GGG?="}, {"=?UTF-8?B?AAECAw==?=", "=?UTF-8?B?AAECAw==?="}, {"a=?b", "a=?b"},
	} {
		g.ask(t, "PUT", "/bucket/k", "x", fields{"X-Amz-Meta-M": c.in}, 200)
		g.ask(t, "PUT", "/bucket/copy", "", fields{"X-Amz-Copy-Source": "bucket/k"}, 200)
		for _, target := range []string{"/bucket/k", "/bucket/copy"} {
			if got := g.do(t, testCall{method: "HEAD", target: target}).header.Get("X-Amz-Meta-M"); got != c.out {
				t.Errorf("%s: %q is answered as %q, want %q", target, c.in, got, c.out)
			}
		}
	}
	for _, answers := range []string{AnswersRGW, AnswersMinIO} {
		other := startReal(t, "bucket", func(o *Options) { o.Answers = answers })
		other.ask(t, "PUT", "/bucket/k", "x", fields{"X-Amz-Meta-M": "Größe"}, 200)
		if got := other.do(t, testCall{method: "GET", target: "/bucket/k"}).header.Get("X-Amz-Meta-M"); got != "Größe" {
			t.Errorf("%s: %q", answers, got)
		}
	}
}

// TestStorageClasses: what cannot be kept as it says is rejected. Objects that say they are archived can
// be read, and clients are told so.
func TestStorageClasses(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	g.ask(t, "PUT", "/bucket/k", "x", nil, 200)
	for _, class := range []string{"OUTPOSTS", "SNOW", "EXPRESS_ONEZONE", "standard"} {
		h := fields{"X-Amz-Storage-Class": class}
		for _, a := range []answer{g.ask(t, "PUT", "/bucket/k", "x", h, 400), g.ask(t, "POST", "/bucket/k?uploads", "", h, 400),
			g.ask(t, "PUT", "/bucket/k", "", fields{"X-Amz-Storage-Class": class, "X-Amz-Copy-Source": "bucket/k"}, 400)} {
			a.want(t, 400, "InvalidStorageClass")
		}
	}
	for _, class := range []string{"GLACIER", "DEEP_ARCHIVE"} {
		g.ask(t, "PUT", "/bucket/k", "x", fields{"X-Amz-Storage-Class": class}, 200)
		g.ask(t, "PUT", "/bucket/k", "", fields{"X-Amz-Storage-Class": class, "X-Amz-Copy-Source": "bucket/k"}, 200)
		g.ask(t, "POST", "/bucket/k?uploads", "", fields{"X-Amz-Storage-Class": class}, 200)
		g.ask(t, "GET", "/bucket", "", nil, 200, "<StorageClass>GLACIER_IR<")
	}
	for _, class := range []string{"STANDARD_IA", "GLACIER_IR"} {
		g.ask(t, "PUT", "/bucket/k", "x", fields{"X-Amz-Storage-Class": class}, 200)
		g.ask(t, "GET", "/bucket", "", nil, 200, "<StorageClass>"+class+"<")
	}
	old := &store.PutRequest{Bucket: "bucket", Key: "old", Attributes: store.Attributes{StorageClass: "DEEP_ARCHIVE"}}
	if _, err := g.server.backendFor(nil, nil).PutObject(t.Context(), old, copybody.New(strings.NewReader("x"), 1, nil)); err != nil {
		t.Fatal(err)
	}
	if got := g.ask(t, "GET", "/bucket/old", "", nil, 200); got.header.Get("X-Amz-Storage-Class") != "GLACIER_IR" || got.body != "x" {
		t.Errorf("%v %q", got.header, got.body)
	}
	if list := g.ask(t, "GET", "/bucket", "", nil, 200).body; strings.Contains(list, "DEEP") {
		t.Error(list)
	}
}

// TestCopyOntoItself: what S3 takes for a change, and what becomes of the ETag.
func TestCopyOntoItself(t *testing.T) {
	t.Parallel()
	t.Run("plain", func(t *testing.T) { startReal(t, "bucket").copyOntoItself(t) })
	t.Run("encrypted", func(t *testing.T) {
		g := startEncrypted(t, false)
		g.copyOntoItself(t)
		// Who has a default of encryption has named something to change.
		g.ask(t, "PUT", "/bucket?encryption", "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>"+
			"</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>", nil, 200)
		g.ask(t, "PUT", "/bucket/k", "", fields{"X-Amz-Copy-Source": "bucket/k"}, 200)
		g.ask(t, "DELETE", "/bucket?encryption", "", nil, 204)
		g.ask(t, "PUT", "/bucket/k", "", fields{"X-Amz-Copy-Source": "bucket/k"}, 400, "InvalidRequest")
	})
}

func (g *gateway) copyOntoItself(t *testing.T) {
	itself := func(h ...string) fields {
		all := fields{"X-Amz-Copy-Source": "bucket/k"}
		for i := 0; i < len(h); i += 2 {
			all[h[i]] = h[i+1]
		}
		return all
	}
	id, parts := g.newUpload(t, "/bucket/k", nil, "content")
	whole := g.ask(t, "POST", "/bucket/k?uploadId="+id, completion(parts...), nil, 200, "-1&quot;")
	for _, h := range []fields{itself(), itself("X-Amz-Metadata-Directive", "COPY", "X-Amz-Meta-A", "1"), itself("X-Amz-Tagging-Directive", "REPLACE")} {
		g.ask(t, "PUT", "/bucket/k", "", h, 400, "InvalidRequest", "without changing the object&#39;s metadata")
	}
	g.ask(t, "PUT", "/bucket/k", "", itself("X-Amz-Storage-Class", "STANDARD", "If-None-Match", "*"), 412, "<Condition>If-None-Match<")
	const plain = "9a0364b9e99bb480dd25e1f0284c8555" // MD5 of content
	copied := g.ask(t, "PUT", "/bucket/k", "", itself("X-Amz-Storage-Class", "STANDARD"), 200, "<ETag>&quot;"+plain+"&quot;</ETag>")
	if sum := "<ChecksumCRC64NVME>"; between(copied.body, sum, "<") != between(whole.body, sum, "<") {
		t.Errorf("%s after %s", copied.body, whole.body)
	}
	if got := g.ask(t, "GET", "/bucket/k", "", nil, 200); got.body != "content" || got.header.Get("ETag") != `"`+plain+`"` {
		t.Errorf("%q %v", got.body, got.header)
	}
	g.ask(t, "PUT", "/bucket/k", "", itself("X-Amz-Storage-Class", "STANDARD"), 200, plain)
	// In a suspended bucket a copy is told its null version, a PUT is not.
	g.version(t, "Suspended")
	for headers, want := range map[*fields]string{{"X-Amz-Copy-Source": "bucket/k"}: "null", {}: ""} {
		if got := g.ask(t, "PUT", "/bucket/other", "", *headers, 200).header.Get("X-Amz-Version-Id"); got != want {
			t.Errorf("%v: version %q, want %q", *headers, got, want)
		}
	}
	if got := g.ask(t, "PUT", "/bucket/k", "", itself("X-Amz-Metadata-Directive", "REPLACE"), 200).header.Get("X-Amz-Version-Id"); got != "null" {
		t.Errorf("onto itself: version %q", got)
	}
	g.version(t, "Enabled")
	v := g.ask(t, "PUT", "/bucket/k", "new", nil, 200).header.Get("X-Amz-Version-Id")
	if got := g.ask(t, "PUT", "/bucket/copy", "", itself(), 200).header.Get("X-Amz-Copy-Source-Version-Id"); got != v || v == "" {
		t.Errorf("copied version %q of %q", got, v)
	}
}

// TestCopySources: how a source is written and what a response says of it.
func TestCopySources(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	g.ask(t, "PUT", "/bucket/a%20b", "blank", nil, 200)
	g.ask(t, "PUT", "/bucket/a%2Bb", "plus", nil, 200)
	id, _ := g.newUpload(t, "/bucket/up", nil)
	for source, want := range map[string]string{"bucket/a+b": "blank", "bucket/a%20b": "blank", "bucket/a%2Bb": "plus", "/bucket/a%2bb": "plus"} {
		g.ask(t, "PUT", "/bucket/copy", "", fields{"X-Amz-Copy-Source": source}, 200)
		if got := g.ask(t, "GET", "/bucket/copy", "", nil, 200).body; got != want {
			t.Errorf("%s: %q, want %q", source, got, want)
		}
		g.ask(t, "PUT", "/bucket/up?partNumber=1&uploadId="+id, "", fields{"X-Amz-Copy-Source": source}, 200, md5Hex(want))
	}
	for _, target := range []string{"/bucket/copy", "/bucket/up?partNumber=1&uploadId=" + id} {
		for _, c := range []struct {
			headers fields
			status  int
			holds   []string
		}{
			{fields{"X-Amz-Copy-Source": "bucket/none"}, 404, []string{"NoSuchKey", "<Key>none</Key>"}},
			{fields{"X-Amz-Copy-Source": "no-bucket/none"}, 404, []string{"NoSuchBucket", "<BucketName>no-bucket</BucketName>"}},
			{fields{"X-Amz-Copy-Source": "bucket/a%2Bb", "X-Amz-Copy-Source-If-Match": "other"}, 412, []string{"<Condition>x-amz-copy-source-If-Match</Condition>"}},
			{fields{"X-Amz-Copy-Source": "bucket/a%2Bb", "X-Amz-Copy-Source-If-Modified-Since": time.Now().Add(time.Hour).UTC().Format(http.TimeFormat)}, 200, nil},
			{fields{"X-Amz-Copy-Source": "bucket/a%2Bb", "X-Amz-Copy-Source-If-Modified-Since": time.Now().UTC().Format(http.TimeFormat)}, 412, []string{"<Condition>x-amz-copy-source-If-Modified-Since</Condition>"}},
		} {
			g.ask(t, "PUT", target, "", c.headers, c.status, c.holds...)
		}
	}
	g.ask(t, "PUT", "/bucket/none", "", fields{"X-Amz-Copy-Source": "bucket/a%2Bb", "If-Match": "other"}, 404, "NoSuchKey", "<Key>none</Key>")
	rgw := startReal(t, "bucket", func(o *Options) { o.Answers = AnswersRGW })
	rgw.ask(t, "PUT", "/bucket/a%2Bb", "plus", nil, 200)
	rgw.ask(t, "PUT", "/bucket/copy", "", fields{"X-Amz-Copy-Source": "bucket/a+b"}, 200)
}

// TestConditionsOfUploads: a condition holds for the time since the upload began.
func TestConditionsOfUploads(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	none := fields{"If-None-Match": "*"}
	put := func() fields {
		return fields{"If-Match": g.ask(t, "PUT", "/bucket/k", "x", nil, 200).header.Get("ETag")}
	}
	del := func() { g.ask(t, "DELETE", "/bucket/k", "", nil, 204) }
	const conflict = "ConditionalRequestConflict"
	for name, c := range map[string]struct {
		before, during func() fields
		headers        fields // that of during, or else of before, if nil
		status         int
		code           string
	}{
		"nothing happened":                {nil, nil, none, 200, ""},
		"the object is still there":       {put, nil, nil, 200, ""},
		"the key was taken":               {nil, put, none, 412, "PreconditionFailed"},
		"the object was written again":    {put, put, nil, 409, conflict},
		"an object came":                  {nil, put, nil, 409, conflict},
		"the object was deleted":          {put, func() fields { del(); return nil }, none, 409, conflict},
		"the object was deleted, matched": {put, func() fields { del(); return nil }, nil, 404, "NoSuchKey"},
		"nobody asks":                     {put, put, fields{}, 200, ""},
	} {
		del()
		headers := c.headers
		keep := func(h fields) {
			if c.headers == nil && h != nil {
				headers = h
			}
		}
		if c.before != nil {
			keep(c.before())
		}
		id, parts := g.newUpload(t, "/bucket/k", nil, "part")
		if c.during != nil {
			keep(c.during())
		}
		t.Run(name, func(t *testing.T) {
			a := g.do(t, testCall{method: "POST", target: "/bucket/k?uploadId=" + id, body: completion(parts...), headers: headers}).want(t, c.status, c.code)
			if c.code == conflict && !(strings.Contains(a.body, "<Condition>If-") && strings.Contains(a.body, "<Key>k</Key>")) {
				t.Error(a.body)
			}
		})
	}
	id, _ := g.newUpload(t, "/bucket/up", nil)
	started, err := time.Parse(time.RFC3339, between(g.ask(t, "GET", "/bucket?uploads&prefix=up", "", nil, 200).body, "<Initiated>", "</Initiated>"))
	if err != nil {
		t.Fatal(err)
	}
	abort := func(at string, status int, code string) {
		t.Helper()
		g.do(t, testCall{method: "DELETE", target: "/bucket/up?uploadId=" + id, headers: fields{"X-Amz-If-Match-Initiated-Time": at}}).want(t, status, code)
	}
	abort("Wed, 01 Jan 2020 00:00:00 GMT", 412, "PreconditionFailed")
	abort("soon", 400, "InvalidArgument")
	abort(started.Format(http.TimeFormat), 204, "")
}

// TestCompletionRejections: which part is at fault, and why.
func TestCompletionRejections(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	sum := func(element, of string) string {
		return "<Checksum" + element + ">" + of + "</Checksum" + element + ">"
	}
	id, parts := g.newUpload(t, "/bucket/k", fields{"X-Amz-Checksum-Algorithm": "CRC32", "X-Amz-Checksum-Type": "FULL_OBJECT"}, "one", "two")
	complete := func(id string, headers fields, body string, status int, holds ...string) answer {
		t.Helper()
		return g.ask(t, "POST", "/bucket/k?uploadId="+id, body, headers, status, holds...)
	}
	upload := "<UploadId>" + id + "</UploadId>"
	complete(id, nil, "", 400, "InvalidRequest", "You must specify at least one part")
	complete(id, nil, completion(parts...), 400, "EntityTooSmall", "<PartNumber>1<", "<ProposedSize>3<", "<MinSizeAllowed>5242880<", "<ETag>"+md5Hex("one")+"<")
	complete(id, nil, completion(parts[1], parts[0]), 400, "InvalidPartOrder", upload)
	complete(id, nil, completion("<PartNumber>7</PartNumber><ETag>x</ETag>"), 400, "InvalidPart", "<PartNumber>7<", "<ETag>x<", upload)
	complete(id, nil, completion(parts[0]+sum("CRC32", crc32Of("two"))), 400, "InvalidPart", "<PartNumber>1<", upload)
	complete(id, nil, completion(parts[0]+sum("SHA256", "ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=")), 400, "BadDigest", "The sha256 you specified for part 1 did not match")
	complete(id, fields{"X-Amz-Checksum-Type": "COMPOSITE"}, completion(parts[0]), 400, "InvalidRequest", "created using the FULL_OBJECT checksum mode")
	complete(id, nil, completion(parts[0]), 200)

	id, parts = g.newUpload(t, "/bucket/k", fields{"X-Amz-Checksum-Algorithm": "CRC32"}, "one")
	complete(id, nil, completion(parts[0]), 400, "InvalidRequest", "created using a crc32 checksum", "missing for part 1")
	complete(id, nil, completion(parts[0]+sum("CRC32", crc32Of("one"))), 200, "COMPOSITE")

	id, parts = g.newUpload(t, "/bucket/k", nil, "one")
	for _, mode := range []string{"FULL_OBJECT", "COMPOSITE"} {
		complete(id, fields{"X-Amz-Checksum-Type": mode}, completion(parts[0]), 400, "InvalidRequest", "created using the null checksum mode")
	}
	complete(id, nil, completion(parts[0]), 200)
	for _, answers := range []string{AnswersRGW, AnswersMinIO} {
		other := startReal(t, "bucket", func(o *Options) { o.Answers = answers })
		id, parts = other.newUpload(t, "/bucket/k", fields{"X-Amz-Checksum-Algorithm": "CRC32"}, "one")
		other.ask(t, "POST", "/bucket/k?uploadId="+id, completion(parts[0]), nil, 200, "COMPOSITE")
	}
}

// TestLongestCompletion: the list of as many parts as S3 allows fits, with every checksum.
func TestLongestCompletion(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	for _, a := range s3.Algorithms {
		value := base64.StdEncoding.EncodeToString(make([]byte, a.Bytes))
		list := make([]string, store.PartsMax)
		for i := range list {
			list[i] = fmt.Sprintf("\n    <%s>%s</%s>\n    <ETag>&quot;%s&quot;</ETag>\n    <PartNumber>%d</PartNumber>\n  ", a.Element, value, a.Element, md5Hex("x"), i+1)
		}
		doc := []byte(completion(list...))
		if parts, err := s3.ParseComplete(doc); err != nil || len(parts) != store.PartsMax {
			t.Errorf("%s, %d bytes: %d parts, %v", a.Name, len(doc), len(parts), err)
		}
		if a.Name == store.SHA512 {
			g := start(t).withBucket(t, "bucket")
			g.do(t, testCall{method: "POST", target: "/bucket/k?uploadId=none", body: string(doc)}).want(t, 404, "NoSuchUpload")
		}
	}
	if want := uint64(10_000 * 5 << 30); store.ObjectBytesMax != want {
		t.Errorf("objects end at %d bytes, want %d", uint64(store.ObjectBytesMax), want)
	}
}

// TestVersionsThatAreNone: an id that no store makes is no argument, for every operation.
func TestVersionsThatAreNone(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	g.version(t, "Enabled")
	v := g.ask(t, "PUT", "/bucket/k", "x", nil, 200).header.Get("X-Amz-Version-Id")
	for _, bad := range []string{"garbage", "HPniJFCxqTsMuIH9KX8K8wEjNUgmABCD", v[:28] + "ABCD"} {
		for _, method := range []string{"GET", "DELETE"} {
			for _, sub := range []string{"?", "?tagging&", "?acl&"} {
				if method != "DELETE" || sub != "?acl&" {
					g.ask(t, method, "/bucket/k"+sub+"versionId="+bad, "", nil, 400, "InvalidArgument", "Invalid version id specified")
				}
			}
		}
		g.ask(t, "PUT", "/bucket/copy", "", fields{"X-Amz-Copy-Source": "bucket/k?versionId=" + bad}, 400, "InvalidArgument")
		doc := "<Delete><Object><Key>k</Key><VersionId>" + bad + "</VersionId></Object></Delete>"
		g.ask(t, "POST", "/bucket?delete", doc, fields{"Content-Md5": md5Base64(doc)}, 200, "<Error>", "NoSuchVersion")
	}
	g.ask(t, "DELETE", "/bucket/k?versionId="+v, "", nil, 204)
	g.ask(t, "DELETE", "/bucket/k?versionId="+v, "", nil, 204) // it was one
	g.ask(t, "GET", "/bucket/k?versionId="+v, "", nil, 404, "NoSuchVersion")
}

// TestSubresourcesOfMarkers: a delete marker has no tags, and accepts no ACL.
func TestSubresourcesOfMarkers(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket", func(o *Options) { o.ObjectOwnership = s3.ObjectWriter })
	g.version(t, "Enabled")
	g.ask(t, "PUT", "/bucket/k", "x", nil, 200)
	g.ask(t, "DELETE", "/bucket/k", "", nil, 204)
	tags := "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
	for method, body := range map[string]string{"GET": "", "PUT": tags, "DELETE": ""} {
		g.ask(t, method, "/bucket/k?tagging", body, nil, 405, "MethodNotAllowed", "<ResourceType>DeleteMarker<", "<Method>"+method+"<")
	}
	g.ask(t, "PUT", "/bucket/k?acl", "", fields{"X-Amz-Acl": "private"}, 405, "MethodNotAllowed")
	for _, target := range []string{"/bucket/k", "/bucket/k?acl"} {
		g.ask(t, "GET", target, "", nil, 404, "NoSuchKey")
	}
}

// TestSmallResponses checks details of S3's responses that programs depend on.
func TestSmallResponses(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	g.ask(t, "PUT", "/bucket/k", "x", nil, 200)
	const bypass = "X-Amz-Bypass-Governance-Retention"
	for _, c := range []struct {
		method, target, body string
		headers              fields
		status               int
		holds                []string
	}{
		{"PUT", "/bucket/k", "x", fields{"If-None-Match": "*"}, 412, []string{"<Condition>If-None-Match<", "pre-conditions you specified did not hold</Message>"}},
		{"PUT", "/bucket/k", "x", fields{"Content-Md5": "nonsense"}, 400, []string{"InvalidDigest", "<Content-MD5>nonsense</Content-MD5>"}},
		{"PUT", "/bucket/k", "x", fields{"Content-Md5": md5Base64("y")}, 400, []string{"BadDigest", "<ExpectedDigest>" + md5Hex("y"), "<CalculatedDigest>" + md5Base64("x")}},
		{"PUT", "/bucket/k", "x", fields{"X-Amz-Tagging": "a=b,c=d"}, 400, []string{"InvalidArgument", "<ArgumentValue>a=b,c=d<"}},
		{"PUT", "/bucket/k", "x", fields{"X-Amz-Tagging": "aws:a=b"}, 400, []string{"InvalidTag", "cannot be prefixed with aws:"}},
		{"DELETE", "/bucket/k", "", fields{"If-Match": "other"}, 412, []string{"<Condition>If-Match<"}},
		{"GET", "/bucket?encoding-type=", "", nil, 400, []string{"InvalidArgument"}},
		{"PUT", "/bucket?analytics", "x", nil, 501, []string{"NotImplemented", "PUT with ?analytics is not implemented"}},
		{"GET", "/bucket?uploads&encoding-type=", "", nil, 400, []string{"InvalidArgument"}},
		{"GET", "/bucket?uploads", "", nil, 200, []string{"<NextKeyMarker></NextKeyMarker>", "<NextUploadIdMarker>"}},
		{"GET", "/bucket?list-type=2&continuation-token=", "", nil, 400, []string{"<ArgumentName>continuation-token</ArgumentName><Resource>"}},
	} {
		g.ask(t, c.method, c.target, c.body, c.headers, c.status, c.holds...)
	}
	doc := "<Delete><Object><Key>k</Key></Object></Delete>"
	g.ask(t, "POST", "/bucket?delete", doc, fields{"Content-Md5": md5Base64(doc), bypass: "true"}, 200, "<Deleted>")
	g.ask(t, "PUT", "/bucket/k", "x", nil, 200)
	g.ask(t, "DELETE", "/bucket/k", "", fields{bypass: "true"}, 204)
	g.ask(t, "GET", "/bucket/k", "", nil, 404, "NoSuchKey")
	// Who continues a listing has begun it somewhere: only the token counts.
	for _, k := range []string{"a", "b", "c"} {
		g.ask(t, "PUT", "/bucket/"+k, "x", nil, 200)
	}
	token := between(g.ask(t, "GET", "/bucket?list-type=2&max-keys=1", "", nil, 200).body, "<NextContinuationToken>", "<")
	if got := g.ask(t, "GET", "/bucket?list-type=2&start-after=b&continuation-token="+token, "", nil, 200, "<Key>b</Key>").body; strings.Contains(got, "StartAfter") {
		t.Error(got)
	}
}

// TestWritesKeepWhatTheySay: what is said of an object with it is returned with it, however it was made.
func TestWritesKeepWhatTheySay(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	said := fields{
		"Cache-Control": "no-cache", "Content-Disposition": "inline", "Content-Encoding": "gzip", "Content-Language": "de", "Content-Type": "a/b",
		"Expires": "Thu, 01 Dec 2044 16:00:00 GMT", "X-Amz-Meta-M": "v", "X-Amz-Tagging": "a=b&c=d", "X-Amz-Website-Redirect-Location": "/x", "X-Amz-Storage-Class": "STANDARD_IA",
	}
	g.ask(t, "PUT", "/bucket/put", "x", said, 200)
	g.ask(t, "PUT", "/bucket/copy", "", merge(said, fields{"X-Amz-Copy-Source": "bucket/put", "X-Amz-Metadata-Directive": "REPLACE", "X-Amz-Tagging-Directive": "REPLACE"}), 200)
	id, parts := g.newUpload(t, "/bucket/parts", said, "x")
	g.ask(t, "POST", "/bucket/parts?uploadId="+id, completion(parts...), nil, 200)
	for _, key := range []string{"put", "copy", "parts"} {
		head := g.do(t, testCall{method: "HEAD", target: "/bucket/" + key}).header
		for name, value := range said {
			if name != "X-Amz-Tagging" && head.Get(name) != value {
				t.Errorf("%s: %s is %q, want %q", key, name, head.Get(name), value)
			}
		}
		g.ask(t, "GET", "/bucket/"+key+"?tagging", "", nil, 200, "<Key>a</Key><Value>b</Value>", "<Key>c</Key><Value>d</Value>")
	}
}

// TestReadsRespondAsAsked: each response-* parameter takes the place of a header.
func TestReadsRespondAsAsked(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	g.ask(t, "PUT", "/bucket/k", "x", fields{"Cache-Control": "no-cache", "Content-Type": "a/b"}, 200)
	for _, name := range []string{"Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Content-Type", "Expires"} {
		for _, method := range []string{"GET", "HEAD"} {
			a := g.do(t, testCall{method: method, target: "/bucket/k?response-" + strings.ToLower(name) + "=as%20asked"}).want(t, 200, "")
			if got := a.header.Get(name); got != "as asked" {
				t.Errorf("%s: %s is %q", method, name, got)
			}
		}
	}
}

// TestConditionsOfBatches: each key of a DeleteObjects has its own conditions.
func TestConditionsOfBatches(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket")
	for _, c := range []struct{ bad, good string }{
		{"<ETag>x</ETag>", "<ETag>" + md5Hex("x") + "</ETag>"}, {"<Size>9</Size>", "<Size>1</Size>"},
		{"<LastModifiedTime>Wed, 01 Jan 2020 00:00:00 GMT</LastModifiedTime>", "<LastModifiedTime>MODIFIED</LastModifiedTime>"},
	} {
		g.ask(t, "PUT", "/bucket/k", "x", nil, 200)
		modified := g.do(t, testCall{method: "HEAD", target: "/bucket/k"}).header.Get("Last-Modified")
		for _, try := range []struct{ condition, answer string }{{c.bad, "PreconditionFailed"}, {strings.Replace(c.good, "MODIFIED", modified, 1), "<Deleted>"}} {
			doc := "<Delete><Object><Key>k</Key>" + try.condition + "</Object></Delete>"
			g.ask(t, "POST", "/bucket?delete", doc, fields{"Content-Md5": md5Base64(doc)}, 200, try.answer)
		}
	}
}
