package signon

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/oidc"
	"ashlar/s3gw/s3"
)

// testState begins the state of a test, so that the console leaves its code to the command.
const testState = "test."

var errTestOnly = s3.E(s3.AccessDenied, "This was a test of single sign-on. If you are running `ashlar sign-on test`, paste the address of this page into it. Give the address to nobody else.")

// TestOIDC reports what a sign-in yields. visit has somebody sign in at a page, and returns the
// address that the browser was sent back to. With refresh, a periodic check is tried too.
func (p *Providers) TestOIDC(ctx context.Context, refresh bool, visit func(page string) (string, error)) (Report, error) {
	attempt := attemptOf(rand.Text())
	attempt.State, attempt.Online = testState+attempt.State, !refresh
	page, err := p.oidc.AuthorizationURL(ctx, attempt)
	if err != nil {
		return Report{}, err
	}
	address, err := visit(page)
	if err != nil {
		return Report{}, err
	}
	back, err := url.Parse(strings.TrimSpace(address))
	if err != nil || back.Query().Get("state") != attempt.State || !back.Query().Has("code") && !back.Query().Has("error") {
		return Report{}, fmt.Errorf("that is not the result of this test: paste the whole address that begins with %s", p.cfg.OIDC.RedirectURL)
	}
	if err := p.cfg.OIDC.checkResponse(attempt, back.Query()); err != nil {
		return Report{}, err
	}
	u, err := p.oidc.Exchange(ctx, attempt, back.Query().Get("code"))
	if errors.Is(err, oidc.ErrGrant) {
		return Report{}, errors.New("the identity provider rejects the authorization code, which may expire within a minute: try again")
	} else if err != nil {
		return Report{}, err
	}
	r := p.reportOIDC(u)
	if refresh {
		if warning := p.testRefresh(ctx, u, r); warning != "" {
			r.Warnings = append(r.Warnings, warning)
		}
	}
	return r, nil
}

func (p *Providers) reportOIDC(u oidc.User) Report {
	c := directory.Confirmation{Provider: p.cfg.OIDC.provider(), Subject: u.Subject}
	p.cfg.OIDC.apply(u, &c)
	received := map[string][]string{}
	for name, value := range u.Claims {
		list, isList := value.([]any)
		if !isList {
			list = []any{value}
		}
		received[name] = []string{}
		for _, element := range list {
			received[name] = append(received[name], claimText(element))
		}
	}
	r := newReport(c, received, u.Groups)
	if p.cfg.OIDC.claimNamesPolicies() {
		r.Warnings = append(r.Warnings, "this test does not check which of these policies exist, and a sign-in ignores the others")
	}
	if u.NameProblem != "" {
		r.Problem = u.NameProblem
	} else if c.Unclear != "" {
		r.Problem = c.Unclear
	}
	return r
}

func claimText(value any) string {
	switch value.(type) {
	case map[string]any, []any, nil:
		text, _ := json.Marshal(value) // it was read from JSON
		return string(text)
	}
	return fmt.Sprint(value)
}

// testRefresh returns a warning unless a periodic check finds what the sign-in has found.
func (p *Providers) testRefresh(ctx context.Context, u oidc.User, first Report) string {
	if u.RefreshToken == "" {
		return "the provider issues no refresh token, so keys work only for sign-on.revoke-within after each sign-in: " + noRefreshTokenRemedy
	}
	u, err := p.oidc.Refresh(ctx, u.Subject, u.RefreshToken)
	if err != nil {
		return "the periodic check fails: " + err.Error()
	}
	if second := p.reportOIDC(u); second.Subject != first.Subject || !slices.Equal(second.Policies, first.Policies) {
		return strings.TrimSpace(fmt.Sprintf("the periodic check finds the id %q and the groups %q, unlike the sign-in. %s", second.Subject, second.Groups, u.GroupsProblem))
	}
	return ""
}
