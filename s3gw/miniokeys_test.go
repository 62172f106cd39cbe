package s3gw

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"ashlar/internal/seedtest"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// minioBucket starts a gateway with MinIO's answers and one bucket.
func minioBucket(t *testing.T, change ...func(*Options)) *town {
	w := startTown(t, append([]func(*Options){func(o *Options) { o.Answers = AnswersMinIO }}, change...)...)
	w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
	return w
}

// with is as with headers, which are names and values in turn.
func (w *town) with(t *testing.T, who credential, method, target, body string, headers ...string) answer {
	t.Helper()
	c := testCall{method: method, target: target, body: body, key: who.key, secret: who.secret, headers: map[string]string{"Content-Md5": md5Base64(body)}}
	for pair := range slices.Chunk(headers, 2) {
		c.headers[pair[0]] = pair[1]
	}
	return w.do(t, c)
}

func (w *town) allVersions(t *testing.T) []store.Object {
	t.Helper()
	page, err := w.server.backend.ListVersions(t.Context(), store.VersionsRequest{Bucket: "bucket", Max: store.ListMax})
	if err != nil {
		t.Fatal(err)
	}
	return page.Objects
}

// wantKeys compares the keys of all versions and delete markers.
func (w *town) wantKeys(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, o := range w.allVersions(t) {
		got = append(got, o.Key)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the bucket has %q, want %q", got, want)
	}
}

func deletionOf(keys ...string) string {
	return "<Delete><Object><Key>" + strings.Join(keys, "</Key></Object><Object><Key>") + "</Key></Object></Delete>"
}

func (w *town) finishUpload(t *testing.T, target, id, body string, headers ...string) {
	t.Helper()
	part := w.with(t, rootOfHome, "PUT", target+"?partNumber=1&uploadId="+id, body, headers...).want(t, 200, "")
	doc := "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + part.header.Get("ETag") + "</ETag></Part></CompleteMultipartUpload>"
	w.with(t, rootOfHome, "POST", target+"?uploadId="+id, doc, headers...).want(t, 200, "")
}

// The model varies the operation, the spelling, the verbatim header and versioning.
func TestLeadingSlashesAgainstAModel(t *testing.T) {
	meanings := map[string]string{"a/b": "a/b", "/a/b": "a/b", "//a//b": "a/b", "a//b": "a//b", "/d/": "d/", "d/": "d/", "/x/../a/b": "/x/../a/b", "/": "/"}
	spellings, random := slices.Sorted(maps.Keys(meanings)), seedtest.Rand(t)
	for _, versioned := range []bool{false, true} {
		w := minioBucket(t)
		if versioned {
			w.version(t, "Enabled")
		}
		sizes := map[string]int{} // 0 is a delete marker
		for step := range 150 {
			operation, verbatim := random.IntN(7), random.IntN(8) == 0
			pick := func() (sent, used string) {
				sent = spellings[random.IntN(len(spellings))]
				_, hasSent := sizes[sent]
				if hasSent || verbatim && operation != 0 {
					return sent, sent
				}
				return sent, meanings[sent]
			}
			sent, key := pick()
			target, body, header := "/bucket/"+sent, strings.Repeat("x", 10+step), []string{s3.VerbatimKeys, fmt.Sprint(verbatim)}
			ambiguous := !versioned && !verbatim && meanings[key] != key && sizes[meanings[key]] > 0
			switch operation {
			case 0:
				w.postForm(t, credential{}, sent).want(t, 204, "")
				sizes[key] = len("content")
			case 1:
				w.with(t, rootOfHome, "PUT", target, body, header...).want(t, 200, "")
				sizes[key] = len(body)
			case 2:
				id := w.with(t, rootOfHome, "POST", target+"?uploads", "", header...).field("UploadId")
				w.with(t, rootOfHome, "GET", "/bucket?uploads&prefix="+sent, "", header...).has(t, 200, "<Key>"+sent+"<")
				w.finishUpload(t, target, id, body, header...)
				sizes[key] = len(body)
			case 3:
				source, used := pick()
				w.with(t, rootOfHome, "PUT", target, "", append(header, "X-Amz-Copy-Source", "bucket/"+source)...)
				if sizes[used] > 0 {
					sizes[key] = sizes[used]
				}
			case 4:
				if a := w.with(t, rootOfHome, "GET", target, "", header...); len(a.body) != sizes[key] && (a.status != 404 || sizes[key] > 0) {
					t.Fatalf("step %d: GET %s: %d with %d bytes, want those of %s in %v", step, sent, a.status, len(a.body), key, sizes)
				}
			case 5:
				if ambiguous {
					w.with(t, rootOfHome, "DELETE", target, "", header...).want(t, 400, "InvalidRequest")
					break
				}
				for range 2 { // the first response is lost
					w.with(t, rootOfHome, "DELETE", target, "", header...).want(t, 204, "")
				}
				sizes[key] = 0
			case 6:
				if ambiguous {
					w.with(t, rootOfHome, "POST", "/bucket?delete", deletionOf(sent, sent), header...).has(t, 200, "InvalidRequest")
					break
				}
				w.with(t, rootOfHome, "POST", "/bucket?delete", deletionOf(sent, sent), header...).has(t, 200, "<Deleted><Key>"+sent+"<")
				sizes[key] = 0
			}
			maps.DeleteFunc(sizes, func(_ string, size int) bool { return size == 0 && !versioned })
			got := map[string]int{}
			for _, o := range w.allVersions(t) {
				if o.Latest {
					got[o.Key] = int(o.Bytes)
				}
			}
			if !maps.Equal(got, sizes) {
				t.Fatalf("step %d, operation %d on %s: the bucket has %v, want %v", step, operation, sent, got, sizes)
			}
		}
	}
}

func TestPoliciesSeeTheKeyThatIsUsed(t *testing.T) {
	w := minioBucket(t)
	w.as(t, rootOfHome, "PUT", "/bucket/hr/pay", "x").want(t, 200, "")
	ann := w.user(t, "ann", policyOfStatements(allowAll, `{"Effect":"Deny","Action":"s3:*","Resource":"arn:aws:s3:::bucket/hr/*"}`))
	for _, a := range []answer{
		w.as(t, ann, "GET", "/bucket//hr/pay", ""), w.as(t, ann, "PUT", "/bucket/%2Fhr//pay", ""), w.as(t, ann, "DELETE", "/bucket//hr/pay", ""),
		w.as(t, ann, "POST", "/bucket//hr/pay?uploads", ""), w.postForm(t, ann, "/hr/pay"),
		w.with(t, ann, "PUT", "/bucket/mine", "", "X-Amz-Copy-Source", "bucket//hr/pay"),
		w.with(t, ann, "PUT", "/bucket//hr/pay", "", s3.VerbatimKeys, "true"),
	} {
		a.want(t, 403, "AccessDenied")
	}
	w.with(t, ann, "POST", "/bucket?delete", deletionOf("/hr/pay")).has(t, 200, "AccessDenied")

	bob := w.user(t, "bob", allow(`"s3:*"`, "arn:aws:s3:::bucket/bob/*"))
	w.send(t, w.request(t, forms[2], testCall{method: "PUT", target: "/bucket//bob/new", body: "x", key: bob.key, secret: bob.secret})).want(t, 200, "")
	w.with(t, rootOfHome, "PUT", "/bucket//bob/old", "x", s3.VerbatimKeys, "true").want(t, 200, "")
	w.as(t, bob, "GET", "/bucket//bob/old", "").want(t, 403, "AccessDenied")

	w.setBucketPolicy(t, denyTo("s3:GetObject", `"Resource":"arn:aws:s3:::bucket//private/*"`))
	w.as(t, rootOfHome, "PUT", "/bucket//private/new", "x").want(t, 200, "")
	w.as(t, rootOfHome, "PUT", "/bucket//public", "x").want(t, 200, "")
	w.as(t, ann, "GET", "/bucket//private/new", "").want(t, 403, "AccessDenied")
	w.wantKeys(t, "/bob/old", "/private/new", "bob/new", "hr/pay", "public")
}

func TestANewPolicyHidesNoObject(t *testing.T) {
	w := minioBucket(t)
	w.as(t, rootOfHome, "PUT", "/bucket//uploads/x", "x").want(t, 200, "")
	w.setBucketPolicy(t, denyTo("s3:PutObjectTagging", `"Resource":"arn:aws:s3:::bucket//uploads/*"`))
	w.as(t, rootOfHome, "GET", "/bucket//uploads/x", "").want(t, 200, "")
	w.as(t, rootOfHome, "DELETE", "/bucket//uploads/x", "").want(t, 204, "")
	w.wantKeys(t)
}

// No deletion succeeds whose repetition would reach the other spelling, so no gateway has to remember one.
func TestARepeatedDeletionSparesTheOtherSpelling(t *testing.T) {
	w := minioBucket(t)
	putBoth := func() {
		for _, key := range []string{"a", "/a"} {
			w.with(t, rootOfHome, "PUT", "/bucket/"+key, "", s3.VerbatimKeys, "true").want(t, 200, "")
		}
	}
	putBoth()
	w.as(t, rootOfHome, "DELETE", "/bucket//a", "").has(t, 400, s3.VerbatimKeys)
	w.as(t, rootOfHome, "DELETE", "/bucket//a?versionId=null", "").want(t, 400, "InvalidRequest")
	w.with(t, rootOfHome, "DELETE", "/bucket//a", "", forceDeleteHeader, "true").want(t, 400, "InvalidRequest")
	w.with(t, rootOfHome, "POST", "/bucket?delete", deletionOf("/a")).has(t, 200, "InvalidRequest")
	w.as(t, w.user(t, "ann", allow(`"s3:GetObject"`, "*")), "DELETE", "/bucket//a", "").want(t, 403, "AccessDenied")
	w.wantKeys(t, "/a", "a")
	for range 2 {
		w.with(t, rootOfHome, "DELETE", "/bucket//a", "", s3.VerbatimKeys, "true").want(t, 204, "")
		w.wantKeys(t, "a")
	}
	w.as(t, rootOfHome, "PUT", "/bucket//a", "new").want(t, 200, "")
	w.as(t, rootOfHome, "DELETE", "/bucket//a", "").want(t, 204, "")
	w.wantKeys(t)

	putBoth()
	w.with(t, rootOfHome, "POST", "/bucket?delete", deletionOf("/a", "a")).has(t, 200, "<Deleted>")
	w.wantKeys(t)

	putBoth()
	w.version(t, "Enabled")
	w.as(t, rootOfHome, "DELETE", "/bucket//a?versionId=null", "").want(t, 400, "InvalidRequest")
	marker := w.as(t, rootOfHome, "DELETE", "/bucket//a", "").want(t, 204, "").header.Get("X-Amz-Version-Id")
	w.as(t, rootOfHome, "DELETE", "/bucket//a?versionId="+marker, "").want(t, 204, "")
	w.wantKeys(t, "/a", "a")
}

func TestOwnClientsKeepLeadingSlashes(t *testing.T) {
	w := minioBucket(t)
	client := s3client.Client{Endpoint: w.url, Keys: s3client.Keys{AccessKey: testKey, SecretKey: testSecret, Region: testRegion}}
	for _, key := range []string{"a", "/a"} {
		r, err := client.Request(t.Context(), s3client.Call{Method: "PUT", Bucket: "bucket", Key: key})
		if err != nil {
			t.Fatal(err)
		}
		w.send(t, r).want(t, 200, "")
	}
	id := w.with(t, rootOfHome, "POST", "/bucket//b?uploads", "", "User-Agent", "ashlar-replication").field("UploadId")
	w.finishUpload(t, "/bucket//b", id, "x")
	w.wantKeys(t, "/a", "/b", "a")
}
