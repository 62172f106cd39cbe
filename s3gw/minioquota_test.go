package s3gw

import (
	"strings"
	"testing"
)

func TestWhoMayReadAndSetAQuotaWithMC(t *testing.T) {
	statement := func(effect, action, principal string) string {
		return `{"Effect":"` + effect + `",` + principal + `"Action":"` + action + `","Resource":"arn:aws:s3:::bucket"}`
	}
	ofBucket := func(effect, action string) string {
		return policyOfStatements(statement(effect, action, `"Principal":"*",`))
	}
	public := ofBucket("Allow", "s3:ListBucket")
	w, _ := minioTown(t)
	w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
	listing := policyOfStatements(statement("Allow", "s3:ListBucket", ""))
	lister, bare := w.user(t, "lister", listing), w.user(t, "bare", "")
	writer, admin := w.mcUser(t, "writer", "readwrite"), w.mcUser(t, "admin", "consoleAdmin")
	for _, c := range []struct {
		name         string
		who          credential
		bucketPolicy string
		read, set    int
	}{
		{"no policy", bare, "", 403, 403},
		{"listing by AWS's rules", lister, "", 200, 403},
		{"listing by MinIO's rules", writer, "", 403, 403},
		{"a public bucket", bare, public, 200, 403},
		{"a public bucket by MinIO's rules", bare, strings.Replace(public, "2012-10-17", "MinIO", 1), 403, 403},
		{"a public bucket of another account", rootOfOther, public, 403, 403},
		{"an administrator", admin, "", 200, 200},
		{"an administrator who may not list", admin, ofBucket("Deny", "s3:ListBucket"), 403, 403},
		{"an administrator who may not list versions", admin, ofBucket("Deny", "s3:ListBucketVersions"), 200, 403},
	} {
		w.as(t, rootOfHome, "DELETE", "/bucket?policy", "").want(t, 204, "")
		if c.bucketPolicy != "" {
			w.setBucketPolicy(t, c.bucketPolicy)
		}
		read := w.mc(t, c.who, "GET", "get-bucket-quota?bucket=bucket", "")
		set := w.mc(t, c.who, "PUT", "set-bucket-quota?bucket=bucket", `{"size":1000000}`)
		if read.status != c.read || set.status != c.set {
			t.Errorf("%s: got %d and %d, want %d and %d:\n%s\n%s", c.name, read.status, set.status, c.read, c.set, read.body, set.body)
		}
	}
}
