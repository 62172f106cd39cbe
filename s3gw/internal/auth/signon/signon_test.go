package signon_test

import (
	"errors"
	"maps"
	"net/url"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/auth/signon"
)

func withBothProviders(t *testing.T, test func(s *site, user string)) {
	t.Run("oidc", func(t *testing.T) { test(newSite(t), "ann") })
	t.Run("ldap", func(t *testing.T) { test(newSite(t), "bob") })
}

func (s *site) setGroups(groups ...string) {
	s.with(func() {
		s.claims["groups"], s.bob["memberOf"] = groups, nil
		for _, g := range groups {
			s.bob["memberOf"] = append(s.bob["memberOf"], "cn="+g+",dc=test")
		}
	})
}

func TestPermissionsFollowGroups(t *testing.T) {
	withBothProviders(t, func(s *site, user string) {
		all := s.signOn(user)
		for range 10 {
			s.pass(checkEvery)
			s.can("GetPut", all...)
		}
		const write = "arn:aws:iam::000000000001:policy/write"
		s.want(s.iam(root, "DeletePolicy", "PolicyArn", write), "DeleteConflict")
		s.setGroups("readers")
		s.pass(checkEvery)
		s.can("Get", all...)
		s.want(s.iam(root, "DeletePolicy", "PolicyArn", write), "DeletePolicyResponse")

		s.setGroups("other")
		s.pass(checkEvery)
		s.can("rejected", all...)
		s.want(s.iam(root, "ListUsers"), "user/sign-on/"+user, "<Status>Removed")
		s.want(s.iam(root, "ListAccessKeys", "UserName", user), all[1].AccessKey, "<Expiration>")

		s.setGroups("readers")
		s.pass(checkEvery)
		s.can("rejected", all...)
		s.want(s.iam(root, "ListUsers"), "<Status>Active")
		s.want(s.iam(root, "ListAccessKeys", "UserName", user), "<Status>Inactive")
		s.iam(root, "UpdateAccessKey", "UserName", user, "AccessKeyId", all[1].AccessKey, "Status", "Active")
		s.can("rejected", all[0])
		s.can("Get", all[1])
		if rows := s.stored(); strings.Count(rows, "ashlar:UpdateSignOnUser") != 3 || strings.Count(rows, "ashlar:RevokeSignOnUser") != 1 || strings.Count(rows, "the user was removed") != 1 {
			s.t.Errorf("want one audit record for each change: %q", rows)
		}
	})
}

func TestRemovedUsers(t *testing.T) {
	set := func(name, value string) func(*site) { return func(s *site) { s.bob[name] = []string{value} } }
	for name, remove := range map[string]func(*site){
		"ann left":     func(s *site) { s.claims["groups"] = []string{} },
		"ann replaced": func(s *site) { s.claims["sub"] = "3" },
		"bob deleted":  func(s *site) { s.bob = nil },
		"bob replaced": set("entryUUID", "3"), "bob disabled": set("userAccountControl", "514"), "bob expired": set("accountExpires", "132000000000000000"),
		"bob inactive": set("nsAccountLock", "TRUE"), "bob locked": set("pwdAccountLockedTime", "000001010000Z"),
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.with(func() { set("accountExpires", "9223372036854775807")(s); set("userAccountControl", "512")(s) })
			all := s.signOn(name[:3])
			claims, bob := maps.Clone(s.claims), maps.Clone(s.bob)
			s.with(func() { remove(s) })
			if err := s.pass(checkEvery); err != nil {
				t.Fatal(err)
			}
			s.can("rejected", all...)
			s.with(func() { s.claims, s.bob = claims, bob })
			s.can("GetPut", s.signOn(name[:3])...)
			s.can("rejected", all...)
		})
	}
}

func TestOutage(t *testing.T) {
	withBothProviders(t, func(s *site, user string) {
		all := s.signOn(user)
		s.with(func() { s.down = true })
		if s.pass(revokeWithin-time.Second) == nil {
			s.t.Error("the job reports no failure")
		}
		s.can("GetPut", all...)
		s.pass(directory.CacheFor)
		s.can("rejected", all...)
		s.want(s.iam(root, "ListUsers"), "<Status>Unconfirmed")
		s.want(s.browse("/sign-in/oidc", nil), "cannot be used now")
		s.want(s.sts("bob", password), "cannot be used now")
		s.with(func() { s.down = false })
		s.pass(time.Minute)
		s.can("GetPut", all...)
	})
}

func TestKeysExpire(t *testing.T) {
	withBothProviders(t, func(s *site, user string) {
		all := s.signOn(user)
		s.pass(keyLifetime - checkEvery)
		s.can("rejected", all[0])
		s.can("GetPut", all[1])
		before := s.asked()
		s.pass(checkEvery)
		s.can("rejected", all...)
		p := must(s.users.Get(s.t.Context(), s.users.Operator(), directory.User, user))
		if s.asked() != before || p.External.RefreshToken != nil {
			s.t.Error("a user without credentials is still checked")
		}
		if p.Format == 1 {
			s.t.Error("older releases would read the user")
		}
	})
}

func TestChangedIssuer(t *testing.T) {
	s := newSite(t)
	old := s.signOn("ann")
	s.listen(t)
	s.start(s.config())
	before := s.asked()
	s.pass(revokeWithin)
	if s.asked() != before {
		t.Error("the new issuer was asked about a user of the old one")
	}
	s.can("rejected", old...)
	s.want(s.iam(root, "ListAccessKeys", "UserName", "ann"), old[1].AccessKey)
	s.can("GetPut", s.signOn("ann")...)
	s.can("rejected", old...)
}

func TestRefreshTokenSurvivesAFailedCheck(t *testing.T) {
	s := newSite(t)
	cfg := s.config()
	cfg.OIDC.GroupsClaim = "realm_access.roles"
	s.start(cfg)
	info := object{"sub": "1", "realm_access": object{"roles": "writers"}}
	s.with(func() { s.userInfo = info })
	all := s.signOn("ann")
	s.with(func() { s.userInfo = nil })
	if s.pass(checkEvery) == nil {
		t.Fatal("the check did not fail")
	}
	s.with(func() { s.userInfo = info })
	s.pass(revokeWithin)
	s.can("Put", all...)
	rows := s.want(s.stored(), "writers")
	s.with(func() {
		if strings.Contains(rows, s.refreshToken) {
			t.Error("the refresh token is stored unencrypted")
		}
	})
}

func TestLateCheckChangesNothing(t *testing.T) {
	s := newSite(t)
	all := s.signOn("bob")
	was := must(s.users.Get(t.Context(), s.users.Operator(), directory.User, "bob"))
	s.pass(time.Second)
	s.setGroups()
	s.want(s.sts("bob", password), "None of your groups")
	late := directory.Confirmation{Policies: []string{"write"}, Asked: s.now(), ValidFor: time.Hour}
	if err := s.users.Reconfirm(t.Context(), s.users.Operator(), was, late); err != nil {
		t.Fatal(err)
	}
	s.can("rejected", all...)
}

func TestNoLastingCredentials(t *testing.T) {
	s := newSite(t)
	all := s.signOn("bob")
	s.signOn("ann")
	limited := s.credentials(s.sts("bob", password, "Policy",
		`{"Statement":[{"Effect":"Allow","Action":"*","Resource":"*"},{"Effect":"Deny","Action":"s3:Get*","Resource":"*"}]}`))
	s.can("Put", limited)
	s.want(s.iam(limited, "CreateAccessKey"), "AccessDenied")
	s.want(s.iam(all[1], "CreateAccessKey"), "AccessDenied")
	s.want(s.iam(all[0], "CreateAccessKey", "UserName", "ann"), "AccessDenied")
	s.want(s.iam(all[0], "GetSessionToken"), "AccessDenied")
	for _, c := range all {
		s.want(s.iam(c, "AssumeRole", "RoleArn", "r", "RoleSessionName", "bob"), "cannot assume a role")
	}
	const external = "belongs to an identity provider"
	s.want(s.iam(root, "ImportAccessKey", "UserName", "bob", "AccessKeyId", "given", "SecretAccessKey", "12345678"), external)
	s.want(s.iam(root, "UpdateUser", "UserName", "bob", "NewPath", "/"), external)
	s.want(s.iam(root, "AttachUserPolicy", "UserName", "bob", "PolicyArn", "arn:aws:iam::aws:policy/IAMFullAccess"), external)
}

func TestConsoleSession(t *testing.T) {
	withBothProviders(t, func(s *site, user string) {
		s.want(s.browse("/sign-in", nil), `href="https://console.test/sign-in/oidc"`, `action="/sign-in/ldap"`, `id="secret"`)
		if user == "ann" {
			s.want(s.browse(signon.CallbackPath+"?"+s.authorize(s.browse("/sign-in/oidc", nil)).Encode(), nil), "Signed in")
		} else {
			s.browse("/sign-in/ldap", url.Values{"username": {" bob "}, "password": {password}})
		}
		s.want(s.browse("/keys", url.Values{"action": {"CreateAccessKey"}}), `id="secret-key"`, user)
		s.setGroups()
		s.pass(checkEvery)
		if got := s.browse("/keys", nil); got != "/sign-in?next=%2Fkeys" {
			s.t.Fatal(got)
		}
	})
}

func TestRejectedCallbacks(t *testing.T) {
	claims := func(o object) func(*site, url.Values) { return func(s *site, _ url.Values) { maps.Copy(s.claims, o) } }
	param := func(name string) func(*site, url.Values) { return func(_ *site, q url.Values) { q.Set(name, "other") } }
	for want, change := range map[string]func(*site, url.Values){
		"wrong state":                 param("state"),
		"not started in this browser": func(s *site, _ url.Values) { clear(s.cookies) },
		"comes from another issuer":   param("iss"),
		`responded with "other"`:      param("error"),
		"authorization code":          func(s *site, _ url.Values) { s.authorization.Set("code_challenge", "other") },
		"nonce belongs":               claims(object{"nonce": "other"}),
		"its nonce":                   claims(object{"nonce": nil}),
		"another issuer is named":     claims(object{"iss": "https://other.test"}),
		"not for a client id":         claims(object{"aud": "other"}),
		"audience is another":         claims(object{"aud": "other", "azp": "console"}),
		"Token expired":               claims(object{"exp": 1}),
		"about another user":          claims(object{"sub": "3", "groups": nil}),
		"None of your groups":         claims(object{"groups": []string{"Readers"}}),
		"does not exist":              claims(object{"groups": []string{"readers", "typo"}}),
		"username-claim":              claims(object{"preferred_username": "a/*"}),
		"local belongs to another":    claims(object{"preferred_username": "LOCAL"}),
		"bob belongs to another":      claims(object{"preferred_username": "bob"}),
		"bob belongs to another id":   claims(object{"preferred_username": "bob", "sub": "2"}), // its id in the directory
	} {
		t.Run(want, func(t *testing.T) {
			s := newSite(t)
			s.iam(root, "CreateUser", "UserName", "local")
			s.sts("bob", password)
			query := s.authorize(s.browse("/sign-in/oidc", nil))
			s.with(func() { change(s, query) })
			s.want(s.browse(signon.CallbackPath+"?"+query.Encode(), nil), "Not signed in", want)
			if len(s.cookies) > 0 || strings.Count(s.iam(root, "ListUsers"), "<UserId>") != 2 {
				t.Error("there is a session or a new user")
			}
		})
	}
}

func TestRejectedPasswords(t *testing.T) {
	s := newSite(t)
	for _, login := range []string{"", "*", "b*", "bob)(uid=*", `\62ob`, "bob\x00", "\xff", strings.Repeat("b", 257)} {
		s.want(s.sts(login, password), "A user name has")
	}
	s.want(s.sts("bob", ""), "incorrect")
	s.want(s.sts("bob", "\x00"), "incorrect")
	if s.asked() > 0 {
		t.Error("the directory was asked")
	}
	s.want(s.sts("nobody", password), s.want(s.sts("bob", "wrong"), "incorrect"))
	for range 10 {
		s.sts("bob", "wrong")
		s.want(s.browse("/sign-in/ldap", url.Values{"username": {"bob"}, "password": {"wrong"}}), "incorrect")
	}
	s.want(s.sts("bob", password), "Throttling")
	s.want(s.browse("/sign-in/ldap", url.Values{"username": {"bob"}, "password": {password}}), "too many")
	if got := s.browse("/sign-in", url.Values{"key": {root.AccessKey}, "secret": {root.SecretKey}}); got != "/" {
		t.Error(got)
	}
}

func TestSecondServer(t *testing.T) {
	s, broken := newSite(t), newProviders(t)
	broken.with(func() { broken.down = true })
	cfg := s.config()
	cfg.LDAP.URLs = []string{broken.ldapURL, s.ldapURL}
	s.start(cfg)
	s.can("GetPut", s.signOn("bob")...)
	s.signOn("bob")
	if broken.asked() != 1 {
		t.Errorf("the broken server got %d requests", broken.asked())
	}
}

func TestCheck(t *testing.T) {
	for want, change := range map[string]func(*signon.Config){
		"":                      func(c *signon.Config) { c.RevokeWithin = time.Minute },
		"sign-on.revoke-within": func(c *signon.Config) { c.CheckEvery = 1 << 62 },
		"sign-on.check-every":   func(c *signon.Config) { c.CheckEvery = -1 },
		"sign-on.key-lifetime":  func(c *signon.Config) { c.KeyLifetime = 90 },
		"oidc.issuer":           func(c *signon.Config) { c.OIDC.Issuer = "http://id.test" },
		"oidc.client-id":        func(c *signon.Config) { c.OIDC.ClientID = "" },
		"oidc.redirect-url":     func(c *signon.Config) { c.OIDC.RedirectURL = "https://console.test/" },
		"oidc.policies":         func(c *signon.Config) { c.OIDC.Policies = nil },
		"ldap.urls":             func(c *signon.Config) { c.LDAP.URLs = []string{"ldap.test:636"} },
		"ldap.bind-dn":          func(c *signon.Config) { c.LDAP.BindDN = "cn=a" },
		"ldap.user-base":        func(c *signon.Config) { c.LDAP.UserBase = "" },
		"ldap.user-filter":      func(c *signon.Config) { c.LDAP.UserFilter = "(uid=%s)" },
		"ldap.group-filter":     func(c *signon.Config) { c.LDAP.GroupBase, c.LDAP.GroupFilter = "dc=test", "(member={dn}" },
		"ldap.policies":         func(c *signon.Config) { c.LDAP.Policies["admins"] = []string{"write"} },
	} {
		cfg, got := (&providers{issuer: "https://id.test", ldapURL: "ldaps://ldap.test"}).config(), ""
		change(&cfg)
		cfg.Check(func(key string, errs ...error) {
			if errors.Join(errs...) != nil {
				got += key
			}
		})
		if got != want {
			t.Errorf("%q is rejected, want %q", got, want)
		}
	}
}
