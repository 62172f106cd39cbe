//go:build integration

package differential

import (
	"fmt"
	"strings"
	"testing"

	"ashlar/tools/internal/importer/minioiam"
)

// rulesSite fills a store, and returns identities for it. Each user has the policy of its name.
func rulesSite(s *site) *identities {
	for _, name := range strings.Fields("app secret home web web-logs") {
		s.do("PUT", name, "")
	}
	s.do("PUT", "app|versioning", versioning("Enabled"))
	s.do("PUT", "vault", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	s.do("PUT", "vault/x", "x", "X-Amz-Object-Lock-Legal-Hold", "ON", "X-Amz-Tagging", "class=open")
	for _, key := range strings.Fields("app/old app/kept secret/x secret/audit-logs home/ann/x home/svc:backup/x web/x web/private/x web-logs/x") {
		s.do("PUT", key, "x", "X-Amz-Tagging", "class=open")
	}
	customers := "app app/*"
	for i := range 100 {
		customers += fmt.Sprintf(" customer-bucket-%03d customer-bucket-%03[1]d/*", i)
	}
	read := rule("Allow", "s3:GetObject", "*")
	m := &identities{users: map[string]*holder{}, policies: map[string]object{
		"app":        policyOf(rule("Allow", "s3:GetObject s3:PutObject s3:DeleteObject", "app/*"), rule("Allow", "s3:ListBucket", "app")),
		"reader":     policyOf(rule("Allow", "s3:GetObject s3:GetBucketLocation", "*")),
		"member":     policyOf(read),
		"ann":        policyOf(rule("Allow", "s3:GetObject", "app/*")),
		"Ann":        policyOf(rule("Allow", "s3:GetObject", "web/${aws:username}* secret/*")),
		"svc:backup": policyOf(rule("Allow", "s3:GetObject", "home/${aws:username}/*")),
		"logs":       policyOf(rule("Allow", "s3:GetObject", "*-logs/*")),
		"purger":     policyOf(rule("Allow", "s3:DeleteObjectVersion", "app/*")),
		"keeper":     policyOf(rule("Allow", "s3:*", "app/*"), rule("Deny", "s3:DeleteObjectVersion", "app/*")),
		"referer":    policyOf(read, rule("Deny", "s3:GetObject", "secret/*", "StringEquals", "aws:Referer", "")),
		"slash":      policyOf(rule("Allow", "s3:ListBucket", "*"), rule("Deny", "s3:ListBucket", "secret/")),
		"tags":       policyOf(rule("Allow", "s3:GetObject", "*", "StringEquals", "s3:ExistingObjectTag/Class", "open")),
		"auditor":    policyOf(rule("Allow", "s3:*", "*"), rule("Deny", "s3:*", "*", "StringNotEquals", "s3:ExistingObjectTag/class", "open")),
		"lister":     policyOf(rule("Allow", "s3:*", "app/*", "StringLike", "s3:prefix", "pub/*")),
		"no-lister":  policyOf(read, rule("Deny", "s3:*", "app/*", "StringLike", "s3:prefix", "pub/*")),
		"large":      policyOf(rule("Allow", "s3:*", customers)),
	}}
	for name := range m.policies {
		m.users[name] = &holder{policies: []string{name}}
	}
	m.groups = map[string]*holder{"suspended": {members: []string{"member"}, disabled: true}}
	m.users["eleven"] = &holder{}
	for i := range 11 {
		name := fmt.Sprint("team/", i, " x")
		resource, groupPolicy := "none", name
		if i == 9 {
			resource, groupPolicy = "secret/*", "logs"
		}
		m.policies[name] = policyOf(rule("Allow", "s3:GetObject", resource))
		m.users["eleven"].policies = append(m.users["eleven"].policies, name)
		m.groups["Group "+fmt.Sprint(i)] = &holder{members: []string{"eleven"}, policies: []string{groupPolicy}}
	}
	m.accounts = map[string]*account{"inherits": {"app", object{"Version": "", "Statement": nil}}, "nothing": {"app", policyOf([]object{}...)},
		"limited": {"app", policyOf(read)}, "of-root": {parent: sourceRoot}, "of-backup": {parent: "svc:backup"}}
	return m
}

// rulesPolicies are the bucket policies of rulesSite, as MinIO has them.
var rulesPolicies = map[string]string{
	"home": forEverybody(rule("Allow", "s3:GetObject", "home/${aws:username}/*")),
	"web": forEverybody(rule("Allow", "s3:GetObject s3:ListBucket", "web web/*"),
		object{"Effect": "Deny", "Principal": object{"AWS": []string{"*", "guest"}}, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::web/private/*"}),
}

// checkRules sends requests on which MinIO's rules and AWS's differ.
func checkRules(s *site) {
	version := func(key string) string { return "app/" + key + "|versionId=" + s.versions("app", key)[0].VersionId }
	for _, c := range []struct {
		key, method, target string
		want                int
		headers             []string
	}{
		{"member", "GET", "app/old", 403, nil},
		{"", "GET", "web/x", 200, nil}, {"", "GET", "web|versions", 200, nil}, {"", "GET", "web/private/x", 403, nil},
		{"reader", "GET", "web/private/x", 200, nil}, {"ann", "GET", "web/x", 403, nil}, {"ann", "GET", "home/ann/x", 403, nil},
		{"logs", "GET", "web-logs/x", 200, nil}, {"logs", "GET", "secret/audit-logs", 403, nil},
		{"purger", "DELETE", version("kept"), 403, nil}, {"keeper", "DELETE", version("kept"), 403, nil}, {"keeper", "GET", "app", 200, nil},
		{"referer", "GET", "secret/x", 403, nil}, {"referer", "GET", "secret/x", 200, []string{"Referer", "https://app.example"}},
		{"slash", "GET", "secret", 403, nil}, {"slash", "GET", "app|versions", 200, nil}, {"tags", "GET", "app/old", 403, nil},
		{"app", "PUT", "app/new", 200, []string{"X-Amz-Tagging", "a=b", "X-Amz-Acl", "private"}},
		{"app", "PUT", "app/copy", 200, []string{"X-Amz-Copy-Source", "/app/old"}}, {"app", "GET", "app/old|tagging", 403, nil},
		{"reader", "GET", version("old"), 200, nil}, {"reader", "GET", "app/missing", 404, nil}, {"slash", "GET", "app/missing", 403, nil},
		{"slash", "GET", "app|acl", 403, nil}, {"slash", "GET", "app|lifecycle", 403, nil}, {"reader", "GET", "app/old|acl", 403, nil},
		{"lister", "GET", "app/pub/missing", 403, nil}, {"no-lister", "GET", "app/pub/missing", 404, nil},
		{"app", "DELETE", version("old"), 204, nil}, {"ann", "GET", "", 403, nil},
		{"inherits", "PUT", "app/new", 200, nil}, {"nothing", "GET", "app/new", 403, nil}, {"of-root", "GET", "secret/x", 200, nil},
		{"limited", "GET", "app/new", 200, nil}, {"limited", "PUT", "app/new", 403, nil}, {"limited", "GET", "secret/x", 403, nil},
		{"Ann", "GET", "secret/x", 200, nil}, {"ann", "GET", "secret/x", 403, nil}, {"large", "GET", "app", 200, nil},
		{"svc:backup", "GET", "home/svc:backup/x", 200, nil}, {"of-backup", "GET", "home/svc:backup/x", 200, nil}, {"svc:backup", "GET", "home/ann/x", 403, nil},
		{"eleven", "GET", "secret/x", 200, nil}, {"eleven", "GET", "web-logs/x", 200, nil},
	} {
		if resp := s.send(c.key, request{c.method, c.target, "", c.headers}); resp.status != c.want {
			s.t.Errorf("%s %s as %q: %d, want %d", c.method, c.target, c.key, resp.status, c.want)
		}
	}
	for key, want := range map[string]string{"app": "[app]", "slash": "[app home vault web web-logs]", "reader": "[app home secret vault web web-logs]"} {
		if has := fmt.Sprint(values(s.send(key, request{method: "GET"}).body, "Name")); has != want {
			s.t.Errorf("%s sees the buckets %s, want %s", key, has, want)
		}
	}
	for key, want := range map[string]string{"reader": "", "of-root": "ON", "auditor": "ON"} {
		if has := s.send(key, request{method: "HEAD", target: "vault/x"}).header.Get("X-Amz-Object-Lock-Legal-Hold"); has != want {
			s.t.Errorf("%s sees the legal hold %q, want %q", key, has, want)
		}
	}
}

func TestRules(t *testing.T) {
	t.Parallel()
	s := gateway(t, destinationRoot, "aws")
	lines, err := s.apply(s.export(rulesSite(s)), minioiam.Options{})
	must(t, err)
	for _, line := range lines {
		if !strings.Contains(line, ": its name is ") && !strings.HasPrefix(line, "changed user tags: CopyObject") &&
			!strings.HasPrefix(line, "changed user auditor: CopyObject") {
			t.Error("unexpected:", line)
		}
	}
	for name, doc := range rulesPolicies {
		translated, _, err := minioiam.BucketPolicy([]byte(doc), name, true)
		must(t, err)
		s.do("DELETE", name+"|publicAccessBlock", "")
		s.do("PUT", name+"|policy", string(translated))
	}
	checkRules(s)

	// A user that was created here keeps AWS's rules.
	doc := jsonOf(policyOf(rule("Allow", "s3:GetObject s3:ListBucket", "app app/*")))
	must(t, s.iam().Do(t.Context(), "CreateUser", nil, "UserName", "own"))
	must(t, s.iam().Do(t.Context(), "PutUserPolicy", nil, "UserName", "own", "PolicyName", "p", "PolicyDocument", doc))
	s.giveKey("own", "own")
	s.wantStatus("own", map[string]int{"app": 200, "": 403, "app|versions": 403})
	// And an administrator's denial holds for an imported user.
	doc = jsonOf(policyOf(rule("Deny", "s3:ListAllMyBuckets s3:ListBucketVersions", "*")))
	must(t, s.iam().Do(t.Context(), "PutUserPolicy", nil, "UserName", "app", "PolicyName", "p", "PolicyDocument", doc))
	s.wantStatus("app", map[string]int{"app": 200, "": 403, "app|versions": 403})
}

// An undo bucket, which ListBuckets hides, is not one of a user's buckets and takes no place in a page.
func TestUndoBucketIsNotCounted(t *testing.T) {
	t.Parallel()
	s := gateway(t, destinationRoot, "aws")
	s.do("PUT", "data", "")
	s.do("PUT", "ashlar-import-undo-1", "")
	_, err := s.apply(s.export(&identities{
		users:    map[string]*holder{"bob": {policies: []string{"others"}}},
		policies: map[string]object{"others": policyOf(rule("Allow", "s3:ListBucket", "*"), rule("Deny", "s3:*", "data/*"))},
	}), minioiam.Options{})
	must(t, err)
	s.wantStatus("bob", map[string]int{"": 403})
	for query, want := range map[string]string{"max-buckets=1": "[data]", "prefix=ashlar-import-undo-": "[ashlar-import-undo-1]"} {
		if has := fmt.Sprint(values(s.send(s.root, request{method: "GET", target: "|" + query}).body, "Name")); has != want {
			t.Errorf("%s lists %s, want %s", query, has, want)
		}
	}
}
