package signon_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/internal/auth/signon"
)

const bobDN = "uid=bob,dc=test"

// newDirectorySite lets change set up the directory and its table.
func newDirectorySite(t *testing.T, change func(*site, *signon.LDAPConfig)) *site {
	s := newSite(t)
	cfg := s.config()
	s.with(func() { change(s, cfg.LDAP) })
	s.start(cfg)
	return s
}

// keyOf signs in to the directory, and creates an access key.
func (s *site) keyOf(login string) session.Credentials {
	s.t.Helper()
	return s.credentials(s.iam(s.credentials(s.sts(login, password)), "CreateAccessKey"))
}

// check lets the periodic check run, which must not fail.
func (s *site) check() {
	s.t.Helper()
	if err := s.pass(checkEvery); err != nil {
		s.t.Fatal(err)
	}
}

// wantUsers compares the names and states of all users.
func (s *site) wantUsers(want ...string) {
	s.t.Helper()
	var got []string
	for _, p := range must(s.users.ExternalUsers(s.t.Context(), s.users.Operator())) {
		got = append(got, p.Name+" "+p.External.Status(s.now()))
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("the users are %q, want %q", got, want)
	}
}

func TestCheckFollowsTheEntry(t *testing.T) {
	const byUPN, employed = "(|(uid={username})(upn={username}))", "(&(uid={username})(!(type=former)))"
	for name, c := range map[string]struct {
		filter, login string
		change        attributes
		want          string
	}{
		"alias":                 {"", "bob", attributes{"uid": {"alias", "bob"}}, "bob Active"},
		"letter case":           {"", "bob", attributes{"uid": {"BOB"}}, "bob Active"},
		"rename":                {employed, "bob", attributes{"uid": {"rob"}}, "rob Active"},
		"rename of a leaver":    {employed, "bob", attributes{"uid": {"rob"}, "type": {"former"}}, "bob Removed"},
		"rename and lock":       {"", "bob", attributes{"uid": {"rob"}, "nsAccountLock": {"true"}}, "bob Removed"},
		"filter excludes":       {employed, "bob", attributes{"type": {"former"}}, "bob Removed"},
		"suffix":                {byUPN, "bob@old", attributes{"upn": {"bob@new"}}, "bob Active"},
		"suffix, only by UPN":   {"(upn={username})", "bob@old", attributes{"upn": {"bob@new"}}, "bob Active"},
		"suffix in the filter":  {"(upn={username}@old)", "bob", attributes{"upn": {"bob@new"}}, "bob Unconfirmed"},
		"name before a suffix":  {"(upn={username}@old)", "bob", attributes{"upn": {"rob@old"}}, "bob Active"},
		"no attribute to match": {"(upn={username})", "bob@old", attributes{"upn": nil}, "bob Removed"},
	} {
		for _, id := range []attributes{{"entryUUID": {"2"}}, {"nsUniqueId": {"2"}}, {"objectGUID": {"\x00(*)\\\xff0123456789"}}} {
			t.Run(name, func(t *testing.T) {
				s := newDirectorySite(t, func(s *site, cfg *signon.LDAPConfig) {
					cfg.UserFilter, s.bob["upn"], s.bob["entryUUID"] = c.filter, []string{"bob@old"}, nil
					maps.Copy(s.bob, id)
				})
				key := s.keyOf(c.login)
				s.with(func() { maps.Copy(s.bob, c.change) })
				for range 2 {
					s.check()
					s.wantUsers(c.want)
				}
				user, status, _ := strings.Cut(c.want, " ")
				access, keyStatus := "rejected", ">Active"
				switch status {
				case "Active":
					access = "GetPut"
				case "Removed":
					keyStatus = ">Inactive"
				}
				s.can(access, key)
				s.want(s.iam(root, "ListAccessKeys", "UserName", user), keyStatus)
			})
		}
	}
}

func TestAnotherEntryTakesTheLogin(t *testing.T) {
	s := newSite(t)
	key := s.keyOf("bob")
	s.with(func() {
		s.tree.entries = map[string]attributes{"cn=new,dc=test": {"uid": {"bob"}, "entryUUID": {"3"}, "memberOf": s.bob["memberOf"]}}
	})
	s.check()
	s.with(func() { s.bob["uid"] = []string{"rob"} })
	s.check()
	s.can("GetPut", key)
	s.want(s.sts("bob", password), "belongs to another identity, which is now named rob")
	s.wantUsers("rob Active")
}

func TestUnreadableIDRemovesNobody(t *testing.T) {
	s := newSite(t)
	key := s.keyOf("bob")
	s.with(func() { delete(s.bob, "entryUUID") })
	s.want(fmt.Sprint(s.pass(checkEvery)), "no longer shows its id")
	s.can("GetPut", key)
}

func TestMemberUIDMatchesEveryName(t *testing.T) {
	s := newDirectorySite(t, func(s *site, cfg *signon.LDAPConfig) {
		cfg.GroupBase, s.bob["uid"] = "dc=test", []string{"alias", "bob"}
		s.tree.entries = map[string]attributes{"cn=readers,dc=test": {"memberUid": {"bob"}}, "cn=writers,dc=test": {"memberUid": {"alias"}}}
	})
	s.can("GetPut", s.keyOf("alias"), s.keyOf("bob"))
	s.wantUsers("bob Active")
}

// manyGroups puts bob into more groups than the server returns at once.
var manyGroups = map[string]func(*site, *signon.LDAPConfig){
	"size limit": func(s *site, cfg *signon.LDAPConfig) {
		cfg.GroupBase, s.tree.sizeLimit = "dc=test", 3
		cfg.Policies["cn=outside,dc=other"] = []string{"missing"}
		s.tree.entries = map[string]attributes{"cn=outside,dc=other": {"member": {bobDN}}}
		for _, name := range strings.Fields("a b c d readers writers") {
			s.tree.entries["cn="+name+",dc=test"] = attributes{"member": {bobDN}}
		}
	},
	"ranges of memberOf": func(s *site, _ *signon.LDAPConfig) {
		s.tree.valuesLimit, s.bob["memberOf"] = 2, append([]string{"cn=a", "cn=b", "cn=c"}, s.bob["memberOf"]...)
	},
}

// Each request of a check fails in turn, after a rename has made the check take its longest path.
func TestIncompleteResultsRemoveNobody(t *testing.T) {
	for name, setUp := range manyGroups {
		t.Run(name, func(t *testing.T) {
			for n, failed := 1, true; failed; n++ {
				s := newDirectorySite(t, setUp)
				key := s.keyOf("bob")
				s.with(func() { s.bob["uid"], s.tree.failing = []string{"rob"}, s.requests+n })
				if failed = s.pass(checkEvery) != nil; !failed && n < 5 {
					t.Fatalf("the check ignores the failure of request %d", n)
				}
				s.can("GetPut", key)
			}
		})
	}
}

func TestRenamedGroup(t *testing.T) {
	for name, notice := range map[string]func(*site){
		"check":   (*site).check,
		"sign-in": func(s *site) { s.want(s.sts("bob", password), "None of your groups") },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.setGroups("readers")
			key := s.keyOf("bob")
			s.setGroups("renamed")
			s.with(func() { s.tree.gone = []string{"cn=readers,dc=test"} })
			for range 2 {
				notice(s)
				s.can("rejected", key)
				s.wantUsers("bob Unconfirmed")
			}
			if n := strings.Count(s.stored(), "the directory has no group cn=readers"); n != 1 {
				t.Errorf("%d audit records", n)
			}
			s.setGroups("readers")
			s.with(func() { s.tree.gone = []string{"cn=writers,dc=test"} })
			s.check()
			s.can("Get", key)
			s.setGroups()
			notice(s)
			s.wantUsers("bob Removed")
		})
	}
}

func TestGroupListsAFormerName(t *testing.T) {
	for attribute, values := range map[string][2]string{"member": {bobDN, "uid=rob,dc=test"}, "memberUid": {"bob", "rob"}} {
		for after, want := range map[string]string{values[1]: "rob Active", "somebody": "bob Removed"} {
			group := attributes{attribute: {values[0]}}
			s := newDirectorySite(t, func(s *site, cfg *signon.LDAPConfig) {
				cfg.GroupBase, s.tree.entries = "dc=test", map[string]attributes{"cn=readers,dc=test": group}
			})
			s.keyOf("bob")
			s.with(func() { s.bob["uid"], s.tree.bobDN = []string{"rob"}, "uid=rob,dc=test" })
			for range 2 {
				s.check()
				s.wantUsers("bob Unconfirmed")
			}
			s.with(func() { group[attribute] = []string{after} })
			s.check()
			s.wantUsers(want)
		}
	}
}

func TestUnreadableMemberOfRemovesNobody(t *testing.T) {
	group := attributes{"member": {bobDN}}
	s := newDirectorySite(t, func(s *site, _ *signon.LDAPConfig) {
		s.tree.entries = map[string]attributes{"cn=readers,dc=test": group}
	})
	s.keyOf("bob")
	s.with(func() { delete(s.bob, "memberOf") })
	s.check()
	s.wantUsers("bob Unconfirmed")
	s.with(func() { group["member"] = []string{"somebody"} })
	s.check()
	s.wantUsers("bob Removed")
}

func TestSeveralBases(t *testing.T) {
	s := newDirectorySite(t, func(s *site, cfg *signon.LDAPConfig) {
		cfg.UserBase, cfg.GroupBase, s.tree.bobDN = `ou=a\;b,dc=test; ou=b,dc=test;uid=bob,ou=b,dc=test`, "ou=a,dc=test;dc=test", "uid=bob,ou=b,dc=test"
		s.tree.entries = map[string]attributes{"cn=readers,dc=test": {"memberUid": {"bob"}}}
	})
	key := s.keyOf("bob")
	s.with(func() { s.tree.gone = []string{"ou=b,dc=test"} })
	s.want(fmt.Sprint(s.pass(checkEvery)), "No Such Object")
	s.can("Get", key)
	s.with(func() { s.tree.gone, s.tree.bobDN = nil, "uid=bob,ou=c,dc=test" })
	s.check()
	s.wantUsers("bob Removed")

	cfg, rejected := s.config(), ""
	cfg.LDAP.UserBase = "ou=a,dc=test;people"
	cfg.Check(func(_ string, errs ...error) { rejected += fmt.Sprint(errs) })
	s.want(rejected, `"people" is not a distinguished name`)
}

func TestDomainBeforeTheName(t *testing.T) {
	s := newSite(t)
	s.want(s.sts(`ANY\bob`, password), "<SessionToken>")
	s.with(func() { s.bob["msDS-PrincipalName"] = []string{`CORP\bob`} })
	for login, want := range map[string]string{`corp\BOB`: "<SessionToken>", `test\bob`: "<SessionToken>", `OTHER\bob`: "incorrect", `CORP\`: "A user name has", `a\b\bob`: "A user name has"} {
		s.want(s.sts(login, password), want)
	}
	s.check()
	s.wantUsers("bob Active")
}

func TestRejectedSignInNamesThePerson(t *testing.T) {
	s := newSite(t)
	s.with(func() {
		s.bob["uid"], s.bob["pwdAccountLockedTime"] = []string{"bob", "o'b"}, []string{"000001010000Z"}
	})
	for login, want := range map[string]string{"BOB": "bob", "o'b": must(directory.ExternalName("o'b")), "unknown": ""} {
		got, err := s.service.Password(t.Context(), login, password, signon.Terms{})
		s.want(fmt.Sprint(err), "incorrect")
		if got.User != want {
			t.Errorf("%s is recorded as %q", login, got.User)
		}
	}
}

func TestLDAPReport(t *testing.T) {
	s := newDirectorySite(t, manyGroups["size limit"])
	stored := s.stored()
	report := func(login string) string { return fmt.Sprintf("%+v", must(s.service.TestLDAP(t.Context(), login))) }
	s.want(report("BOB"), "dn:["+bobDN, "Subject:2 ", "User:bob ", "Policies:[AmazonS3ReadOnlyAccess write]", "more groups than", "not below group-base", "Problem:}")
	s.want(report("ann"), "matches (uid=ann)")
	s.with(func() {
		s.bob["entryUUID"], s.bob["userAccountControl"], s.tree.gone = nil, []string{"2"}, []string{"cn=writers,dc=test"}
	})
	s.want(report("bob"), "shows no entryUUID", "CN=Writers,DC=test does not exist", "Problem:userAccountControl disables")
	if s.stored() != stored {
		t.Error("the test has stored something")
	}
}
