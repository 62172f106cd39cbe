package signon_test

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"ashlar/s3gw/internal/auth/signon"
)

// report takes the browser to the console, as a provider does, and pastes that address.
func (i *issuer) report(refresh bool) signon.Report {
	return must(i.service.TestOIDC(i.t.Context(), refresh, func(page string) (string, error) {
		back := i.cfg.OIDC.RedirectURL + "?" + i.authorize(page).Encode()
		i.want(i.browse(back, nil), "paste the address")
		return back + "\r\n", nil
	}))
}

func TestOIDCReportChangesNothing(t *testing.T) {
	for name, p := range products {
		t.Run(name, func(t *testing.T) {
			i := newProduct(t, name)
			r := i.report(true)
			if r.User != p.user || !slices.Equal(r.Policies, []string{"AmazonS3ReadOnlyAccess"}) || r.Problem != "" || r.Warnings != nil || r.Received["sub"] == nil {
				t.Errorf("%+v", r)
			}
			if strings.Contains(i.iam(root, "ListUsers"), "<UserId>") {
				t.Error("the test has created a user")
			}
			key := i.newKey()
			i.report(false)
			i.checks(7)
			i.is("Active", key)
		})
	}
}

func TestOIDCReportNamesTheCause(t *testing.T) {
	for want, change := range map[string]func(*issuer){
		"issues no refresh token":   func(i *issuer) { i.offline = func(url.Values) bool { return false } },
		"the periodic check fails":  func(i *issuer) { i.failure = &response{400, "unsupported_grant_type", ""} },
		"no user name in the claim": func(i *issuer) { delete(i.token, "preferred_username") },
		`groups:[{"name":"staff"}]`: func(i *issuer) { i.token["groups"] = []any{object{"name": "staff"}} },
		"unsupported form":          func(i *issuer) { i.token["groups"] = "staff,other" },
		"no group is listed":        func(i *issuer) { i.token["groups"] = []string{"other"} },
		"unlike the sign-in": func(i *issuer) {
			i.intercept = func(w http.ResponseWriter, redeem redeemer) {
				i.with(func() { delete(i.token, "groups") })
				redeem(w)
			}
		},
	} {
		i := newStandard(t, standard)
		i.with(func() { change(i) })
		i.want(fmt.Sprintf("%+v", i.report(true)), want)
	}
	i := newStandard(t, standard)
	for _, pasted := range []string{"", "%", "https://console.example.com/sign-in/callback?code=c&state=test.older"} {
		_, err := i.service.TestOIDC(t.Context(), false, func(string) (string, error) { return pasted, nil })
		i.want(fmt.Sprint(err), "paste the whole address")
	}
}
