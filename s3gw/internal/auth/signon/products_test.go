package signon_test

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"

	"ashlar/s3gw/internal/auth/signon"
)

const (
	providersPage = "reference/sign-on-providers.md"
	zitadelRoles  = "urn:zitadel:iam:org:project:roles"
)

func scopes(names ...string) object {
	return object{"scopes_supported": append(names, "openid", "profile", "email")}
}

func asksOffline(q url.Values) bool {
	return slices.Contains(strings.Fields(q.Get("scope")), "offline_access")
}

func invalidGrant(description string) response { return response{400, "invalid_grant", description} }

// standard follows OpenID Connect Core to the letter.
var standard = product{token: object{"preferred_username": "ann", "groups": []string{"staff"}}, rotates: true, revoked: invalidGrant(""),
	offline: func(q url.Values) bool { return asksOffline(q) && q.Get("prompt") == "consent" }}

func newStandard(t *testing.T, p product) *issuer {
	cfg := fromManual(t, "tasks/sign-on.md", "OpenID Connect")
	cfg.OIDC.Policies["staff"] = []string{"AmazonS3ReadOnlyAccess"} // without the policy that the reader writes
	return newIssuer(t, p, cfg)
}

// products are those of the manual, with the status that each error of a refresh leads to.
var products = map[string]struct {
	product
	user   string
	errors map[response]string
}{
	"Keycloak": {product{discovery: scopes("offline_access", "roles"), offline: asksOffline, rotates: true, revoked: invalidGrant("Offline user session not found"),
		token: object{"preferred_username": "ann", "groups": []string{"/staff", "/other/team"}}},
		"ann", map[response]string{invalidGrant("User disabled"): "Removed", invalidGrant("Offline session not active"): "Unconfirmed",
			invalidGrant("Token is not active"): "Unconfirmed", invalidGrant("Maximum allowed refresh token reuse exceeded"): "Unconfirmed",
			invalidGrant("Invalid refresh token. Token client and authorized client don't match"): "Unconfirmed",
			{401, "unauthorized_client", "Invalid client or Invalid client credentials"}:          "Active"}},
	"Entra ID": {product{discovery: object{"scopes_supported": []string{"openid", "profile", "email", "offline_access"}, "cloud_instance_name": "microsoftonline.com"},
		offline: func(q url.Values) bool { return asksOffline(q) && !q.Has("prompt") }, revoked: invalidGrant("AADSTS70008: The refresh token has expired."),
		token: object{"preferred_username": "ann@example.com", "email": "ann@example.com", "roles": []string{"staff"}}},
		"ann@example.com", map[response]string{invalidGrant("AADSTS50057: disabled"): "Removed", invalidGrant("AADSTS500341: deleted"): "Removed", invalidGrant("AADSTS50105: not assigned"): "Removed",
			invalidGrant("AADSTS700082: inactivity"): "Unconfirmed", invalidGrant("AADSTS50173: new password"): "Unconfirmed",
			{400, "interaction_required", "AADSTS50076: second factor"}: "Unconfirmed", {401, "invalid_client", "AADSTS7000222: the secret has expired"}: "Active",
			{400, "invalid_request", "AADSTS90002: no such tenant"}: "Active"}},
	"Google": {product{discovery: scopes(), revoked: invalidGrant("Token has been expired or revoked."),
		offline: func(q url.Values) bool {
			return q.Get("access_type") == "offline" && q.Get("prompt") == "consent" && !asksOffline(q)
		},
		token: object{"email": "ann@example.com", "email_verified": true, "hd": "example.com"}},
		"ann@example.com", map[response]string{invalidGrant("Account has been deleted"): "Removed", {401, "deleted_client", ""}: "Active"}},
	"Okta": {product{discovery: scopes("offline_access", "groups"), offline: asksOffline, rotates: true, revoked: invalidGrant("The refresh token is invalid or expired."),
		token: object{"preferred_username": "ann@example.com"}, userInfo: object{"groups": []string{"Everyone", "staff"}}},
		"ann@example.com", map[response]string{{429, "", ""}: "Active"}},
	"Authentik": {product{discovery: scopes("offline_access"), offline: standard.offline, rotates: true, revoked: invalidGrant("The provided authorization grant or refresh token is invalid, expired, revoked"),
		token: object{"preferred_username": "ann", "email": "ann@example.com", "email_verified": false, "groups": []string{"authentik Admins", "staff"}}},
		"ann", map[response]string{{400, "invalid_scope", ""}: "Active"}},
	"Zitadel": {product{discovery: scopes("offline_access"), offline: asksOffline, rotates: true, revoked: response{400, "invalid_request", "Errors.OIDCSession.RefreshTokenInvalid"},
		token:    object{"aud": []string{"project", "CLIENT-ID"}, "azp": "CLIENT-ID"},
		userInfo: object{"preferred_username": "ann@example.com", zitadelRoles: object{"staff": object{"1": "example.com"}}}},
		"ann@example.com", map[response]string{{400, "invalid_request", "Errors.User.NotActive"}: "Removed", {400, "invalid_request", "Errors.Internal"}: "Active"}},
	"Dex": {product{discovery: scopes("offline_access", "groups"), offline: asksOffline, rotates: true, replaces: true,
		revoked: response{400, "invalid_request", "Refresh token is invalid or has already been claimed by another client."},
		token:   object{"name": "Ann", "email": "ann@example.com", "email_verified": true, "groups": []string{"staff"}}},
		"ann@example.com", map[response]string{{400, "invalid_request", "Refresh token expired."}: "Unconfirmed", {500, "invalid_request", ""}: "Active"}},
}

func newProduct(t *testing.T, name string) *issuer {
	return newIssuer(t, products[name].product, fromManual(t, providersPage, name))
}

func TestProductsOfTheManual(t *testing.T) {
	for name, p := range products {
		t.Run(name, func(t *testing.T) {
			i := newProduct(t, name)
			key := i.newKey()
			i.want(i.iam(root, "ListUsers"), "<UserName>"+p.user+"<")
			i.checks(7)
			i.is("Active", key)
			i.with(func() { clear(i.valid) })
			i.checks(1)
			i.is("Unconfirmed", key) // the token may only have expired
			i.want(i.stored(), "must sign in again")
			must(i.signIn())
			i.is("Active", key)
		})
		for failure, status := range p.errors {
			t.Run(fmt.Sprint(name, failure), func(t *testing.T) {
				i := newProduct(t, name)
				key := i.newKey()
				i.with(func() { i.failure = &failure })
				if err := i.pass(checkEvery); (err != nil) != (status == "Active") {
					t.Errorf("the check gives %v", err)
				}
				i.is(status, key)
				if status == "Removed" {
					i.want(i.stored(), "ashlar:RevokeSignOnUser")
				} else {
					i.pass(revokeWithin)
					i.is("Unconfirmed", key)
					must(i.signIn())
					i.is("Active", key)
				}
			})
		}
	}
}

func TestFormsOfGroups(t *testing.T) {
	many := []string{"staff"}
	for n := range 3000 {
		many = append(many, fmt.Sprint("one of many groups, ", n))
	}
	role := func(name string) object { return object{name: object{"1": "example.com"}} }
	groups := func(value any) object { return object{"groups": value} }
	const unsupported = "unsupported form"
	for name, c := range map[string]struct {
		claims         object
		status, reason string
	}{
		"many":                {groups(many), "Active", ""},
		"one name":            {groups("staff"), "Active", ""},
		"roles":               {groups(role("staff")), "Active", ""},
		"list of roles":       {groups([]any{role("other"), role("staff")}), "Active", ""},
		"beside an object":    {groups([]any{"staff", object{"id": 1}}), "Active", ""},
		"empty":               {groups([]string{}), "Removed", "None of your groups"},
		"others":              {groups([]any{"other", 7}), "Removed", "None of your groups"},
		"another name":        {groups("other"), "Removed", "None of your groups"},
		"other roles":         {groups(role("other")), "Removed", "None of your groups"},
		"missing":             {nil, "Unconfirmed", `no claim "groups"`},
		"overage":             {object{"_claim_names": object{"groups": "src1"}}, "Unconfirmed", "too many groups"},
		"hasgroups":           {object{"hasgroups": true}, "Unconfirmed", "too many groups"},
		"objects":             {groups([]any{object{"name": "staff"}}), "Unconfirmed", unsupported},
		"object of lists":     {groups(object{"roles": []string{"staff"}}), "Unconfirmed", unsupported},
		"object of clients":   {groups(object{"ashlar": object{"roles": []string{"staff"}}}), "Unconfirmed", unsupported},
		"nested list":         {groups([]any{[]string{"staff"}}), "Unconfirmed", unsupported},
		"separated by commas": {groups("other,staff"), "Unconfirmed", unsupported},
		"JSON in a string":    {groups(`["staff"]`), "Unconfirmed", unsupported},
		"true":                {groups(true), "Unconfirmed", unsupported},
	} {
		for _, event := range []string{"check", "sign-in"} {
			t.Run(name+"/"+event, func(t *testing.T) {
				i := newStandard(t, standard)
				key := i.newKey()
				i.with(func() { delete(i.token, "groups"); maps.Copy(i.token, c.claims) })
				if event == "sign-in" {
					if _, err := i.signIn(); (err == nil) != (c.status == "Active") || !strings.Contains(fmt.Sprint(err), c.reason) {
						t.Errorf("the sign-in gives %v", err)
					}
				}
				i.checks(2)
				i.is(c.status, key)
				if c.status == "Unconfirmed" {
					i.want(i.stored(), strings.Split(c.reason, `"`)[0])
					i.with(func() { i.token = standard.token })
					i.checks(1)
					i.is("Active", key)
				}
			})
		}
	}
}

func TestProviderThatOmitsEmptyGroups(t *testing.T) {
	for name, claim := range map[string]string{"Keycloak": "groups", "Entra ID": "roles"} {
		for change, c := range map[string]struct {
			claims object
			status string
		}{
			"leaver":       {nil, "Removed"},
			"overage":      {object{"_claim_names": object{claim: "src1"}}, "Unconfirmed"},
			"another form": {object{claim: true}, "Unconfirmed"},
			"lost scope":   {object{"preferred_username": nil}, "Unconfirmed"},
		} {
			t.Run(name+"/"+change, func(t *testing.T) {
				i := newProduct(t, name)
				key := i.newKey()
				i.with(func() { delete(i.token, claim); maps.Copy(i.token, c.claims) })
				i.checks(1)
				i.is(c.status, key)
				i.with(func() { i.token = products[name].token })
				i.checks(1)
				if c.status == "Removed" {
					i.can("rejected", key)
				} else {
					i.is("Active", key)
				}
			})
		}
	}
}

func TestEmailAddresses(t *testing.T) {
	const address, unverified = "ann@example.com", "has not verified the email address"
	for name, c := range map[string]struct {
		token, userInfo object
		allow           bool
		want            string
	}{
		"verified":                {token: object{"email": address, "email_verified": true}},
		"as a string":             {token: object{"email": address, "email_verified": "true"}},
		"by Entra ID":             {token: object{"email": address, "xms_edov": true}},
		"by UserInfo":             {token: object{"email": address}, userInfo: object{"email": address, "email_verified": true}},
		"only in UserInfo":        {userInfo: object{"email": address, "email_verified": true}},
		"allowed":                 {token: object{"email": address, "email_verified": false}, allow: true},
		"false":                   {token: object{"email": address, "email_verified": false}, want: unverified},
		"missing":                 {token: object{"email": address}, want: unverified},
		"another one is verified": {token: object{"email": address}, userInfo: object{"email": "other@example.com", "email_verified": true}, want: unverified},
		"no address":              {want: `claim "email"`},
	} {
		for _, use := range []string{"name", "groups"} {
			t.Run(name+"/"+use, func(t *testing.T) {
				i := newStandard(t, standard)
				i.cfg.OIDC.AllowUnverifiedEmail = c.allow
				if use == "name" {
					i.cfg.OIDC.UsernameClaim = "email"
				} else {
					i.cfg.OIDC.GroupsClaim, i.cfg.OIDC.Policies = "email", signon.Policies{address: {"AmazonS3ReadOnlyAccess"}}
				}
				i.start(i.cfg)
				i.with(func() { maps.Copy(i.token, c.token); i.product.userInfo = c.userInfo })
				if _, err := i.signIn(); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
					t.Errorf("got %v, want %q", err, c.want)
				}
			})
		}
	}
}

func TestNameFollowsTheProvider(t *testing.T) {
	i := newProduct(t, "Google")
	key := i.newKey()
	for _, step := range []struct {
		address  string
		verified bool
		want     string
	}{{"new@example.com", false, "ann@example.com"}, {"new@example.com", true, "new@example.com"}, {"", true, "new@example.com"}, {"o'neill@example.com", true, "o_neill@"}} {
		i.with(func() { i.token["email"], i.token["email_verified"] = step.address, step.verified })
		i.checks(2)
		i.is("Active", key)
		i.want(i.iam(root, "ListUsers"), "<UserName>"+step.want)
	}
}

func TestMissingRefreshTokenIsShown(t *testing.T) {
	i := newStandard(t, standard)
	i.cfg.OIDC.Parameters = map[string]string{"prompt": ""}
	i.start(i.cfg)
	key := i.newKey()
	i.want(i.browse(signon.CallbackPath+"?"+i.authorize(i.browse("/sign-in/oidc", nil)).Encode(), nil), "Signed in")
	i.want(i.browse("/keys", nil), "no refresh token")
	i.checks(7)
	i.is("Unconfirmed", key)
	i.want(i.iam(root, "ListAccessKeys", "UserName", "ann"), "<NoRefreshToken>")
}

func TestSettingsThatCannotWork(t *testing.T) {
	for want, change := range map[string]func(*signon.OIDCConfig){
		"TENANT-ID":  func(c *signon.OIDCConfig) { c.Issuer = "https://login.microsoftonline.com/common/v2.0" },
		"parameters": func(c *signon.OIDCConfig) { c.Parameters = map[string]string{"state": "fixed"} },
	} {
		cfg, got := fromManual(t, providersPage, "Entra ID"), ""
		change(cfg.OIDC)
		cfg.Check(func(key string, errs ...error) {
			if err := errors.Join(errs...); err != nil {
				got += key + ": " + err.Error()
			}
		})
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
