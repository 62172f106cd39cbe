//go:build integration

package differential

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/tools/identity"
	"ashlar/tools/internal/importer/importplan"
	"ashlar/tools/internal/importer/minioiam"
)

// stopOf returns the guard that stops a run.
func (s *site) stopOf(files map[string]object, run identityRun) importplan.Stopped {
	s.t.Helper()
	_, err := s.applyRun(s.save(s.zipOf(files)), run)
	guard, ok := errors.AsType[guardError](err)
	if !ok {
		s.t.Fatalf("no guard has stopped the run: %v", err)
	}
	return guard.Stopped
}

// accepting returns a run that accepts the guard which stops it.
func (s *site) accepting(m *identities, run identityRun) identityRun {
	s.t.Helper()
	run.accept = []string{s.stopOf(m.files(), run).Accept}
	return run
}

func (s *site) undoIdentities(kept []importplan.Kept) {
	s.t.Helper()
	var lines []string
	must(s.t, minioiam.New(nil, s.iam(), minioiam.Options{}).Restore(s.t.Context(), identityRun{}.plan(&lines), kept))
	for _, line := range lines {
		if !strings.HasPrefix(line, "restore ") {
			s.t.Error("the undo printed", line)
		}
	}
}

// withSecret returns an export in which a key has another secret than secretOf.
func withSecret(m *identities, file, id string) map[string]object {
	files := m.files()
	files[file][id].(object)["secretKey"] = "another-secret"
	return files
}

func TestIdentitiesOfSeveralSources(t *testing.T) {
	t.Parallel()
	s, first := twoBuckets(t)
	s.wantLines(first.files(), final)
	other := &identities{policies: map[string]object{"one": policyOf(rule("Allow", "s3:*", "two"))},
		users: map[string]*holder{"ann": {policies: []string{"one"}}, "own": {policies: []string{"one"}}}, accounts: map[string]*account{"app": {parent: "own"}}}
	second := identityRun{final: true, source: importplan.NewSource("http://second.example", "second", sourceRoot)}
	for range 2 {
		s.wantLines(withSecret(other, "users", "ann"), second, "changed policy one: its name is one-", "failed user ann: the destination has another source's",
			"failed access key app: the destination has another source's")
		s.wantAccess("ann:one app:one bob:one bob:two own:two")
	}
	third := identityRun{final: true, source: importplan.NewSource("http://third.example", "third", sourceRoot)}
	s.wantLines((&identities{policies: first.policies}).files(), third, "changed policy all: its name is", "changed policy one: its name is one-"+third.source.ID[:8])
	s.wantLines(first.files(), final)
	s.wantAccess("ann:one app:one bob:one bob:two own:two")
}

func TestGuardsOfIdentities(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	renaming := identityRun{Options: minioiam.Options{Rename: map[string]string{"x": "y"}}}
	s.wantLines(m.files(), renaming)
	stranger := &identities{users: map[string]*holder{"ann": {}, "own": {}}}
	if stop := s.stopOf(withSecret(stranger, "users", "ann"), renaming); !strings.Contains(stop.Reason, "lacks 2 of the 2 users") {
		t.Error("another store's export with one shared name:", stop.Reason)
	}
	s.wantLines(m.files(), s.accepting(m, identityRun{}))
	delete(m.users, "bob")
	for _, source := range []importplan.Source{
		importplan.NewSource(firstSource.URL, "first", "another-key"),
		importplan.NewSource("http://unidentified.example", "", "another-key"),
		importplan.NewSource("http://moved.example", "first", "another-key"),
		importplan.NewSource("http://moved.example", "replaced", "another-key"),
	} {
		run := identityRun{source: source}
		accepted := s.accepting(m, run)
		s.stopOf(m.files(), run) // a stop does not disarm the guard
		s.wantLines(m.files(), accepted, "changed access key bob", "changed user bob")
		s.wantLines(m.files(), run, "changed access key bob", "changed user bob")
	}
	separate := identityRun{final: true, source: importplan.NewSource("http://moved.example", "third", "another-key")}
	separate.accept = []string{s.stopOf(stranger.files(), separate).AcceptNew}
	s.wantLines(stranger.files(), separate, "failed user ann")
	s.wantAccess("ann:one app:one")
}

func TestUndoOfIdentities(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(m *identities) map[string]object{
		"user":   func(m *identities) map[string]object { delete(m.users, "bob"); return m.files() },
		"key":    func(m *identities) map[string]object { m.accounts = nil; return m.files() },
		"group":  func(m *identities) map[string]object { m.groups = nil; return m.files() },
		"policy": func(m *identities) map[string]object { delete(m.policies, "one"); return m.files() },
		"status": func(m *identities) map[string]object {
			m.users["ann"].disabled, m.groups["staff"].disabled = true, true
			return m.files()
		},
		"text": func(m *identities) map[string]object { m.policies["all"] = m.policies["one"]; return m.files() },
		"scope": func(m *identities) map[string]object {
			m.accounts["app"].policy = policyOf(rule("Allow", "s3:*", "two"))
			return m.files()
		},
		"secret": func(m *identities) map[string]object { return withSecret(m, "users", "bob") },
		"holder": func(m *identities) map[string]object {
			m.accounts["app"].parent = "bob"
			return withSecret(m, "svcaccts", "app")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const before = "ann:one app:one bob:one bob:two"
			for passed, done := 0, false; !done; passed++ { // the run is interrupted after each write in turn
				s, m := twoBuckets(t)
				s.wantLines(m.files(), final)
				var kept []importplan.Kept
				writes := 0
				_, err := s.through(func(action string) bool {
					if !strings.HasPrefix(action, "List") && !strings.HasPrefix(action, "Get") {
						writes++
					}
					return writes <= passed
				}).applyRun(s.save(s.zipOf(change(m))), identityRun{final: true, kept: &kept})
				if done = writes <= passed; done && (err != nil || strings.Join(s.access("ann", "app", "bob"), " ") == before) {
					t.Fatalf("the final run has changed nothing: %v", err)
				}
				if len(kept) != 1 || strings.Contains(string(kept[0].Document), secretOf("bob")) || strings.Contains(string(kept[0].Document), secretOf("app")) {
					t.Fatalf("kept: %s", kept)
				}
				for range 2 {
					s.undoIdentities(kept)
					s.wantAccess(before)
				}
			}
		})
	}
}

func TestUndoAfterAnOrdinaryRun(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	m.accounts["own"] = &account{parent: "bob"}
	s.wantLines(m.files(), final)
	s.administer("UpdateAccessKey", "UserName", "bob", "AccessKeyId", "own", "Status", "Inactive")
	delete(m.users, "bob")
	delete(m.accounts, "own")
	s.wantLines(m.files(), identityRun{}, "changed access key bob", "changed access key own", "changed user bob")
	var kept []importplan.Kept
	s.wantLines(m.files(), identityRun{final: true, kept: &kept}, "remove access key bob", "remove access key own", "remove user bob")
	s.wantAccess("ann:one app:one")
	s.undoIdentities(kept)
	s.wantAccess("ann:one app:one bob:one bob:two")
}

func TestRemovedIdentitiesAreDeletedLater(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	s.wantLines(m.files(), final)
	m.groups, m.accounts = nil, nil
	delete(m.users, "bob")
	delete(m.policies, "all")
	s.wantLines(m.files(), identityRun{final: true, Options: minioiam.Options{Keep: -time.Hour}},
		"remove access key app", "remove access key bob", "remove user bob", "remove group staff", "remove policy all")
	s.wantLines(m.files(), identityRun{})
	var left struct {
		Users    []string `xml:"ListUsersResult>Users>member>UserName"`
		Groups   []string `xml:"ListGroupsResult>Groups>member>GroupName"`
		Policies []string `xml:"ListPoliciesResult>Policies>member>PolicyName"`
		Keys     []string `xml:"ListAccessKeysResult>AccessKeyMetadata>member>AccessKeyId"`
	}
	for _, call := range [][]string{{"ListUsers"}, {"ListGroups"}, {"ListPolicies", "Scope", "Local"}, {"ListAccessKeys", "UserName", "ann"}} {
		must(t, s.iam().Do(t.Context(), call[0], &left, call[1:]...))
	}
	if names := slices.Concat(left.Users, left.Groups, left.Policies, left.Keys); !slices.Equal(names, []string{"ann", "one", "ann"}) {
		t.Error("left:", names)
	}
}

// Version 4 marked keys, but not with their source.
func TestIdentitiesOfUnknownSource(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	s.administer("CreatePolicy", "PolicyName", "one", "Path", "/minio/", "PolicyDocument", jsonOf(policyOf(rule("Allow", "s3:*", "two"))))
	for _, name := range []string{"ann", "bob", "own"} {
		s.administer("CreateUser", "UserName", name, "Path", "/minio/")
		_, err := s.iam().Attach(t.Context(), "one", identity.Whom{User: name}, false)
		must(t, err)
		_, err = s.iam().ImportKey(t.Context(), name, identity.ImportedKey{ID: name, Secret: secretOf(name), Origin: "minio"})
		must(t, err)
	}
	files := withSecret(m, "users", "bob")
	lines := []string{"extra user own: an older release", "changed policy one: its name is", "failed user bob: the destination has another user of this name, which an older"}
	s.wantLines(files, identityRun{}, lines...)
	s.wantAccess("ann:one app:one bob:two own:two")
	stop := s.stopOf(files, final)
	if !strings.Contains(stop.Reason, "user bob, user own, policy one") {
		t.Error(stop.Reason)
	}
	s.wantLines(files, identityRun{final: true, accept: []string{stop.AcceptNew}}, lines...)
	s.wantAccess("ann:one app:one bob:two own:two")
	var kept []importplan.Kept
	s.wantLines(files, identityRun{final: true, accept: []string{stop.Accept}, kept: &kept}, lines[1], "remove access key own", "remove user own", "remove policy one")
	s.wantAccess("ann:one app:one")
	s.undoIdentities(kept)
	s.wantAccess("ann:one app:one bob:two own:two")
}

func TestLocalUsersUnderLDAP(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	m.accounts["own"] = &account{parent: sourceRoot}
	asking := func(providers *minioiam.Providers, err error) identityRun {
		return identityRun{Options: minioiam.Options{Providers: func(context.Context) (*minioiam.Providers, error) { return providers, err }}}
	}
	dormant := []string{"changed user ann: its imported access keys are inactive", "changed user bob: its imported access keys are inactive"}
	s.wantLines(m.files(), asking(&minioiam.Providers{LDAP: []minioiam.Provider{{}}}, nil), append([]string{"changed LDAP"}, dormant...)...)
	s.wantAccess("own:one own:two")
	s.wantLines(m.files(), asking(nil, errors.New("down")), append([]string{"changed identity providers"}, dormant...)...)
	s.wantAccess("own:one own:two")
	s.wantLines(m.files(), asking(&minioiam.Providers{}, nil))
	s.wantAccess("ann:one app:one bob:one bob:two own:one own:two")
}

func TestReachAndRenamedBuckets(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	m.accounts["own"] = &account{parent: sourceRoot}
	run := identityRun{Options: minioiam.Options{Rename: map[string]string{"one": "two"}}, buckets: map[string]string{"one": "two"}, others: []string{"one", "payroll"}}
	lines, err := s.applyRun(s.export(m), run)
	must(t, err)
	var reach []string
	for _, line := range lines {
		if user, rest, ok := strings.Cut(line, ": it can reach buckets that its import did not bring: payroll."); ok && rest != "" {
			reach = append(reach, strings.TrimPrefix(user, "changed user "))
		}
	}
	if want := slices.Sorted(slices.Values([]string{"bob", sourceRoot})); !slices.Equal(reach, want) {
		t.Errorf("%q, want the users %q", lines, want)
	}
	s.wantAccess("ann:two app:two bob:two own:two")

	lines = nil
	second := identityRun{source: importplan.NewSource("http://second.example", "second", sourceRoot), buckets: map[string]string{"new": "new"}}
	must(t, minioiam.New(nil, s.iam(), minioiam.Options{}).Plan(t.Context(), second.plan(&lines)))
	if len(lines) != 2 || !slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(line, "changed user bob: it can reach") }) {
		t.Errorf("a second source without users: %q", lines)
	}
}

func TestKeptSecretsNeedPermission(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	s.wantLines(m.files(), final)
	s.administer("CreateUser", "UserName", "own")
	s.administer("PutUserPolicy", "UserName", "own", "PolicyName", "self", "PolicyDocument", `{"Statement":{"Effect":"Allow","Action":"iam:*","Resource":"arn:aws:iam::*:user/own"}}`)
	s.giveKey("own", "own")
	until := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	s.administer("ImportAccessKey", "UserName", "ann", "AccessKeyId", "app", "SecretAccessKey", "another-secret", "Replace", "true", "KeepUntil", until)
	own := s.iam()
	own.AccessKey, own.SecretKey = "own", secretOf("own")
	for want, parameters := range map[string][]string{
		"AccessDenied":        {"SecretAccessKey", "chosen-secret", "From", "ann"},
		"EntityAlreadyExists": {"SecretAccessKey", "chosen-secret", "From", "own"},
		"NoSuchEntity":        {"Restore", "true", "KeepUntil", until},
	} {
		err := own.Do(t.Context(), "ImportAccessKey", nil, append(parameters, "AccessKeyId", "app", "Replace", "true")...)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", parameters, err, want)
		}
	}
	if err := own.Do(t.Context(), "GetDryRun", nil, "Operation", "DeleteUser", "UserName", "ann"); err == nil {
		t.Error("a dry run needs no permission")
	}
	s.wantAccess("ann:one bob:one bob:two")
}

func TestFinalRunWithoutUndoReplacesSecrets(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	s.wantLines(withSecret(m, "users", "bob"), final)
	s.wantLines(m.files(), identityRun{final: true, Options: minioiam.Options{Keep: -time.Hour}})
	s.wantAccess("ann:one app:one bob:one bob:two")
}

func TestMarksCannotBeForged(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	s.wantLines(m.files(), final)
	s.administer("CreateGroup", "GroupName", "team")
	s.administer("CreateUser", "UserName", "own")
	s.administer("PutUserPolicy", "UserName", "own", "PolicyName", "edit", "PolicyDocument", `{"Statement":[
		{"Effect":"Allow","Action":["iam:Update*","iam:SetDefault*","iam:List*"],"Resource":"*"},
		{"Effect":"Allow","Action":"iam:CreateUser","Resource":"arn:aws:iam::*:user/team/*"}]}`)
	s.giveKey("own", "own")
	own := s.iam()
	own.AccessKey, own.SecretKey = "own", secretOf("own")
	var listed struct {
		Note string `xml:"ListPoliciesResult>Policies>member>Note"`
		ARN  string `xml:"ListPoliciesResult>Policies>member>Arn"`
	}
	must(t, own.Do(t.Context(), "ListPolicies", &listed, "Scope", "Local"))
	mark := []string{"Origin", "import.0", "Note", listed.Note}
	for action, parameters := range map[string][]string{
		"UpdateUser": {"UserName", "ann"}, "UpdateGroup": {"GroupName", "team"}, "SetDefaultPolicyVersion": {"PolicyArn", listed.ARN, "VersionId", "v1"},
	} {
		if err := own.Do(t.Context(), action, nil, append(parameters, mark...)...); err == nil || !strings.Contains(err.Error(), "iam:Create") {
			t.Errorf("%s: %v", action, err)
		}
	}
	activate := []string{"AccessKeyId", "own", "Status", "Active"}
	must(t, own.Do(t.Context(), "UpdateAccessKey", nil, activate...))
	if err := own.Do(t.Context(), "UpdateAccessKey", nil, append(activate, "Origin", "import.0")...); err == nil || !strings.Contains(err.Error(), "iam:CreateAccessKey") {
		t.Errorf("UpdateAccessKey: %v", err)
	}
	// A copy of the source's record, on a user outside the import's path, must not pass for that source.
	must(t, own.Do(t.Context(), "CreateUser", nil, append(mark, "UserName", "mate", "Path", "/team/")...))
	delete(m.users, "bob")
	s.wantLines(m.files(), identityRun{}, "changed access key bob", "changed user bob")
}
