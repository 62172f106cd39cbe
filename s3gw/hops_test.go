package s3gw

import (
	"net/http"
	"strings"
	"testing"
)

// TestProxyWidensNoCondition: the peer, 127.0.0.1, is inside. What it reports counts against it.
func TestProxyWidensNoCondition(t *testing.T) {
	t.Parallel()
	const inside, blocked = `{"aws:SourceIp":["127.0.0.0/8","10.0.0.0/8"]}`, `{"aws:SourceIp":"192.0.2.0/24"}`
	statement := func(effect, condition string) string {
		return `{"Effect":"` + effect + `","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/*","Condition":` + condition + `}`
	}
	const public = `{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/*"},`
	for _, proxy := range []string{"10.9.9.9", "127.0.0.1"} {
		g := startReal(t, "bucket", trust(t, proxy))
		g.do(t, testCall{method: "PUT", target: "/bucket/k", body: "x"}).want(t, 200, "")
		for _, statements := range []string{
			statement("Allow", `{"IpAddress":`+inside+`}`), statement("Allow", `{"IpAddressIfExists":`+inside+`}`), statement("Allow", `{"NotIpAddress":`+blocked+`}`),
			public + statement("Deny", `{"NotIpAddress":`+inside+`}`), public + statement("Deny", `{"IpAddress":`+blocked+`}`),
		} {
			g.do(t, testCall{method: "PUT", target: "/bucket?policy", body: policyOfStatements(statements)}).want(t, 204, "")
			for _, c := range []struct {
				headers fields
				status  int
			}{
				{nil, 200},
				{through("10.0.0.2", "https"), 200},
				{fields{"X-Forwarded-For": "10.0.0.2:99, 10.0.0.3", "X-Real-Ip": "10.0.0.3", "Forwarded": "proto=http"}, 200},
				{through("192.0.2.2", "http"), 403},
				{fields{"X-Forwarded-For": "::ffff:192.0.2.2"}, 403},
				{fields{"X-Real-Ip": "192.0.2.2"}, 403},
				{fields{"Forwarded": `For="192.0.2.2:99"`}, 403},
				{fields{"X-Forwarded-For": "10.0.0.2, 192.0.2.2"}, 403},
				{fields{"X-Forwarded-For": "192.0.2.2, 10.0.0.3"}, 403},
				{fields{"X-Forwarded-For": "192.0.2.2" + strings.Repeat(", 10.0.0.3", 50)}, 403},
				{fields{"X-Forwarded-For": "10.0.0.2", "X-Real-Ip": "192.0.2.2"}, 403},
				{fields{"X-Forwarded-For": "10.0.0.2", "Forwarded": "for=192.0.2.2"}, 403},
				{fields{"X-Forwarded-For": "unknown"}, 403},
				{fields{"Forwarded": "for=_hidden"}, 403},
				{fields{"X-Forwarded-Proto": "https"}, 403},
			} {
				if a := g.visit(t, "GET", "localhost", "/bucket/k", c.headers); a.status != c.status {
					t.Errorf("trusting %s, %v under %s: %d, want %d", proxy, c.headers, statements, a.status, c.status)
				}
			}
		}
	}
}

// TestProxyWidensNoRoute: each kind of policy, and each way to reach an object, counts the proxy's client.
func TestProxyWidensNoRoute(t *testing.T) {
	t.Parallel()
	const inside = `"Condition":{"IpAddress":{"aws:SourceIp":["127.0.0.1","10.0.0.0/8"]}}`
	w := startTown(t, func(o *Options) { o.WebsiteDomains = []string{testWebsites} })
	for _, target := range []string{"/bucket", "/open", "/bucket/k"} {
		w.as(t, rootOfHome, "PUT", target, "").want(t, 200, "")
	}
	w.as(t, rootOfHome, "PUT", "/bucket?website", websiteDocument(indexDocument)).want(t, 200, "")
	w.as(t, rootOfHome, "PUT", "/bucket?policy", policyOfStatements(`{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::bucket/*",`+inside+`}`)).want(t, 204, "")
	limited, unlimited := policyOfStatements(`{"Effect":"Allow","Action":"*","Resource":"*",`+inside+`}`), allow(`"*"`, "*")
	ann, bob, cat := w.user(t, "ann", limited), w.user(t, "bob", allow(`"s3:*"`, "arn:aws:s3:::open/*")), w.user(t, "cat", unlimited)
	session := w.assumeRole(t, cat, w.role(t, "all", unlimited), "Policy", limited)
	guarded := w.api(t, rootOfHome, "CreateRole", "RoleName", "guarded", "AssumeRolePolicyDocument",
		policyOfStatements(`{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":"*"},`+inside+`}`)).wants(t, 200, "").field("Arn")
	// No one policy allows both addresses.
	split := w.user(t, "split", policyOfStatements(`{"Effect":"Allow","Action":"*","Resource":"*","Condition":{"IpAddress":{"aws:SourceIp":"127.0.0.1"}}}`))
	w.api(t, rootOfHome, "PutUserPolicy", "UserName", "split", "PolicyName", "q", "PolicyDocument",
		policyOfStatements(`{"Effect":"Allow","Action":"*","Resource":"*","Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}}`)).wants(t, 200, "")
	const deletion = "<Delete><Object><Key>gone</Key></Object></Delete>"
	asBob := func(method, target, body string, headers fields) answer {
		return w.do(t, testCall{method: method, target: target, body: body, headers: headers, key: bob.key, secret: bob.secret})
	}
	direct := w.http.Transport
	for name, send := range map[string]func() answer{
		"user":         func() answer { return w.as(t, ann, "GET", "/open", "") },
		"two policies": func() answer { return w.as(t, split, "GET", "/open", "") },
		"session":      func() answer { return w.as(t, session, "GET", "/open", "") },
		"IAM":          func() answer { return w.api(t, ann, "ListUsers") },
		"IAM, two":     func() answer { return w.api(t, split, "ListUsers") },
		"trust":        func() answer { return w.api(t, cat, "AssumeRole", "RoleArn", guarded, "RoleSessionName", "work") },
		"website":      func() answer { return w.visit(t, "GET", "bucket."+testWebsites, "/k", nil) },
		"form":         func() answer { return w.postForm(t, bob, "posted") },
		"copy source":  func() answer { return asBob("PUT", "/open/copy", "", fields{"X-Amz-Copy-Source": "/bucket/k"}) },
		"deletion": func() answer {
			return asBob("POST", "/bucket?delete", deletion, fields{"Content-Md5": md5Base64(deletion)})
		},
	} {
		for client, want := range map[string]bool{"10.0.0.2": true, "192.0.2.2": false} {
			w.http.Transport = withHeader{direct, "X-Forwarded-For", client}
			a := send()
			if denied := strings.Contains(a.body, "AccessDenied"); denied == want || want && a.status >= http.StatusMultipleChoices {
				t.Errorf("%s from %s: %d %s", name, client, a.status, a.body)
			}
		}
	}
	w.http.Transport = withHeader{direct, "X-Forwarded-For", "192.0.2.2"}
	if a := w.as(t, ann, "GET", "/open", ""); !strings.Contains(a.body, "through a proxy from 192.0.2.2") {
		t.Errorf("the denial does not name its cause: %s", a.body)
	}
}
