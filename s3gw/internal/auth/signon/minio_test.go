package signon_test

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/auth/signon"
	"ashlar/s3gw/internal/minio/minioadmin"
	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/s3"
)

// likeMinIO returns a site whose user ann has a groups claim.
func likeMinIO(t *testing.T, listed signon.Policies, claim any) *site {
	s := newSite(t)
	cfg := s.config()
	cfg.OIDC.MinIOPolicies, cfg.OIDC.Policies, cfg.OIDC.RedirectURL = true, listed, "https://console.test/oauth_callback"
	s.start(cfg)
	s.service.UseMinIOPolicies(minioadmin.PolicyForSignOn, minioadmin.StoredPolicyName)
	s.claims["groups"] = claim
	return s
}

func (s *site) finish() (signon.Session, error) {
	query := s.authorize(must(s.service.Start(s.t.Context(), "cookie")))
	return s.service.Finish(s.t.Context(), "cookie", query, signon.Terms{Lifetime: time.Hour})
}

func TestAClaimNamesPolicies(t *testing.T) {
	const deny = `{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"s3:PutObject","Resource":"*"}}`
	for _, c := range []struct {
		listed signon.Policies
		claim  any
		want   string
	}{
		{nil, "readonly", "Get"},
		{nil, []string{"staff", "consoleAdmin"}, "GetPut"},
		{nil, "staff, write", "Put"},
		{nil, []string{"readwrite,no-writes"}, "Get"},
		{nil, []string{"WRITE", "ReadWrite", "AdministratorAccess", "", "a/b"}, ""},
		{nil, nil, ""},
		{signon.Policies{"staff": {"readonly"}}, []string{"staff", "readwrite"}, "Get"},
	} {
		s := likeMinIO(t, c.listed, c.claim)
		s.want(s.iam(root, "CreatePolicy", "PolicyName", "no-writes", "PolicyDocument", deny), "<Arn>")
		if got, err := s.finish(); (err == nil) != (c.want != "") {
			t.Errorf("%q: %v", c.claim, err)
		} else if err == nil {
			s.can(c.want, got.Credentials)
		}
	}
}

func TestAListedPolicyThatMcDoesNotKnowDeniesTheSignIn(t *testing.T) {
	for _, name := range []string{"missing", "AdministratorAccess", "WRITE"} {
		s := likeMinIO(t, signon.Policies{"staff": {"readonly", name}}, "staff")
		_, err := s.finish()
		if err == nil || s3.Classify(err).Code != s3.AccessDenied || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAnOwnPolicyDoesNotGrantItsBuiltInNamesake(t *testing.T) {
	s := likeMinIO(t, nil, "AdministratorAccess")
	s.want(s.iam(root, "CreatePolicy", "PolicyName", "AdministratorAccess", "PolicyDocument", allowWrites), "<Arn>")
	if _, err := s.finish(); err == nil {
		t.Error("the user was admitted")
	}
}

func TestAChangedClaimChangesThePolicies(t *testing.T) {
	s := likeMinIO(t, nil, "readwrite")
	all := s.signOn("ann")
	for _, step := range [][2]string{{"readonly", "Get"}, {"staff", "rejected"}} {
		s.with(func() { s.claims["groups"] = step[0] })
		if err := errors.Join(s.pass(checkEvery), s.pass(checkEvery)); err != nil {
			t.Fatal(err)
		}
		s.can(step[1], all...)
	}
}

func TestOnlyAnUnreadableClaimKeepsTheKeys(t *testing.T) {
	for claim, want := range map[string]string{
		"readwrite diagnostics": "GetPut", "a;b": "GetPut", "a,b c": "GetPut",
		"staff": "rejected", "staff, other": "rejected",
	} {
		t.Run(claim, func(t *testing.T) {
			s := likeMinIO(t, nil, "readwrite")
			all := s.signOn("ann")
			s.with(func() { s.claims["groups"] = claim })
			if err := errors.Join(s.pass(checkEvery), s.pass(checkEvery)); err != nil {
				t.Fatal(err)
			}
			s.can("rejected", all...)
			if _, err := s.finish(); err == nil {
				t.Fatal("the user was admitted")
			}
			s.with(func() { s.claims["groups"] = "readwrite" })
			s.signOn("ann")
			s.can(want, all...)
		})
	}
}

func TestTheConsoleServesTheCallbackOfMinIO(t *testing.T) {
	s := likeMinIO(t, nil, "readonly")
	s.want(s.browse("https://console.test/sign-in", nil), `"https://console.test/sign-in/oidc"`)
	page := s.want(s.browse("https://console.test/sign-in/oidc?next=/buckets", nil), url.QueryEscape("/oauth_callback"))
	s.want(s.browse("https://console.test/oauth_callback?"+s.authorize(page).Encode(), nil), "Signed in", "/buckets")
}

func TestUnencryptedNeedsItsKey(t *testing.T) {
	for unencrypted, want := range map[bool]int{false: 2, true: 0} {
		cfg, problems := signon.Config{OIDC: &signon.OIDCConfig{Issuer: "http://id.test", ClientID: "console",
			RedirectURL: "http://console.test/oauth_callback", MinIOPolicies: true, Unencrypted: unencrypted}}, 0
		cfg.Check(func(_ string, errs ...error) {
			if errors.Join(errs...) != nil {
				problems++
			}
		})
		if problems != want {
			t.Errorf("unencrypted = %t: %d problems", unencrypted, problems)
		}
	}
}

func TestARenamedGroupIsNoticedByMcsNameOfItsPolicy(t *testing.T) {
	const shown = "no writes"
	s := likeMinIO(t, signon.Policies{"staff": {"readwrite"}, "limited": {shown}, "other": {"writeonly", "missing"}}, []string{"staff", "limited"})
	s.want(s.iam(root, "CreatePolicy", "PolicyName", minioapi.HashedName(shown, "", minioapi.OtherNameMax),
		"Path", directory.MinIOPathOf(shown), "PolicyDocument", denyPut), "<Arn>")
	all := s.signOn("ann")
	s.can("Get", all...)

	s.with(func() { s.claims["groups"] = []string{"staff", "renamed"} })
	_, err := s.finish()
	s.want(fmt.Sprint(err), "may have been renamed")
	s.want(fmt.Sprint(s.groupsStatus()), "may have been renamed")
	if unused := must(s.users.FindPolicy(t.Context(), s.users.Operator(), "writeonly")); unused != nil {
		t.Error("the search for denials has created a policy")
	}
}
