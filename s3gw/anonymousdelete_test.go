package s3gw

import (
	"io"
	"net/http/httptest"
	"strings"
	"testing"
)

// A stranger's list of keys is read only if the bucket could let a stranger delete one.
func TestAnonymousDeleteObjectsIsAuthorizedBeforeItsBody(t *testing.T) {
	const doc = "<Delete><Object><Key>open/k</Key></Object></Delete>"
	policy := func(action string) testCall {
		return testCall{method: "PUT", target: "/bucket?policy",
			body: `{"Statement":{"Effect":"Allow","Principal":"*",` + action + `,"Resource":"arn:aws:s3:::bucket/open/*"}}`}
	}
	acl := func(name string) testCall {
		return testCall{method: "PUT", target: "/bucket?acl", headers: map[string]string{"X-Amz-Acl": name}}
	}
	for name, c := range map[string]struct {
		grant   testCall
		deletes bool
	}{
		"private":          {acl("private"), false},
		"readable ACL":     {acl("public-read"), false},
		"readable policy":  {policy(`"Action":"s3:GetObject"`), false},
		"all but deleting": {policy(`"NotAction":"s3:Delete*"`), false},
		"writable ACL":     {acl("public-read-write"), true},
		"writable prefix":  {policy(`"Action":"s3:Del*"`), true},
		"all but reading":  {policy(`"NotAction":"s3:Get*"`), true},
	} {
		g := startReal(t, "bucket", func(o *Options) { o.Credentials, o.ObjectOwnership = cast(t), "ObjectWriter" })
		if a := g.do(t, c.grant); a.status/100 != 2 {
			t.Fatal(name, a.status, a.body)
		}
		r := httptest.NewRequest("POST", "/bucket?delete", strings.NewReader(doc))
		r.Header.Set("Content-Md5", md5Base64(doc))
		w := g.serve(r)
		if c.deletes && !strings.Contains(w.Body.String(), "<Deleted>") || !c.deletes && w.Code != 403 {
			t.Errorf("%s: %d %s", name, w.Code, w.Body)
		}
		r.Body = io.NopCloser(strings.NewReader(strings.Repeat("<", len(doc))))
		if w := g.serve(r); (w.Code == 403) == c.deletes {
			t.Errorf("%s, with a damaged body: %d %s", name, w.Code, w.Body)
		}
	}
}
