package importer

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
)

const (
	allowUnlessSecret = `{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::data/*",
		"Condition":{"StringNotEquals":{"s3:ExistingObjectTag/class":"secret"}}}`
	denyDeletingSecret = `{"Effect":"Deny","Principal":"*","Action":"s3:DeleteObjectTagging","Resource":"arn:aws:s3:::data/*",
		"Condition":{"StringEquals":{"s3:ExistingObjectTag/class":"secret"}}}`
)

// uncountedTags returns a source that sends no tag count. The objects about which a run asks first have no tags.
func uncountedTags(t *testing.T) (from, uncounted, to site) {
	from, to = gateway(t, "aws"), gateway(t, "aws")
	from.do("PUT", "data", "")
	for i := range 40 {
		from.put(fmt.Sprint("data/open", i), "x")
	}
	from.put("data/secret", "x", "X-Amz-Tagging", "class=secret")
	return from, through(from, func(r *http.Response) error {
		r.Header.Del("X-Amz-Tagging-Count")
		return nil
	}), to
}

// importBeforeTagging leaves a copy that lacks the tags of its original.
func importBeforeTagging(t *testing.T, from, uncounted, to site) {
	from.do("DELETE", "data/secret|tagging", "")
	wantRun(t, uncounted, to, Options{})
	from.do("PUT", "data/secret|tagging", "<Tagging><TagSet><Tag><Key>class</Key><Value>secret</Value></Tag></TagSet></Tagging>")
}

func TestAConditionOnTagsHoldsBeforeTheFinalRun(t *testing.T) {
	for _, copiedBefore := range []bool{false, true} {
		for _, quick := range []bool{false, true} {
			from, uncounted, to := uncountedTags(t)
			if copiedBefore {
				importBeforeTagging(t, from, uncounted, to)
			}
			from.publish(allowUnlessSecret)
			if copiedBefore {
				to.do("DELETE", "data|publicAccessBlock", "")
			}
			wantRun(t, uncounted, to, Options{Quick: quick})
			if open, secret := to.isPublic("data/open0"), to.isPublic("data/secret"); !open || secret {
				t.Errorf("copied before %t, quick %t: public are the untagged object: %t, and the tagged one: %t", copiedBefore, quick, open, secret)
			}
		}
	}
}

func TestAPolicyWaitsForTheTagsOnWhichItDepends(t *testing.T) {
	from, uncounted, to := uncountedTags(t)
	importBeforeTagging(t, from, uncounted, to)
	from.publish(allowUnlessSecret)
	to.do("DELETE", "data|publicAccessBlock", "")
	_, notices, err := run(t.Context(), through(uncounted, func(r *http.Response) error {
		if asks(r, "tagging") && r.Request.URL.Path == "/data/secret" {
			respond(r, http.StatusForbidden, "<Error><Code>AccessDenied</Code></Error>")
		}
		return nil
	}), to, Options{})
	if said := fmt.Sprint(err, notices); to.isPublic("data/secret") || !strings.Contains(said, "it depends on tags that could not be compared") {
		t.Errorf("the tagged object is public: %t, and the run says %s", to.isPublic("data/secret"), said)
	}
	to.do("DELETE", "data|publicAccessBlock", "")
	wantRun(t, uncounted, to, Options{})
	if !to.isPublic("data/open0") || to.isPublic("data/secret") {
		t.Error("the next run has not installed the policy over the right tags")
	}
}

func TestTagsAreReadForThePolicyOfTheDestination(t *testing.T) {
	from, uncounted, to := uncountedTags(t)
	importBeforeTagging(t, from, uncounted, to)
	to.do("PUT", "data|policy", bucketPolicy(denyDeletingSecret))
	wantRun(t, uncounted, to, Options{}, "changed data/policy: the source has none, and the denials of the destination were kept")
	if tags := to.read("data/secret|tagging"); !strings.Contains(tags, "secret") {
		t.Error("the copy has the tags", tags)
	}
}

func TestAConditionOnTagsIsFoundInAnySpelling(t *testing.T) {
	for name, want := range map[string]bool{"ExistingObjectTag": true, "existingobjecttag": true, `\u0045xistingObjectTag`: true, "RequestObjectTag": false} {
		if doc := bucketPolicy(strings.Replace(allowUnlessSecret, "ExistingObjectTag", name, 1)); testsTags([]byte(doc)) != want {
			t.Errorf("%s: want %t", name, want)
		}
	}
}

// Users' policies can have conditions on tags too, so no copy may lack them.
func TestACopyHasItsTagsWithoutABucketPolicy(t *testing.T) {
	for _, quick := range []bool{false, true} {
		from, uncounted, to := uncountedTags(t)
		core := minio.Core{Client: from.minio()}
		id, err := core.NewMultipartUpload(t.Context(), "data", "parts", minio.PutObjectOptions{UserTags: map[string]string{"class": "secret"}})
		must(t, err)
		part, err := core.PutObjectPart(t.Context(), "data", "parts", id, 1, strings.NewReader("x"), 1, minio.PutObjectPartOptions{})
		must(t, err)
		_, err = core.CompleteMultipartUpload(t.Context(), "data", "parts", id, []minio.CompletePart{{PartNumber: 1, ETag: part.ETag}}, minio.PutObjectOptions{})
		must(t, err)
		wantRun(t, uncounted, to, Options{Quick: quick})
		for _, key := range []string{"secret", "parts"} {
			if tags := to.read("data/" + key + "|tagging"); !strings.Contains(tags, "<Value>secret</Value>") {
				t.Errorf("quick %t: the copy of %s has the tags %s", quick, key, tags)
			}
		}
	}
}

// Amazon S3 omits the count for an object whose tags the key may not read.
func TestAVersionWithHiddenTagsIsNotCopied(t *testing.T) {
	_, uncounted, to := uncountedTags(t)
	_, notices, _ := run(t.Context(), through(uncounted, func(r *http.Response) error {
		r.Header.Set("Server", "AmazonS3")
		if asks(r, "tagging") && r.Request.URL.Path == "/data/secret" {
			respond(r, http.StatusForbidden, "<Error><Code>AccessDenied</Code></Error>")
		}
		return nil
	}), to, Options{})
	if _, _, err := to.try("HEAD", "data/secret", ""); err == nil || !strings.Contains(fmt.Sprint(notices), "the key may not read its tagging") {
		t.Errorf("HEAD of the copy returns %v, and the run says %v", err, notices)
	}
}
