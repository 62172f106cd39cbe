package s3gw

import (
	"strings"
	"testing"
)

func allowAsMinIO(actions, resource string) string {
	return `{"Version":"MinIO","Statement":[{"Effect":"Allow","Action":` + actions + `,"Resource":"` + resource + `"}]}`
}

func TestDenialCoversWhatMinIODerivesFromTheAction(t *testing.T) {
	w, _ := deniedTown(t)
	w.as(t, rootOfHome, "PUT", "/bucket/key", "x").want(t, 200, "")
	bob := w.user(t, "bob", allowAsMinIO(`["s3:GetObject","s3:ListBucket","s3:DeleteObject"]`, "arn:aws:s3:::bucket/*"))
	for _, c := range []struct{ action, method, target string }{
		{"s3:GetObject", "GET", "/bucket/key?versionId=null"},
		{"s3:ListBucket", "GET", "/bucket?versions"},
		{"s3:DeleteObject", "DELETE", "/bucket/key?versionId=null"},
	} {
		for _, denied := range []string{c.action, "s3:PutObject"} {
			w.setBucketPolicy(t, strings.Replace(denyTo(denied, bucketAndObjects), "user/ann", "user/bob", 1))
			if a := w.as(t, bob, c.method, c.target, ""); (a.status == 403) != (denied == c.action) {
				t.Errorf("%s %s with a denial of %s: %d", c.method, c.target, denied, a.status)
			}
		}
	}
}

func TestMinIOsPutBucketPolicyLeavesThePublicAccessBlock(t *testing.T) {
	w, _ := deniedTown(t)
	bob := w.user(t, "bob", allowAsMinIO(`"s3:PutBucketPolicy"`, "arn:aws:s3:::bucket"))
	if a := w.as(t, bob, "DELETE", "/bucket?publicAccessBlock", ""); a.status != 403 {
		t.Errorf("bob removes the block: %d", a.status)
	}
	w.as(t, w.user(t, "eve", allowAsMinIO(`"s3:*"`, "arn:aws:s3:::bucket")), "DELETE", "/bucket?publicAccessBlock", "").want(t, 204, "")
}

func TestAPathAloneGivesNoOtherName(t *testing.T) {
	w, _ := deniedTown(t)
	for name, path := range map[string]string{"bob": "/minio/ann/", "eve": "/minio/%2A/"} {
		who := w.user(t, name, allowAsMinIO(`"s3:PutObject"`, "arn:aws:s3:::bucket/${aws:username}/*"))
		w.api(t, rootOfHome, "UpdateUser", "UserName", name, "NewPath", path).wants(t, 200, "")
		if a := w.as(t, who, "PUT", "/bucket/ann/key", "x"); a.status != 403 {
			t.Errorf("%s writes under ann's prefix: %d", name, a.status)
		}
		w.as(t, who, "PUT", "/bucket/"+name+"/key", "x").want(t, 200, "")
	}
}
