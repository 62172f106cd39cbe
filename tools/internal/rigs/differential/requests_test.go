//go:build integration && minio

package differential

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"mime/multipart"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"ashlar/s3gw/s3"
)

// oddKeys are accepted by MinIO. None is the folder of another, which its listings would hide.
var oddKeys = []string{
	"a/b", "/a/b", "//a/b", "/a//b", "top", "/top", "///top", "hr/pay", "/hr/pay", "dir/", "/dir/", "/dir//",
	"a/c+d", "/a/c d", "a/c%20d", "%2Ftop", "/a/ü?#&=", `a\b`, `\top`, "/.hidden", "a/..b", " top", "top ", "/Top",
}

// keysThatMinIORejects are ordinary ones at Ashlar, as at AWS.
var keysThatMinIORejects = []string{"a//b", "./top", "a/../top", "/a/../top", "/./top", "a/" + strings.Repeat("x", 256)}

// application uses one bucket through MinIO's SDK.
type application struct {
	*site
	sdk    *minio.Core
	ctx    context.Context
	bucket string
}

func newApplication(t *testing.T, s *site, bucket string) application {
	sdk, err := minio.NewCore(strings.TrimPrefix(s.url, "http://"),
		&minio.Options{Creds: credentials.NewStaticV4(s.root, secretOf(s.root), ""), Region: "us-east-1"})
	must(t, err)
	a := application{s.in(t), sdk, t.Context(), bucket}
	a.do("PUT", bucket, "")
	a.do("PUT", bucket+"|policy", strings.ReplaceAll(`{"Version":"2012-10-17","Statement":[
		{"Sid":"s","Effect":"Allow","Principal":"*","Action":["s3:GetObject","s3:PutObject","s3:DeleteObject"],"Resource":"arn:aws:s3:::NAME/a/*"},
		{"Sid":"s","Effect":"Allow","Principal":"*","Action":["s3:HeadBucket","s3:ListenBucketNotification"],"Resource":"arn:aws:s3:::NAME"},
		{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam:::user/ann"},"Action":"s3:*","Resource":"arn:aws:s3:::NAME/*"}]}`, "NAME", bucket))
	return a
}

// object sends a request as any S3 client would, and returns what the application learns.
func (a application) object(sender, method, key, body string, headers ...string) string {
	resp := a.send(sender, request{method, a.bucket + "/" + key, body, append(headers, s3.VerbatimKeys, "false")})
	if resp.status/100 != 2 {
		return "failed"
	}
	if method == "GET" {
		return resp.body
	}
	return "done"
}

func codeOfSDK(err error) string {
	if err == nil {
		return "done"
	}
	return "failed " + minio.ToErrorResponse(err).Code
}

func (a application) unsigned(method string, u *url.URL, contentType string, body io.Reader) string {
	r, err := http.NewRequest(method, u.String(), body)
	must(a.t, err)
	r.Header.Set("Content-Type", contentType)
	r.Header["Idempotency-Key"] = nil // as in send
	resp, err := client.Do(r)
	must(a.t, err)
	must(a.t, resp.Body.Close())
	return resp.Status
}

func (a application) postForm(key, _, body string) string {
	policy := minio.NewPostPolicy()
	must(a.t, policy.SetBucket(a.bucket))
	must(a.t, policy.SetKey(key))
	must(a.t, policy.SetExpires(time.Now().Add(time.Hour)))
	u, fields, err := a.sdk.PresignedPostPolicy(a.ctx, policy)
	must(a.t, err)
	var buf bytes.Buffer
	form := multipart.NewWriter(&buf)
	for name, value := range fields {
		must(a.t, form.WriteField(name, value))
	}
	file, err := form.CreateFormFile("file", "name")
	must(a.t, err)
	fmt.Fprint(file, body)
	must(a.t, form.Close())
	return a.unsigned("POST", u, form.FormDataContentType(), &buf)
}

func (a application) uploadInParts(key, _, body string) string {
	id, err := a.sdk.NewMultipartUpload(a.ctx, a.bucket, key, minio.PutObjectOptions{})
	must(a.t, err)
	part, err := a.sdk.PutObjectPart(a.ctx, a.bucket, key, id, 1, strings.NewReader(body), int64(len(body)), minio.PutObjectPartOptions{})
	must(a.t, err)
	done, err := a.sdk.CompleteMultipartUpload(a.ctx, a.bucket, key, id, []minio.CompletePart{{PartNumber: 1, ETag: part.ETag}}, minio.PutObjectOptions{})
	return codeOfSDK(err) + " " + done.Key
}

func (a application) uploadBatch(key, _, body string) string {
	objects := make(chan minio.SnowballObject, 2)
	for _, key := range []string{key, "batch/second"} {
		objects <- minio.SnowballObject{Key: key, Size: int64(len(body)), Content: strings.NewReader(body)}
	}
	close(objects)
	return codeOfSDK(a.sdk.PutObjectsSnowball(a.ctx, a.bucket, minio.SnowballOptions{InMemory: true, Compress: len(body)%4 == 0}, objects))
}

func (a application) list(query url.Values) string {
	doc := a.try("GET", a.bucket+"|"+query.Encode(), "").body
	if strings.Contains(doc, "<Code>XMinioInvalid") { // none of its keys can have this prefix
		doc = ""
	}
	return fmt.Sprintf("%q", values(doc, "Key", "Size", "Code"))
}

// objectRequests get two keys, and a body whose length identifies the step.
var objectRequests = map[string]func(a application, key, other, body string) string{
	"put":              func(a application, key, _, body string) string { return a.object(a.root, "PUT", key, body) },
	"get":              func(a application, key, _, _ string) string { return a.object(a.root, "GET", key, "") },
	"head":             func(a application, key, _, _ string) string { return a.object(a.root, "HEAD", key, "") },
	"delete":           func(a application, key, _, _ string) string { return a.object(a.root, "DELETE", key, "") },
	"anonymous put":    func(a application, key, _, body string) string { return a.object("", "PUT", key, body) },
	"anonymous get":    func(a application, key, _, _ string) string { return a.object("", "GET", key, "") },
	"anonymous delete": func(a application, key, _, _ string) string { return a.object("", "DELETE", key, "") },
	"form":             application.postForm,
	"multipart":        application.uploadInParts,
	"batch":            application.uploadBatch,
	"copy": func(a application, key, other, _ string) string {
		source := url.URL{Path: a.bucket + "/" + other} // leaves a plus as it is
		return a.object(a.root, "PUT", key, "", "X-Amz-Copy-Source", source.EscapedPath(), "X-Amz-Metadata-Directive", "REPLACE")
	},
	"abort": func(a application, key, _, _ string) string {
		id, err := a.sdk.NewMultipartUpload(a.ctx, a.bucket, key, minio.PutObjectOptions{})
		must(a.t, err)
		if strings.Contains(key, "//") { // MinIO rejects it as a prefix
			must(a.t, a.sdk.AbortMultipartUpload(a.ctx, a.bucket, key, id))
		} else {
			must(a.t, a.sdk.RemoveIncompleteUpload(a.ctx, a.bucket, key))
		}
		_, err = a.sdk.ListObjectParts(a.ctx, a.bucket, key, id, 0, 1)
		return codeOfSDK(err)
	},
	"tags": func(a application, key, other, body string) string {
		set := a.object(a.root, "PUT", key+"|tagging", fmt.Sprintf("<Tagging><TagSet><Tag><Key>k</Key><Value>%d</Value></Tag></TagSet></Tagging>", len(body)))
		return fmt.Sprint(set, values(a.object(a.root, "GET", other+"|tagging", ""), "Value"))
	},
	"presigned put": func(a application, key, _, body string) string {
		u, err := a.sdk.PresignedPutObject(a.ctx, a.bucket, key, time.Hour)
		must(a.t, err)
		return a.unsigned("PUT", u, "text/plain", strings.NewReader(body))
	},
	"delete several": func(a application, key, other, _ string) string {
		doc := "<Delete><Object><Key>" + key + "</Key></Object><Object><Key>" + other + "</Key></Object></Delete>"
		return a.object(a.root, "POST", "|delete", strings.ReplaceAll(doc, "&", "&amp;"))
	},
	"purge": func(a application, key, _, body string) string {
		key = []string{key, key, "a", "/hr/", "to"}[len(body)%5]
		return codeOfSDK(a.sdk.RemoveObject(a.ctx, a.bucket, key, minio.RemoveObjectOptions{ForceDelete: true}))
	},
	"list by prefix": func(a application, key, _, _ string) string {
		return a.list(url.Values{"list-type": {"2"}, "prefix": {key[:2]}})
	},
	"list after": func(a application, key, _, _ string) string { return a.list(url.Values{"marker": {key}}) },
}

// TestRequestsAtMinIO sends the same object requests to both stores, and compares their buckets after each.
func TestRequestsAtMinIO(t *testing.T) {
	var first, last uint64
	if _, err := fmt.Sscanf(*seeds, "%d-%d", &first, &last); err != nil || last < first {
		t.Fatalf("-seeds is %q: want a range such as 1-200", *seeds)
	}
	theirs, _ := startMinIO(t, scannerOff)
	ours := gateway(t, sourceRoot, "minio")
	both := func(name string, test func(t *testing.T, theirs, ours application)) {
		t.Run(name, func(t *testing.T) { test(t, newApplication(t, theirs, name), newApplication(t, ours, name)) })
	}
	for seed := first; seed <= last; seed++ {
		both(fmt.Sprint("seed-", seed), func(t *testing.T, theirs, ours application) { compareObjectRequests(t, seed, theirs, ours) })
	}
	both("rejected", func(t *testing.T, theirs, ours application) {
		for _, key := range keysThatMinIORejects {
			if want, got := theirs.object(theirs.root, "PUT", key, "x"), ours.object(ours.root, "PUT", key, "x"); want != "failed" || got != "done" {
				t.Errorf("%q: MinIO %s, Ashlar %s", key, want, got)
			}
		}
		if got := values(ours.do("GET", ours.bucket, "").body, "Key"); !slices.Equal(got, slices.Sorted(slices.Values(keysThatMinIORejects))) {
			t.Errorf("Ashlar has %q", got)
		}
	})
	both("watch", func(t *testing.T, theirs, ours application) {
		if want, got := theirs.watch(), ours.watch(); !slices.Equal(want, got) {
			t.Errorf("MinIO  %q\nAshlar %q", want, got)
		}
	})
}

func compareObjectRequests(t *testing.T, seed uint64, theirs, ours application) {
	random, names := rand.New(rand.NewPCG(seed, 87)), keysOf(objectRequests)
	same := func(what string, ask func(application) string) {
		t.Helper()
		if want, got := ask(theirs), ask(ours); want != got {
			t.Fatalf("%s:\nMinIO  %s\nAshlar %s", what, want, got)
		}
	}
	if seed%2 == 0 {
		same("versioning", func(a application) string { return codeOfSDK(a.sdk.EnableVersioning(a.ctx, a.bucket)) })
	}
	for step := range 80 {
		name, key, other := names[random.IntN(len(names))], oddKeys[random.IntN(len(oddKeys))], oddKeys[random.IntN(len(oddKeys))]
		body := strings.Repeat("x", step+1)
		if strings.HasSuffix(key, "/") { // applications only create, read and delete empty folder objects
			name, body = []string{"put", "presigned put", "get", "head", "delete", "delete several"}[random.IntN(6)], ""
		}
		what := fmt.Sprintf("step %d, %s with %q and %q", step, name, key, other)
		same(what, func(a application) string { return objectRequests[name](a, key, other, body) })
		same("after "+what, func(a application) string { return a.list(nil) })
	}
	same("creating the bucket again", func(a application) string {
		return codeOfSDK(a.sdk.MakeBucket(a.ctx, a.bucket, minio.MakeBucketOptions{}))
	})
	same("deleting the bucket", func(a application) string {
		err := a.sdk.RemoveBucketWithOptions(a.ctx, a.bucket, minio.RemoveBucketOptions{ForceDelete: true})
		return codeOfSDK(err) + a.list(nil)
	})
}

// watch returns the events of a few requests.
func (a application) watch() (events []string) {
	ctx, stop := context.WithTimeout(a.ctx, time.Minute)
	defer stop()
	// The SDK signs these names in their order, which is not the sorted one.
	messages := a.sdk.ListenBucketNotification(ctx, a.bucket, "a/", "", []string{"s3:ObjectRemoved:*", "s3:ObjectCreated:*", "s3:BucketCreated:*"})
	for len(messages) == 0 && ctx.Err() == nil {
		a.object(a.root, "PUT", "a/started", "")
		time.Sleep(50 * time.Millisecond)
	}
	requests := []string{"put", "tags", "form", "multipart", "copy", "delete"}
	for _, name := range requests {
		objectRequests[name](a, "/a/ü +b", "a/started", "content")
	}
	for message := range messages {
		must(a.t, message.Err)
		for _, r := range message.Records {
			if o := r.S3.Object; o.Key != "a/started" {
				events = append(events, fmt.Sprintln(r.EventName, r.S3.Bucket.Name, o.Key, o.Size, o.ETag))
			}
		}
		if len(events) == len(requests) {
			return slices.Sorted(slices.Values(events)) // MinIO sends an event after its response
		}
	}
	a.t.Fatalf("%s sent only %q", a.url, events)
	return nil
}
