package s3gw

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/internal/seedtest"
	"ashlar/s3gw/internal/minio/batchupload"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

func TestExtensionsAreRejectedByName(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/minio-api.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, answers := range []string{AnswersMinIO, AnswersAWS} {
		w := minioBucket(t, func(o *Options) { o.Answers = answers })
		named := func(name string, a answer) {
			t.Helper()
			a.has(t, 501, name)
			if !bytes.Contains(page, []byte("`"+name)) {
				t.Errorf("the manual lacks %s", name)
			}
		}
		for name := range unsupportedParameters {
			named(name, w.as(t, rootOfHome, "DELETE", "/bucket?"+name, ""))
		}
		for _, name := range []string{"x-minio-extract", "x-minio-source-mtime", "x-minio-meta-", "x-minio-check-replication-ready", "x-amz-rdma-token"} {
			named(name, w.with(t, rootOfHome, "PUT", "/bucket/k", "", name, "true"))
		}
		named(fanOutField, testForm{bucket: "bucket", fields: [][2]string{{"key", "k"}, {fanOutField, "{}"}}}.send(t, w.gateway))
		named("ExcludedPrefixes", w.as(t, rootOfHome, "PUT", "/bucket?versioning",
			"<VersioningConfiguration><Status>Enabled</Status><ExcludedPrefixes><Prefix>a</Prefix></ExcludedPrefixes></VersioningConfiguration>"))
		named("events", w.as(t, rootOfHome, "GET", "/?events=s3:ObjectCreated:Put", ""))
		w.as(t, rootOfHome, "GET", "/bucket?events=s3:ObjectAccessed:Get", "").has(t, 501, "s3:ObjectAccessed:Get")
		w.as(t, rootOfHome, "GET", "/bucket/k?events=1", "").want(t, 404, "NoSuchKey")
		w.with(t, rootOfHome, "DELETE", "/bucket/k", "", forceDeleteHeader, "yes").want(t, 400, "InvalidArgument")
		if answers == AnswersAWS {
			named("x-minio-force-delete", w.with(t, rootOfHome, "DELETE", "/bucket/k", "", forceDeleteHeader, "true"))
			named("x-amz-meta-snowball-auto-extract", w.with(t, rootOfHome, "PUT", "/bucket/k", "", batchupload.Header, "true"))
			named("events", w.as(t, rootOfHome, "GET", "/bucket?events=s3:ObjectCreated:Put", ""))
		}
		w.wantKeys(t)
		w.with(t, rootOfHome, "DELETE", "/bucket", "", forceDeleteHeader, "true").want(t, 204, "")
	}
}

func TestCreatingABucketAgainAsAtMinIO(t *testing.T) {
	w := minioBucket(t, func(o *Options) { o.Region = "" })
	w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 409, "BucketAlreadyOwnedByYou")
	w.with(t, rootOfHome, "PUT", "/bucket", "", forceCreateHeader, "true").want(t, 200, "")
	w.with(t, rootOfHome, "PUT", "/bucket", "", forceCreateHeader, "true", "X-Amz-Bucket-Object-Lock-Enabled", "true").want(t, 409, "BucketAlreadyOwnedByYou")
	w.with(t, rootOfOther, "PUT", "/bucket", "", forceCreateHeader, "true").want(t, 409, "BucketAlreadyExists")
}

// interruptedDeletes has short pages, and fails the deletion at which left reaches 0.
type interruptedDeletes struct {
	Backend
	left atomic.Int32
}

func (b *interruptedDeletes) ListVersions(ctx context.Context, req store.VersionsRequest) (store.VersionsPage, error) {
	if req.Prefix != "" {
		req.Max = 2
	}
	return b.Backend.ListVersions(ctx, req)
}

func (b *interruptedDeletes) DeleteObject(ctx context.Context, bucket, key, version, owner string, cond store.Conditions) (store.Deleted, error) {
	if b.left.Add(-1) == 0 {
		return store.Deleted{}, s3.E(s3.ServiceUnavailable, "")
	}
	return b.Backend.DeleteObject(ctx, bucket, key, version, owner, cond)
}

// The model varies the history, the versioning state, the target, a denial and an interruption.
func TestForcedDeletionAgainstAModel(t *testing.T) {
	keys, random := []string{"a", "a!", "a/", "a/b", "a/b/c", "ab"}, seedtest.Rand(t)
	covers := map[string][]string{"": keys, "a": {"a", "a/", "a/b", "a/b/c"}, "a/": keys[2:5], "/a/b": keys[3:5], "none": nil}
	backend := &interruptedDeletes{}
	w := minioBucket(t, func(o *Options) { backend.Backend, o.Backend = o.Backend, backend })
	ann := w.user(t, "ann", policyOfStatements(allowAll))
	for round := range 30 {
		for step := range 12 {
			if round%3 > 0 && step%4 == 3 {
				w.version(t, []string{"Enabled", "Suspended"}[random.IntN(round%3)])
			}
			w.as(t, ann, []string{"PUT", "PUT", "DELETE"}[random.IntN(3)], "/bucket/"+keys[random.IntN(len(keys))], "")
		}
		target, protected := []string{"", "a", "a/", "/a/b", "none"}[round%5], keys[random.IntN(len(keys))]+[]string{"", "-absent"}[random.IntN(2)]
		action := []string{"s3:DeleteObject", "s3:DeleteObjectVersion"}[min(round%3, random.IntN(2))]
		w.setBucketPolicy(t, denyTo(action, `"Resource":"arn:aws:s3:::bucket/`+protected+`"`))
		before := w.allVersions(t)
		denied := slices.Contains(covers[target], protected) && slices.ContainsFunc(before, func(o store.Object) bool { return o.Key == protected })
		denied = denied || action == "s3:DeleteObject" && protected == strings.TrimPrefix(target, "/") // also if it is absent
		backend.left.Store(random.Int32N(6))
		a := w.with(t, ann, "DELETE", "/bucket/"+target, "", forceDeleteHeader, "true")
		backend.left.Store(0)
		if a.status == 503 {
			for _, o := range w.allVersions(t) {
				if o.Latest && !slices.ContainsFunc(before, func(b store.Object) bool { return b.Latest && b.Key == o.Key && b.Version == o.Version }) {
					t.Fatalf("round %d: an old version of %s has become current", round, o.Key)
				}
			}
			a = w.with(t, ann, "DELETE", "/bucket/"+target, "", forceDeleteHeader, "true")
		}
		a.has(t, map[bool]int{true: 403, false: 204}[denied])
		if target != "" || denied {
			var want []string
			for _, o := range before {
				if denied || !slices.Contains(covers[target], o.Key) {
					want = append(want, o.Key)
				}
			}
			w.wantKeys(t, want...)
			w.with(t, rootOfHome, "DELETE", "/bucket", "", forceDeleteHeader, "true").want(t, 204, "")
		}
		w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
	}
}

func TestLimitsOfForcedDeletion(t *testing.T) {
	w := minioBucket(t)
	force := func(who credential, target string, more ...string) answer {
		return w.with(t, who, "DELETE", target, "", append(more, forceDeleteHeader, "true")...)
	}
	for _, key := range []string{"a/b", "/a/b"} {
		w.with(t, rootOfHome, "PUT", "/bucket/"+key, "", s3.VerbatimKeys, "true").want(t, 200, "")
	}
	force(rootOfHome, "/bucket//a/").has(t, 400, "would delete both")
	force(rootOfHome, "/bucket//a/", s3.VerbatimKeys, "true").want(t, 204, "")
	force(rootOfHome, "/bucket/a?versionId=null").want(t, 204, "")
	force(rootOfHome, "/bucket/a", "If-Match", "*").want(t, 400, "InvalidRequest")
	force(w.user(t, "bob", allowAsMinIO(`"s3:Delete*"`, "arn:aws:s3:::*")), "/bucket").has(t, 403, "s3:ForceDeleteBucket")
	for _, f := range forms[1:3] {
		added := func(r *http.Request) { r.Header.Set(forceDeleteHeader, "true") }
		w.send(t, w.request(t, f, testCall{method: "DELETE", target: "/bucket/a", tamper: added})).has(t, 403, "must be signed")
	}
	w.version(t, "Enabled")
	w.as(t, rootOfHome, "PUT", "/bucket?object-lock", documents["PutObjectLockConfiguration"]).want(t, 200, "")
	force(rootOfHome, "/bucket/a").has(t, 400, "object lock")
	force(rootOfHome, "/bucket").has(t, 400, "object lock")
	w.wantKeys(t, "a/b")
}

// archiveOf has up to one byte of each entry's content.
func archiveOf(t *testing.T, entries ...tar.Header) string {
	var out strings.Builder
	archive := tar.NewWriter(&out)
	for i, entry := range entries {
		if err := archive.WriteHeader(&entry); err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(archive, i)
	}
	_ = archive.Close() // it fails after a longer entry
	return out.String()
}

func TestBatchUpload(t *testing.T) {
	w := minioBucket(t)
	put := func(who credential, body string, more ...string) answer {
		return w.with(t, who, "PUT", "/bucket/batch.tar", body, append(more, batchupload.Header, "true")...)
	}
	file := tar.Header{Name: "./d/a", Size: 1, PAXRecords: map[string]string{"minio.metadata.X-Amz-Meta-Own": "1"}}
	for message, entry := range map[string]tar.Header{
		"64 MiB": {Name: "b", Size: 1 << 62}, "unexpected EOF": {Name: "b", Size: 2}, "has ..": {Name: "../b"}, "link": {Name: "b", Typeflag: tar.TypeSymlink},
		"version id": {Name: "b", PAXRecords: map[string]string{"minio.versionId": "1"}},
	} {
		if a := put(rootOfHome, archiveOf(t, file, entry)); a.status < 400 || !strings.Contains(a.body, message) {
			t.Errorf("%s: %d %s", message, a.status, a.body)
		}
	}
	put(rootOfHome, "text").has(t, 400, "tar archive")
	put(rootOfHome, archiveOf(t, file), "Content-Md5", md5Base64("other")).want(t, 400, "BadDigest")
	w.wantKeys(t)

	put(rootOfHome, archiveOf(t, tar.Header{Name: "./d/"}, file, file), "X-Amz-Meta-Minio-Snowball-Prefix", "p", "X-Amz-Tagging", "a=b").want(t, 200, "")
	a := w.as(t, rootOfHome, "GET", "/bucket/p/d/a", "").has(t, 200, "2")
	if a.header.Get("X-Amz-Meta-Own") != "1" || a.header.Get("X-Amz-Tagging-Count") != "1" || a.header.Get(batchupload.Header) != "" {
		t.Errorf("the entry has %v", a.header)
	}
	bob := w.user(t, "bob", allow(`"s3:PutObject"`, "arn:aws:s3:::bucket/b*"))
	put(bob, archiveOf(t, file, tar.Header{Name: "b"})).has(t, 403, "1 of the", "d/a")
	w.with(t, rootOfHome, "POST", "/bucket/batch.tar?uploads", "", batchupload.Header, "true").has(t, 501, "one PUT")
	put(rootOfHome, archiveOf(t, file), s3.VerbatimKeys, "true").want(t, 200, "")
	w.wantKeys(t, "b", "batch.tar", "p/d/", "p/d/a")
}

func TestMinIOsFormsOfBucketPolicies(t *testing.T) {
	w, aws := minioBucket(t), minioBucket(t, func(o *Options) { o.Answers = AnswersAWS })
	statement := func(effect, principal, action string) string {
		return fmt.Sprintf(`{"Sid":"s","Effect":%q,"Principal":{"AWS":%q},"Action":%q,%s}`, effect, principal, action, bucketAndObjects)
	}
	ann, read := w.user(t, "ann", allow(`"s3:ListBucket"`, "*")), statement("Allow", "*", "s3:GetObject")
	for _, statements := range []string{"", read + "," + read, statement("Allow", "*", "s3:HeadBucket"),
		statement("Allow", "*", "s3:ListenBucketNotification"), statement("Allow", "arn:aws:iam:::user/ann", "s3:*")} {
		doc := policyOfStatements(statements)
		aws.as(t, rootOfHome, "PUT", "/bucket?policy", doc).want(t, 400, "MalformedPolicy")
		w.setBucketPolicy(t, doc)
		w.as(t, ann, "GET", "/bucket", "").want(t, 200, "")
		w.as(t, ann, "PUT", "/bucket/k", "").want(t, 403, "AccessDenied")
		w.anonymous(t, "/bucket").want(t, 403, "AccessDenied")
	}
	w.setBucketPolicy(t, policyOfStatements(statement("Deny", "arn:aws:iam:::user/ann", "s3:*")))
	w.as(t, ann, "GET", "/bucket", "").want(t, 403, "AccessDenied")
	w.as(t, rootOfHome, "GET", "/bucket", "").want(t, 200, "")

	doc := policyOfStatements(read, statement("Deny", "*", "s3:*Object"))
	w.as(t, rootOfHome, "PUT", "/bucket/k", "").want(t, 200, "")
	w.setBucketPolicy(t, doc)
	w.as(t, rootOfHome, "PUT", "/bucket/k", "").has(t, 403, "Unlike at MinIO", onlyAnonymous)
	if h := w.as(t, rootOfHome, "HEAD", "/bucket/k", "").header; !strings.Contains(h.Get("X-Minio-Error-Desc"), "Unlike at MinIO") {
		t.Errorf("HEAD does not explain the denial: %v", h)
	}
	w.setBucketPolicy(t, strings.Replace(doc, `"Deny",`, `"Deny",`+onlyAnonymous+",", 1)) // as the error advises
	w.as(t, rootOfHome, "PUT", "/bucket/k", "").want(t, 200, "")
	w.anonymous(t, "/bucket/k").want(t, 403, "AccessDenied")
}
