//go:build integration

package differential

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/tools/identity"
)

var final = identityRun{final: true}

// twoBuckets returns a destination, and identities of which ann reads the bucket one and bob both.
func twoBuckets(t *testing.T) (*site, *identities) {
	s := gateway(t, destinationRoot, "minio")
	s.do("PUT", "one", "")
	s.do("PUT", "two", "")
	return s, &identities{
		policies: map[string]object{"one": policyOf(rule("Allow", "s3:*", "one")), "all": policyOf(rule("Allow", "s3:*", "*"))},
		users:    map[string]*holder{"ann": {policies: []string{"one"}}, "bob": {}},
		groups:   map[string]*holder{"staff": {policies: []string{"all"}, members: []string{"bob"}}},
		accounts: map[string]*account{"app": {parent: "ann"}},
	}
}

func (s *site) giveKey(user, id string) {
	_, err := s.iam().ImportKey(s.t.Context(), user, identity.ImportedKey{ID: id, Secret: s.secretOf(id)})
	must(s.t, err)
}

func (s *site) administer(action string, parameters ...string) {
	s.t.Helper()
	must(s.t, s.iam().Do(s.t.Context(), action, nil, parameters...))
}

func (s *site) wantStatus(key string, ofGET map[string]int) {
	s.t.Helper()
	for target, want := range ofGET {
		if has := s.send(key, request{method: "GET", target: target}).status; has != want {
			s.t.Errorf("GET %q as %s: %d, want %d", target, key, has, want)
		}
	}
}

// access returns which key may list which bucket.
func (s *site) access(keys ...string) (pairs []string) {
	for _, key := range keys {
		for _, name := range []string{"one", "two"} {
			if s.send(key, request{method: "GET", target: name}).status == 200 {
				pairs = append(pairs, key+":"+name)
			}
		}
	}
	return pairs
}

func (s *site) wantAccess(want string) {
	s.t.Helper()
	if has := strings.Join(s.access("ann", "app", "bob", "own"), " "); has != want {
		s.t.Errorf("access is %q, want %q", has, want)
	}
}

// wantLines applies an export after a dry run. Both must print lines with these beginnings.
func (s *site) wantLines(files map[string]object, opt identityRun, want ...string) {
	s.t.Helper()
	path := s.save(s.zipOf(files))
	for _, opt.dryRun = range []bool{true, false} {
		through := s.through(func(action string) bool {
			if opt.dryRun && !strings.HasPrefix(action, "List") && !strings.HasPrefix(action, "Get") {
				s.t.Error("a dry run sent", action)
			}
			return true
		})
		lines, err := through.applyRun(path, opt)
		must(s.t, err)
		if !slices.EqualFunc(lines, want, strings.HasPrefix) {
			s.t.Errorf("dry run %v printed %q, want %q", opt.dryRun, lines, want)
		}
	}
}

// through returns the store behind a proxy that passes the IAM actions for which pass is true.
func (s *site) through(pass func(action string) bool) *site {
	target, _ := url.Parse(s.url)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = client.Transport // each test server that closes would break connections of the default one
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		form, _ := url.ParseQuery(string(body))
		r.Body = io.NopCloser(bytes.NewReader(body))
		if pass(form.Get("Action")) {
			proxy.ServeHTTP(w, r)
		} else {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	s.t.Cleanup(server.Close)
	return &site{t: s.t, url: server.URL, root: s.root}
}

// Each policy changes, and ann and bob exchange theirs. Neither export lets ann list the bucket two, or bob the bucket one.
func TestAnInterruptedRunGivesNothingNew(t *testing.T) {
	t.Parallel()
	for passed, done := 0, false; !done; passed++ {
		s, m := twoBuckets(t)
		m.policies = map[string]object{"a": policyOf(rule("Allow", "s3:*", "one")), "b": policyOf(rule("Allow", "s3:*", "*"), rule("Deny", "s3:*", "one"))}
		m.users["ann"].policies, m.groups["staff"].policies = []string{"a"}, []string{"b"}
		_, err := s.applyRun(s.export(m), final)
		must(t, err)
		m.policies["a"], m.policies["b"] = m.policies["b"], m.policies["a"]
		m.users["ann"].policies, m.groups["staff"].policies = []string{"b"}, []string{"a"}
		m.accounts["app"].parent = "bob"
		writes := 0
		lines, err := s.through(func(action string) bool {
			if !strings.HasPrefix(action, "List") && !strings.HasPrefix(action, "Get") {
				writes++
			}
			return writes <= passed
		}).applyRun(s.export(m), final)
		if done = writes <= passed; done != (err == nil && lines == nil) {
			t.Fatalf("after %d of %d writes: %v %q", passed, writes, err, lines)
		}
		if extra := without(s.access("ann", "bob"), []string{"ann:one", "bob:two"}); len(extra) > 0 {
			t.Fatalf("after %d writes: %s", passed, extra)
		}
		_, err = s.applyRun(s.export(m), final)
		must(t, err)
		s.wantAccess("ann:one app:two bob:two")
	}
}

func TestRevocationAndRemoval(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	s.wantLines(m.files(), identityRun{})
	s.wantAccess("ann:one app:one bob:one bob:two")
	m.users["ann"].disabled, m.groups["staff"].disabled = true, true
	s.wantLines(m.files(), identityRun{})
	s.wantAccess("")
	m.users["ann"].disabled, m.groups["staff"].disabled = false, false
	s.administer("UpdateAccessKey", "UserName", "bob", "AccessKeyId", "bob", "Status", "Inactive")
	s.wantLines(m.files(), identityRun{}, "changed access key bob: it stays inactive")
	s.wantAccess("ann:one app:one")

	s.giveKey("ann", "own")
	s.administer("CreateUser", "UserName", "cid")
	_, err := s.iam().Attach(t.Context(), "all", identity.Whom{User: "cid"}, false)
	must(t, err)
	m.policies["unused"] = m.policies["one"]
	s.wantLines(m.files(), identityRun{}, "changed access key bob")
	m.accounts, m.groups = nil, nil
	delete(m.users, "bob")
	delete(m.policies, "all")
	delete(m.policies, "unused")
	const kept = "changed policy all: the export no longer has it, but it was kept"
	s.wantLines(m.files(), identityRun{}, "changed access key app", "changed access key bob", "changed user bob", "changed group staff", kept, "changed policy unused")
	s.wantAccess("ann:one own:one")
	s.wantLines(m.files(), final, "remove access key app", "remove access key bob", "remove user bob", "remove group staff", kept, "remove policy unused")
	s.wantLines(m.files(), final, kept)

	m.users = nil
	if _, err := s.applyRun(s.export(m), final); err == nil || !strings.Contains(err.Error(), "lacks 1 of the 1 users") {
		t.Errorf("an export without users: %v", err)
	}
	s.wantAccess("ann:one own:one")
	s.wantLines(m.files(), identityRun{final: true, allowRemovals: 1}, "remove access key ann", "changed user ann: the export no longer has it, but it was kept", kept)
	s.wantAccess("")
	if keys, err := s.iam().ListKeys(t.Context(), "ann"); err != nil || !slices.ContainsFunc(keys.Keys, func(k identity.Key) bool { return k.ID == "own" && k.Status == "Active" }) {
		t.Errorf("the administrator's key is gone: %v %v", keys, err)
	}
}

func TestNamesAreStable(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	s.wantLines(m.files(), final)
	m.users["Ann"] = &holder{policies: []string{"all"}}
	const mapped = "changed user Ann: its name is Ann-17239b6e here"
	s.wantLines(m.files(), final, mapped)
	m.accounts = nil
	delete(m.users, "ann")
	s.wantLines(m.files(), final, mapped, "remove access key ann", "remove access key app", "remove user ann")
	s.wantLines(m.files(), final, mapped)
	s.wantStatus("Ann", map[string]int{"two": 200})
}

func TestFailuresArePredicted(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	s.wantLines(m.files(), final)
	s.administer("CreateUser", "UserName", "taken")
	s.giveKey("taken", "own")
	m.policies["all"] = policyOf(rule("Allow", "s3:*", strings.Repeat("x", 50_000)))
	m.users["taken"], m.users["a b"] = &holder{}, &holder{}
	m.accounts["own"], m.accounts["ldap"], m.accounts[destinationRoot] = &account{parent: "ann"}, &account{parent: "uid=x"}, &account{parent: "ann"}
	m.accounts["old"], m.accounts["expired"] = &account{parent: "ann"}, &account{parent: "ann"}
	files := m.files()
	files["group_mappings"]["cn=staff,dc=example"] = object{"policy": "one"}
	for _, id := range []string{"old", "expired"} {
		delete(files["svcaccts"][id].(object), "expiration")
	}
	files["svcaccts"]["expired"].(object)["claims"] = object{"exp": time.Now().Unix() - 1}
	s.wantLines(files, final, "failed service account ldap: it belongs to uid=x", "changed service account old: it never expires", "failed group cn=staff,dc=example: groups of LDAP",
		"failed policy all: the policy is larger", "failed group staff: its policy all", "failed access key a b: ", "changed user a b: its name is",
		"failed access key "+destinationRoot+": the destination has its own", "failed access key own: the destination has its own",
		"failed user bob: its group staff was not imported; the user is suspended", "failed user taken: the destination has its own")
	s.wantAccess("ann:one app:one")
	s.wantStatus("expired", map[string]int{"one": 403})
}

// Version 3 translated policies into AWS's rules, left out the members of a disabled group, and did not mark keys.
func TestIdentitiesOfVersion3(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	s.administer("CreatePolicy", "PolicyName", "one", "Path", "/minio/", "PolicyDocument", jsonOf(policyOf(rule("Allow", "s3:*", "*"))))
	s.administer("CreateGroup", "GroupName", "staff", "Path", "/minio/")
	for _, name := range []string{"ann", "bob", "gone"} {
		s.administer("CreateUser", "UserName", name, "Path", "/minio/")
		_, err := s.iam().Attach(t.Context(), "one", identity.Whom{User: name}, false)
		must(t, err)
		s.giveKey(name, name)
	}
	s.giveKey("ann", "app")
	s.giveKey("ann", "own")
	m.users["bob"].policies, m.groups["staff"].disabled = []string{"one"}, true
	s.wantLines(m.files(), s.accepting(m, final), "changed access key own: deactivated", "remove access key gone", "remove user gone")
	s.wantAccess("ann:one app:one")
	s.wantStatus("ann", map[string]int{"": 200})
	m.accounts = nil
	s.wantLines(m.files(), final, "remove access key app")
}

// Version 3 recorded no source, so its policy could be the administrator's. It must neither be removed nor open new objects.
func TestBucketPolicyOfVersion3(t *testing.T) {
	t.Parallel()
	from, to := gateway(t, sourceRoot, "minio"), gateway(t, destinationRoot, "minio")
	for _, s := range []*site{from, to} {
		s.do("PUT", "web", "")
	}
	from.do("PUT", "web/x", "private")
	to.do("PUT", "web|policy", `{"Statement":[{"Effect":"Allow","Principal":{"AWS":["*"]},"Action":["s3:GetObject","s3:GetObjectVersion"],"Resource":["arn:aws:s3:::web/*"]}],"Version":"2012-10-17"}`)
	if notices, ok := runImport(from, to); ok || !strings.Contains(fmt.Sprint(notices), "delete that policy first") {
		t.Fatal(notices)
	}
	to.wantStatus(to.root, map[string]int{"web/x": 404, "web|policy": 200})
	to.do("DELETE", "web|policy", "")
	if notices, ok := runImport(from, to); !ok {
		t.Fatal(notices)
	}
	to.wantStatus("", map[string]int{"web/x": 403})
	to.wantStatus(to.root, map[string]int{"web/x": 200})
}
